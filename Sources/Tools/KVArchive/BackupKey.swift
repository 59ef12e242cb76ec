package import KVBase
package import KVCommandLine
internal import KVTLS

/// The secret of a key file. It never encrypts data itself, because each archive derives its own
/// key from it.
package struct BackupKey: Sendable {
  /// 32 hexadecimal digits have 128 bits.
  private static let minimumCharacters = 32
  /// This refuses placeholders such as a row of zeros. Random digits almost never have fewer.
  private static let minimumDistinctCharacters = 7

  /// Ends the error for an unencrypted backup. It suits only a command that writes no backup.
  package static let adviceToOmitKey: String = "; if you trust it, omit --encryption-key-file"

  private let secret: [UInt8]

  /// Takes the decoded text of the file at `path`. Line breaks, the spaces around them and the case
  /// of hexadecimal digits do not matter. No message quotes the text.
  ///
  /// The derivation is fast and does not slow down guessing, so the key must be random. The
  /// alphabet excludes the usual separators of a passphrase, but one without them is accepted.
  init(_ text: String, path: String) throws(UsageError) {
    let joined = text.split(separator: "\n").map(Settings.trim).joined()
    let problem: String
    if !joined.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "+/=".contains($0)) }) {
      problem = "it is neither hexadecimal nor base64"
    } else if joined.count < Self.minimumCharacters {
      problem = "it has \(joined.count) characters, and needs at least \(Self.minimumCharacters)"
    } else if Set(joined).count < Self.minimumDistinctCharacters {
      problem = "it is not random"
    } else {
      secret = Array((joined.allSatisfy(\.isHexDigit) ? joined.lowercased() : joined).utf8)
      return
    }
    throw Self.invalid(path, problem)
  }

  package init(file path: String) throws(UsageError) {
    var bytes: [UInt8] = []
    let text: String
    do {
      text = try Console.readText(path, original: &bytes)
    } catch {
      throw bytes.isEmpty ? error : Self.invalid(path, "it is not text")
    }
    try self.init(text, path: path)
  }

  private static func invalid(_ path: String, _ problem: String) -> UsageError {
    UsageError(
      "invalid encryption key in \(path): \(problem); create a key with 'openssl rand -hex 32'")
  }

  /// An unencrypted backup is refused if a key is given, because anyone could have written it.
  package static func check(_ key: BackupKey?, isEncrypted: Bool, name: String) throws(StorageError)
  {
    guard isEncrypted != (key != nil) else { return }
    throw .foreign(
      isEncrypted
        ? "\(name) is encrypted; give its key with --encryption-key-file"
        : "\(name) is not encrypted, so it cannot be authenticated\(adviceToOmitKey)")
  }

  /// Returns 32 bytes of HKDF-SHA256 (RFC 5869), for which one round of expansion suffices.
  func derive(_ purpose: String, salt: Bytes) -> [UInt8] {
    Crypto.hmac(Array(purpose.utf8) + [1], key: Crypto.hmac(secret, key: salt.array))
  }
}
