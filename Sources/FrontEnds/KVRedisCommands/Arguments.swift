package import KVBase
internal import KVCommand

extension Bytes {
  /// Maximum bytes of an argument that an error message repeats.
  package static var excerptBytes: Int { 128 }
  /// No command name or option is longer.
  private static var keywordBytes: Int { 32 }

  /// The argument in lower case, for comparison with names and options. It is empty if the argument
  /// is too long or is not ASCII.
  package var keyword: String {
    guard count <= Self.keywordBytes else { return "" }
    var text = ""
    for index in 0..<count {
      let byte = self[index]
      guard byte < 128 else { return "" }
      text.unicodeScalars.append(Unicode.Scalar((65...90).contains(byte) ? byte + 32 : byte))
    }
    return text
  }

  /// The start of the argument for an error message. It ends at a zero byte and has no line breaks.
  package func excerpt(limit: Int = Bytes.excerptBytes) -> String {
    let shown = self[0..<Swift.min(count, limit)].array.prefix { $0 != 0 }
    return String(decoding: shown.map { $0 == 10 || $0 == 13 ? 32 : $0 }, as: UTF8.self)
  }

  /// Parses an integer in canonical form, which has no plus sign, leading zeros or spaces.
  package func integer() throws(CommandError) -> Int64 {
    guard let number = DecimalText.parse(self) else { throw .notAnInteger }
    return number
  }
}
