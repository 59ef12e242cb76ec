internal import KVBase
package import KVCommandLine
internal import KVCurl

/// The address of an object in an S3-compatible store, and the settings for reaching it.
///
/// Credentials come only from the environment. No message quotes a value that can hold a secret.
package struct S3Object: Sendable {
  private static let maximumKeyBytes = 1024

  /// The `s3://` URL.
  package let name: String
  /// The HTTP URL, encoded as the signature requires, and two of its parts.
  let url: String
  let host: String
  let path: String
  let region: String
  let keyID: String
  let secret: String
  let sessionToken: String?
  /// The file of trusted CAs, or an empty string for those of the system.
  let authorityFile: String
  let maximumAttempts: Int

  /// `name` starts with `s3://`. As in the AWS CLI, the rest is literal and not percent-encoded.
  package init(_ name: String, environment: [String: String]) throws(UsageError) {
    let variables = Variables(environment: environment)
    let (bucket, key) = try Self.split(name)
    self.name = name
    let region = try variables.first("AWS_REGION", "AWS_DEFAULT_REGION") ?? "us-east-1"
    guard Self.encoded(region) == region else {
      throw UsageError("invalid AWS_REGION '\(region)': expected a name such as us-east-1")
    }
    self.region = region
    let endpoint = try variables.first("AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL")
    url = try Self.url(ofBucket: bucket, endpoint: endpoint, region: region) + "/" + key
    let parts = url.split(separator: "/", maxSplits: 3, omittingEmptySubsequences: false)
    let defaultPort = parts[0] == "https:" ? ":443" : ":80"
    host = String(parts[2].dropLast(parts[2].hasSuffix(defaultPort) ? defaultPort.count : 0))
    path = "/" + parts[3]
    guard let keyID = try variables.first("AWS_ACCESS_KEY_ID"),
      let secret = try variables.first("AWS_SECRET_ACCESS_KEY")
    else {
      throw UsageError(
        "no credentials for \(name): set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Profiles and"
          + " instance roles are not used")
    }
    self.keyID = keyID
    self.secret = secret
    sessionToken = try variables.first("AWS_SESSION_TOKEN")
    authorityFile = environment["AWS_CA_BUNDLE"] ?? ""
    let attempts = try variables.first("AWS_MAX_ATTEMPTS") ?? "\(Int.max)"
    guard let count = Int(attempts), count > 0 else {
      throw UsageError("invalid AWS_MAX_ATTEMPTS '\(attempts)': expected a positive number")
    }
    maximumAttempts = count
  }

  private struct Variables {
    let environment: [String: String]

    /// Returns the first value that is not empty. A secret from a file often ends with a line feed.
    func first(_ names: String...) throws(UsageError) -> String? {
      for name in names {
        let value = Settings.trim(environment[name]?[...] ?? "")
        guard value.utf8.allSatisfy({ $0 > 32 && $0 < 127 }) else {
          throw UsageError("invalid \(name): expected printable ASCII characters without spaces")
        }
        if !value.isEmpty { return String(value) }
      }
      return nil
    }
  }

  /// Returns the bucket and the encoded key.
  private static func split(_ name: String) throws(UsageError) -> (bucket: String, key: String) {
    let parts = name.utf8.dropFirst(5)
      .split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
      .map { String(decoding: $0, as: UTF8.self) }
    let bucket = parts[0]
    let segments = parts.dropFirst()
    guard bucket.contains(where: { $0 != "." }), encoded(bucket) == bucket else {
      throw UsageError("invalid bucket name: expected s3://BUCKET/KEY, without credentials or port")
    }
    // Stores and proxies disagree on whether they normalize such a path.
    guard !segments.isEmpty, !segments.contains(where: ["", ".", ".."].contains) else {
      throw UsageError(
        "invalid object key in \(name): expected s3://BUCKET/KEY, where KEY ends with the backup's"
          + " name and has no part that is empty, '.' or '..'")
    }
    guard segments.joined(separator: "/").utf8.count <= maximumKeyBytes else {
      throw UsageError("object key too long: the limit is \(maximumKeyBytes) bytes")
    }
    return (bucket, segments.map(encoded).joined(separator: "/"))
  }

  private static func url(ofBucket bucket: String, endpoint: String?, region: String)
    throws(UsageError) -> String
  {
    guard var endpoint else {
      let host = "s3.\(region).amazonaws.com" + (region.hasPrefix("cn-") ? ".cn" : "")
      // The wildcard certificate of AWS covers only one label.
      let isLabel = bucket.allSatisfy { $0.isLowercase || $0.isNumber || $0 == "-" }
      return isLabel ? "https://\(bucket).\(host)" : "https://\(host)/\(bucket)"
    }
    guard URLParts(endpoint) != nil,
      endpoint.hasPrefix("http://") || endpoint.hasPrefix("https://"),
      !endpoint.contains(where: "@?#".contains)
    else {
      throw UsageError(
        "invalid AWS_ENDPOINT_URL or AWS_ENDPOINT_URL_S3: expected http://HOST:PORT or"
          + " https://HOST:PORT, without credentials")
    }
    while endpoint.hasSuffix("/") { endpoint.removeLast() }
    return "\(endpoint)/\(bucket)"
  }

  /// Percent-encodes all but the unreserved characters, which is the canonical form of Signature
  /// Version 4.
  static func encoded(_ text: String) -> String {
    Encodings.percentEncoded(Array(text.utf8), keeping: "-._~")
  }
}
