internal import KVBase

/// Interprets the objects of a JSON history. The first object determines whether they are kvstore's
/// operations or Jepsen's events.
struct JSONRecords {
  private let options: ReadingOptions
  private var history = HistoryBuilder()
  /// `nil` unless the objects are Jepsen's events.
  private var pairing: EventReader?
  private var isFirst = true

  init(_ options: ReadingOptions) { self.options = options }

  /// Reads one object, which must be all that remains in `cursor`.
  mutating func read(_ cursor: inout JSONCursor, line: Int) throws(JSONError) {
    if isFirst, Self.isEvent(cursor) { pairing = EventReader(options) }
    isFirst = false
    if pairing != nil {
      let pairs = try cursor.pairs()
      try cursor.finish("the end of the line")
      do throws(EDNPairing.Problem) {
        try pairing?.add(pairs, line: line)
      } catch {
        throw JSONError(at: nil, text: error.text)
      }
      return
    }
    guard history.operations.count < options.limits.operations else {
      throw JSONError(
        at: nil, text: "too many operations: the limit is \(options.limits.operations)")
    }
    let operation = try JSONOperation.read(
      &cursor, failedCas: options.failedCas ?? .observed, line: line, &history)
    history.positions.append(FilePosition(.init(line: line, index: Int64(history.positions.count))))
    history.operations.append(operation)
  }

  /// - Parameter layout: How the objects are arranged in the file, such as `JSON lines`.
  mutating func finish(layout: String) -> RecordedHistory {
    pairing?.finish(.json, layout: "Jepsen events in \(layout)")
      ?? history.finish(.json, layout: layout)
  }

  private static func isEvent(_ cursor: JSONCursor) -> Bool {
    var cursor = cursor
    var names: [String] = []
    // If the object is malformed, the names before the error decide. The parser then reports it.
    try? cursor.object { (cursor) throws(JSONError) in
      names.append(try cursor.name())
      try cursor.skipValue()
    }
    return (names.contains("type") || names.contains("f")) && !names.contains("start_ns")
  }
}

extension JSONCursor {
  /// Parses an object as the pairs of an EDN map.
  fileprivate mutating func pairs() throws(JSONError) -> [EDNPair] {
    var pairs: [EDNPair] = []
    try object { (cursor) throws(JSONError) in
      let name = try cursor.name()
      pairs.append(EDNPair(key: .string(name), value: try cursor.tree()))
    }
    return pairs
  }
}

extension EDNForm: JSONTree {
  init(_ node: JSONNode<EDNForm>, at _: Int, line _: Int) {
    switch node {
    case .null: self = .none
    case .bool(let flag): self = .boolean(flag)
    case .integer(let number): self = .integer(number)
    case .otherNumber(let text): self = .otherNumber(text)
    case .text(let text): self = .string(text)
    case .array(let elements): self = .sequence(elements)
    case .object(let pairs): self = .map(pairs)
    }
  }

  static func member(_ name: String, line _: Int, _ value: EDNForm) -> EDNPair {
    EDNPair(key: .string(name), value: value)
  }
}
