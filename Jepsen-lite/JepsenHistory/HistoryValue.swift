/// A value in a history. An absent value is represented by a `nil` optional.
package enum HistoryValue: Hashable, Sendable {
  case text(String)
  case integer(Int64)
  /// The elements of a list or a set, or the keys returned by a scan.
  case list([HistoryValue])
  /// Account balances, the fields of a transfer or the steps of a workflow. A map that is read from
  /// a file is sorted by name.
  case map([Field])

  package struct Field: Hashable, Sendable {
    package var name: String
    package var value: HistoryValue

    package init(_ name: String, _ value: HistoryValue) {
      self.name = name
      self.value = value
    }

    package static func == (one: Field, other: Field) -> Bool {
      one.name.hasSameBytes(as: other.name) && one.value == other.value
    }
  }

  /// Compares strings byte by byte, as the store does. Swift's own comparison treats canonically
  /// equivalent strings as equal, such as two encodings of the same accented letter.
  package static func == (one: HistoryValue, other: HistoryValue) -> Bool {
    switch (one, other) {
    case (.text(let one), .text(let other)): one.hasSameBytes(as: other)
    case (.integer(let one), .integer(let other)): one == other
    case (.list(let one), .list(let other)): one == other
    case (.map(let one), .map(let other)): one == other
    default: false
    }
  }

  /// The string of a `.text` value; `nil` for other cases.
  package var text: String? {
    if case .text(let text) = self { text } else { nil }
  }

  /// The value as an integer. A `.text` value is parsed as a decimal number.
  package var integer: Int64? {
    switch self {
    case .integer(let number): number
    case .text(let text): Int64(text)
    case .list, .map: nil
    }
  }
}

extension HistoryValue: ExpressibleByStringLiteral, ExpressibleByIntegerLiteral {
  package init(stringLiteral text: String) { self = .text(text) }
  package init(integerLiteral number: Int64) { self = .integer(number) }
}

extension String {
  /// Returns whether the UTF-8 bytes are equal. Testing `==` first is safe because strings that
  /// Swift considers different always have different bytes.
  func hasSameBytes(as other: String) -> Bool {
    self == other && utf8.elementsEqual(other.utf8)
  }
}

/// A string that is compared and ordered by its UTF-8 bytes, for use as a dictionary key.
struct ExactText: Hashable, Comparable {
  let text: String

  init(_ text: String) { self.text = text }

  static func == (one: ExactText, other: ExactText) -> Bool {
    one.text.hasSameBytes(as: other.text)
  }

  static func < (one: ExactText, other: ExactText) -> Bool {
    one.text.utf8.lexicographicallyPrecedes(other.text.utf8)
  }
}
