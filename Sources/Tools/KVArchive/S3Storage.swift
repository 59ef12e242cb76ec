package import KVCommandLine

/// The flags that choose how an object store keeps a new object.
package struct S3Storage {
  private static let options: [(flag: Flag, header: String)] = [
    (
      Flag(
        "s3-storage-class", value: "CLASS", "the object's storage class, such as STANDARD_IA"),
      "x-amz-storage-class"
    ),
    (
      Flag(
        "s3-sse", value: "METHOD", "the server-side encryption, such as AES256 or aws:kms"),
      "x-amz-server-side-encryption"
    ),
    (
      Flag("s3-sse-kms-key-id", value: "KEY", "the ID or ARN of the key for --s3-sse aws:kms"),
      "x-amz-server-side-encryption-aws-kms-key-id"
    ),
  ]
  package static var flags: [Flag] { options.map(\.flag) }

  /// S3 accepts these only in the request that starts an upload.
  private(set) var headers: [String: String] = [:]

  /// The store checks the values, because each store has its own.
  package init(_ settings: Settings) throws(UsageError) {
    for (flag, header) in Self.options {
      guard let value = settings.text(flag.name), !value.isEmpty else { continue }
      guard value.utf8.allSatisfy({ $0 > 32 && $0 < 127 }) else {
        throw settings.invalidValue(flag.name, "printable ASCII characters without spaces")
      }
      headers[header] = value
    }
  }
}
