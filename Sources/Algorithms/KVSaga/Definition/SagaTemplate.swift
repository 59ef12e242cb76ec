internal import KVBase

/// A string with references to inputs and to the results of earlier steps, such as `order/${id}`,
/// `-${amount}` or `${reserve.sum}`.
package struct SagaTemplate: Hashable, Sendable {
  package enum Part: Hashable, Sendable {
    case text(String)
    case input(String)
    case result(step: String, field: String)
  }

  package let parts: [Part]
  /// Whether the text is JSON. Each reference is then inside a string, and must be escaped.
  var isJSON: Bool = false

  package init(parts: [Part]) { self.parts = parts }

  /// Returns `text` as it appears between the quotes of a JSON string.
  static func escaped(_ text: String) -> String {
    String(JSON.quoted(text).unicodeScalars.dropFirst().dropLast())
  }

  /// The names of the inputs that the template refers to.
  var inputs: [String] {
    parts.compactMap { if case .input(let name) = $0 { name } else { nil } }
  }

  /// Whether the template is literal text without references.
  var isPlain: Bool { parts.allSatisfy { if case .text = $0 { true } else { false } } }

  /// Whether the template refers to the result of an earlier step.
  var hasResults: Bool { parts.contains { if case .result = $0 { true } else { false } } }

  /// The literal parts of the template, concatenated.
  var plainText: String {
    parts.map { if case .text(let text) = $0 { text } else { "" } }.joined()
  }

  /// Parses a template. Returns `nil` if a reference lacks its closing brace.
  init?(_ text: String) {
    var parts: [Part] = []
    var rest = text[...]
    while let start = rest.range(of: "${") {
      if start.lowerBound > rest.startIndex {
        parts.append(.text(String(rest[..<start.lowerBound])))
      }
      guard let end = rest[start.upperBound...].firstIndex(of: "}") else { return nil }
      let name = rest[start.upperBound..<end]
      if let dot = name.firstIndex(of: ".") {
        parts.append(
          .result(step: String(name[..<dot]), field: String(name[name.index(after: dot)...])))
      } else {
        parts.append(.input(String(name)))
      }
      rest = rest[rest.index(after: end)...]
    }
    if !rest.isEmpty { parts.append(.text(String(rest))) }
    self.parts = parts
  }
}

extension Substring {
  /// Returns the range of the first occurrence of `text`.
  fileprivate func range(of text: String) -> Range<Index>? {
    var at = startIndex
    while at < endIndex {
      if self[at...].hasPrefix(text) { return at..<index(at, offsetBy: text.count) }
      at = index(after: at)
    }
    return nil
  }
}
