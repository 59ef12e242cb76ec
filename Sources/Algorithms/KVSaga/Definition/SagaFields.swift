internal import KVBase
internal import KVText

/// Reads the fields of a JSON object. Each field is consumed once, and any field left over is an
/// error. Saga definitions and the transaction files of `kvctl txn` use it.
package struct SagaFields {
  /// Some of the field names that are valid in a definition. They are never reported as a
  /// misspelling of a missing field.
  private static let known = [
    "name", "inputs", "steps", "keyspace", "key", "value", "expected", "delta", "minimum",
    "maximum", "times", "pause_ms", "queue", "input", "results",
  ]

  private let line: Int
  private let path: String
  private let what: String
  private var members: [LocatedJSON.Member]
  /// The line of every field, including consumed ones, for problems that are found later.
  private var lines: [String: Int] = [:]
  private var requestedNames: [String] = []

  package init(_ json: LocatedJSON, _ path: String, _ what: String) throws(SagaProblem) {
    guard case .object(let members) = json.value else {
      throw SagaProblem(
        line: json.line, path: path, text: "\(what) must be an object, found \(json.kind)")
    }
    line = json.line
    self.path = path
    self.what = what
    self.members = members
    for member in members {
      guard lines[member.name] == nil else {
        throw SagaProblem(
          line: member.line, path: path, text: "duplicate field '\(member.name)'")
      }
      lines[member.name] = member.line
    }
  }

  package func problem(_ name: String, _ text: String) -> SagaProblem {
    let place = [path, name].filter { !$0.isEmpty }.joined(separator: ".")
    return SagaProblem(line: lines[name] ?? line, path: place, text: text)
  }

  package func has(_ name: String) -> Bool { lines[name] != nil }

  /// Like `has`, and also lists the name as a valid one in the error about an unknown field.
  package mutating func offers(_ name: String) -> Bool {
    if !has(name) { requestedNames.append(name) }
    return has(name)
  }

  private mutating func take(_ name: String) -> LocatedJSON? {
    requestedNames.append(name)
    guard let at = members.firstIndex(where: { $0.name == name }) else { return nil }
    return members.remove(at: at).value
  }

  private mutating func require(_ name: String) throws(SagaProblem) -> LocatedJSON {
    if let value = take(name) { return value }
    // The field may be present but misspelled.
    let near = members.map(\.name).filter {
      !Self.known.contains($0)
        && SagaProblem.suggestion(for: $0, among: [name]).contains("did you mean")
    }
    let hint = near.first.map { "; found the unknown field '\($0)' instead" } ?? ""
    throw problem("", "\(what) is missing the field '\(name)'\(hint)")
  }

  package mutating func text(_ name: String) throws(SagaProblem) -> String {
    let json = try require(name)
    guard case .text(let text) = json.value, !text.isEmpty else {
      throw problem(name, "expected a non-empty string, found \(json.kind)")
    }
    return text
  }

  /// Reads a string field, and also accepts an unquoted integer.
  package mutating func textOrNumber(_ name: String) throws(SagaProblem) -> String {
    let json = try require(name)
    switch json.value {
    case .text(let text): return text
    case .integer(let number): return String(number)
    default: throw problem(name, "expected a string or an integer, found \(json.kind)")
    }
  }

  /// Reads a record's value. An object or an array becomes its compact JSON text.
  package mutating func value(_ name: String) throws(SagaProblem) -> (text: String, isJSON: Bool) {
    let json: LocatedJSON = try require(name)
    switch json.value {
    case .text(let text): return (text, false)
    case .integer(let number): return (String(number), false)
    case .object, .array: return (json.compact, true)
    case .null, .bool, .otherNumber:
      throw problem(
        name, "expected a string, an integer, an object or an array, found \(json.kind)")
    }
  }

  /// Consumes the field and returns its text, but only if it is an unquoted number.
  package mutating func unquotedNumber(_ name: String) -> String? {
    switch members.first(where: { $0.name == name })?.value.value {
    case .integer?, .otherNumber?: take(name)?.compact
    default: nil
    }
  }

  /// Reads `ttl` or `ttl_ms`, in milliseconds. The caller checks the range of the latter.
  package mutating func timeToLive() throws(SagaProblem) -> Int64? {
    guard offers("ttl") else { return try integer("ttl_ms") }
    guard !has("ttl_ms") else { throw problem("ttl_ms", "use only one of ttl and ttl_ms") }
    let text: String = try textOrNumber("ttl")
    guard let milliseconds: UInt64 = TimeToLiveText.milliseconds(text) else {
      throw problem("ttl", "invalid time '\(text)': expected \(TimeToLiveText.format)")
    }
    return Int64(milliseconds)
  }

  package mutating func integer(_ name: String) throws(SagaProblem) -> Int64? {
    guard let json = take(name) else { return nil }
    guard case .integer(let number) = json.value else {
      throw problem(name, "expected an integer, found \(json.kind)")
    }
    return number
  }

  package mutating func flag(_ name: String) throws(SagaProblem) -> Bool {
    guard let json = take(name) else { return false }
    guard case .bool(let flag) = json.value else {
      throw problem(name, "expected true or false, found \(json.kind)")
    }
    return flag
  }

  package mutating func list(_ name: String) throws(SagaProblem) -> [LocatedJSON] {
    let json = try require(name)
    guard case .array(let list) = json.value else {
      throw problem(name, "expected an array, found \(json.kind)")
    }
    return list
  }

  /// Reads an optional array of strings.
  mutating func texts(_ name: String) throws(SagaProblem) -> [String] {
    var texts: [String] = []
    for json in offers(name) ? try list(name) : [] {
      guard case .text(let text) = json.value else {
        throw problem(name, "expected an array of strings, found \(json.kind) in it")
      }
      texts.append(text)
    }
    return texts
  }

  /// Consumes the field and returns true, but only if it is this string.
  mutating func takeWord(_ name: String, _ word: String) -> Bool {
    guard case .text(word)? = members.first(where: { $0.name == name })?.value.value else {
      return false
    }
    return take(name) != nil
  }

  /// Reads the optional fields `minimum` and `maximum`.
  package mutating func bounds() throws(SagaProblem) -> ClosedRange<Int64> {
    let minimum = try integer("minimum") ?? .min
    let maximum = try integer("maximum") ?? .max
    guard minimum <= maximum else {
      throw problem("minimum", "the minimum is greater than the maximum (\(maximum))")
    }
    return minimum...maximum
  }

  package mutating func object(_ name: String, _ what: String) throws(SagaProblem) -> SagaFields {
    try SagaFields(
      try require(name), [path, name].filter { !$0.isEmpty }.joined(separator: "."), what)
  }

  /// Throws if the object has a field that was not consumed.
  package func finish() throws(SagaProblem) {
    guard let unknown = members.first else { return }
    throw problem(
      unknown.name,
      "\(what) has an unknown field '\(unknown.name)'"
        + SagaProblem.suggestion(for: unknown.name, among: requestedNames))
  }
}
