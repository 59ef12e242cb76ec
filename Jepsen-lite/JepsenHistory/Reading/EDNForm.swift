internal import KVBase

/// A value in EDN, Clojure's data notation.
indirect enum EDNForm: Hashable, Sendable {
  case none
  case boolean(Bool)
  case integer(Int64)
  /// The source text of a number that is not a 64-bit integer.
  case otherNumber(String)
  case string(String)
  /// A keyword, without the leading colon.
  case keyword(String)
  case symbol(String)
  /// A list or a vector.
  case sequence([EDNForm])
  case set([EDNForm])
  case map([EDNPair])
  case tagged(String, EDNForm)

  /// The form with all enclosing tags removed.
  var untagged: EDNForm {
    if case .tagged(_, let inner) = self { inner.untagged } else { self }
  }

  var elements: [EDNForm]? {
    if case .sequence(let elements) = untagged { elements } else { nil }
  }

  /// The text of a keyword, a string or a symbol; `nil` for other forms.
  var name: String? {
    switch untagged {
    case .keyword(let name), .string(let name), .symbol(let name): name
    default: nil
    }
  }

  var integer: Int64? {
    if case .integer(let number) = untagged { number } else { nil }
  }

  var isNone: Bool { untagged == .none }

  /// The form as text for error messages, truncated to 80 characters.
  var text: String { String(fullText.prefix(80)) }

  private var fullText: String {
    switch self {
    case .none: "nil"
    case .boolean(let value): String(value)
    case .integer(let number): String(number)
    case .otherNumber(let text), .symbol(let text): text
    case .string(let text): JSON.quoted(text)
    case .keyword(let name): ":" + name
    case .sequence(let elements): "[" + Self.joined(elements) + "]"
    case .set(let elements): "#{" + Self.joined(elements) + "}"
    case .map(let pairs): "{" + Self.joined(pairs.flatMap { [$0.key, $0.value] }) + "}"
    case .tagged(let tag, let inner): "#\(tag) \(inner.fullText)"
    }
  }

  private static func joined(_ forms: [EDNForm]) -> String {
    forms.prefix(20).map(\.text).joined(separator: " ")
  }
}

struct EDNPair: Hashable, Sendable {
  var key: EDNForm
  var value: EDNForm
}
