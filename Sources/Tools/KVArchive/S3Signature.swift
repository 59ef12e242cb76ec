internal import KVBase
internal import KVTLS

/// AWS Signature Version 4. libcurl can sign too, but its releases disagree on the canonical query:
/// 8.14 signs an encoded `+` as a space, and some stores put that character in their upload IDs.
enum S3Signature {
  /// Returns the request's headers, with those that authenticate it. All of them are signed.
  ///
  /// - Parameter time: The current time in UTC, such as `20260112T093000Z`.
  static func headers(of request: S3Request, for object: S3Object, bodyHash: String, time: String)
    -> [String]
  {
    var fields = request.headers
    fields["host"] = object.host
    fields["x-amz-content-sha256"] = bodyHash
    fields["x-amz-date"] = time
    fields["x-amz-security-token"] = object.sessionToken
    let sorted = fields.sorted { $0.key < $1.key }
    let names = sorted.map(\.key).joined(separator: ";")
    let canonical =
      [request.method, object.path, request.query] + sorted.map { "\($0.key):\($0.value)" }
      + ["", names, bodyHash]
    let scopeParts = [String(time.prefix(8)), object.region, "s3", "aws4_request"]
    let scope = scopeParts.joined(separator: "/")
    let digest = Crypto.sha256(Bytes(canonical.joined(separator: "\n"))).hexadecimal
    let messages = scopeParts + ["\(algorithm)\n\(time)\n\(scope)\n\(digest)"]
    var code = Array("AWS4\(object.secret)".utf8)
    for message in messages { code = Crypto.hmac(Array(message.utf8), key: code) }
    return sorted.map { "\($0.key): \($0.value)" } + [
      "authorization: \(algorithm) Credential=\(object.keyID)/\(scope), SignedHeaders=\(names),"
        + " Signature=\(Encodings.hexadecimal(code))"
    ]
  }

  private static let algorithm = "AWS4-HMAC-SHA256"
}
