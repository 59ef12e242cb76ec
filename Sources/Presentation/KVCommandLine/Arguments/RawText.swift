internal import KVText

/// Carries the bytes of an argument or an environment variable in a `String` without loss.
///
/// Valid UTF-8 is unchanged. Any other byte becomes a NUL followed by a private-use character. This
/// is unambiguous, because arguments and environment variables cannot contain a NUL.
package enum RawText {
  private static let privateUse: ClosedRange<UInt32> = 0xF700...0xF7FF

  package static func text(_ bytes: some Collection<UInt8>) -> String {
    if let text = String(validating: bytes, as: UTF8.self) { return text }
    var text = ""
    Escaping.forEachScalar(in: bytes) {
      text.unicodeScalars.append($0)
    } invalid: {
      text += String(decoding: [0, privateUse.lowerBound + UInt32($0)], as: UTF32.self)
    }
    return text
  }

  /// Returns the bytes from which `text` was made.
  package static func bytes(_ text: String) -> [UInt8] {
    var bytes: [UInt8] = []
    for scalar in text.unicodeScalars {
      if bytes.last == 0, privateUse.contains(scalar.value) {
        bytes[bytes.count - 1] = UInt8(scalar.value - privateUse.lowerBound)
      } else {
        bytes += scalar.utf8
      }
    }
    return bytes
  }

  /// Returns `text` as one printable line, with invalid bytes in the form `\xf6`.
  static func escaped(_ text: String) -> String { Escaping.printable(bytes(text)) }

  /// Throws if `text` was made from invalid UTF-8. `source` names the argument or variable.
  static func requireUTF8(_ text: String, for source: String) throws(UsageError) {
    guard text.utf8.contains(0) else { return }
    throw UsageError("invalid value '\(escaped(text))' for \(source): it is not valid UTF-8")
  }

  /// Splits `text` at its first `=`. A search for the `Character` would miss an `=` that is
  /// followed by a combining mark.
  package static func assignment(_ text: String) -> (name: String, value: String)? {
    let scalars = text.unicodeScalars
    guard let equals = scalars.firstIndex(of: "=") else { return nil }
    return (String(scalars[..<equals]), String(scalars[equals...].dropFirst()))
  }
}
