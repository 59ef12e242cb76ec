internal import COpenSSL
package import KVBase

/// Hashing and secure random numbers from OpenSSL.
package enum Crypto {
  /// Fetched once, because an implicit fetch takes a lock and costs more than a short hash.
  nonisolated(unsafe) private static let sha256Algorithm: OpaquePointer? = {
    OpenSSL.initialize()
    return unsafe EVP_MD_fetch(nil, "SHA256", nil)
  }()

  package static func sha256(_ bytes: Bytes) -> Bytes {
    var digest = [UInt8](repeating: 0, count: Int(SHA256_DIGEST_LENGTH))
    let status = unsafe bytes.withUnsafeBytes {
      unsafe EVP_Digest($0.baseAddress, $0.count, &digest, nil, sha256Algorithm, nil)
    }
    precondition(status == 1, "SHA-256 failed: \(OpenSSL.takeError().text)")
    return Bytes(digest)
  }

  /// Returns the HMAC-SHA256 of `message`.
  package static func hmac(_ message: [UInt8], key: [UInt8]) -> [UInt8] {
    var code = [UInt8](repeating: 0, count: 32)
    let result = unsafe HMAC(
      EVP_sha256(), key, Int32(key.count), message, message.count, &code, nil)
    let isDone = unsafe result != nil
    precondition(isDone, "HMAC-SHA256 failed")
    return code
  }

  /// Returns bytes that are suitable for secrets.
  package static func randomBytes(_ count: Int) -> Bytes {
    OpenSSL.initialize()
    var bytes = [UInt8](repeating: 0, count: count)
    let status = unsafe RAND_priv_bytes(&bytes, Int32(count))
    precondition(status == 1, "the random number generator failed: \(OpenSSL.takeError().text)")
    return Bytes(bytes)
  }
}
