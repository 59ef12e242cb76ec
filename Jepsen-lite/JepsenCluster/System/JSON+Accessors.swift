internal import KVBase

/// Accessors for the JSON that systems under test return.
extension JSON {
  var text: String? {
    if case .text(let text) = self { text } else { nil }
  }

  /// The value as an integer. Numeric strings are accepted because 64-bit numbers are often sent as
  /// strings.
  var integer: Int? {
    switch self {
    case .integer(let number): Int(exactly: number)
    case .text(let text): Int(text)
    default: nil
    }
  }

  var list: [JSON]? {
    if case .array(let elements) = self { elements } else { nil }
  }
}
