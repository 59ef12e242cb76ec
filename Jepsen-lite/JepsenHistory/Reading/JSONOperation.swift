internal import KVBase

/// Parses one JSON object into a `HistoryOperation`.
///
/// Field names and operation names are at most eight bytes long, so each is compared as one
/// integer.
struct JSONOperation {
  private var process: Int?
  private var kind: HistoryOperation.Kind?
  private var key: String?
  private var value: HistoryValue?
  private var expected: HistoryValue?
  private var result: HistoryValue?
  private var start: UInt64?
  private var end: UInt64?
  private var ok: Ok?
  private var error: String?
  private var node: UInt32?
  private var index: UInt64?
  private var served: String?
  /// Bitmap of the fields parsed so far, indexed by `Field.rawValue`.
  private var seen: UInt32 = 0

  private enum Ok { case yes, no, unknown }

  private enum Field: UInt32 {
    case process, op, key, value, expected, result, start, end, ok, error, node, index, served
  }

  private static let fields: [(name: UInt64, field: Field)] = [
    ("process", Field.process), ("op", .op), ("key", .key), ("value", .value),
    ("start_ns", .start), ("end_ns", .end), ("ok", .ok), ("expected", .expected),
    ("result", .result), ("node", .node), ("index", .index), ("served", .served),
    ("error", .error),
  ].map { (packed($0.0.utf8), $0.1) }

  private static let sequenceName = packed("sequence".utf8)

  private static let kinds: [(name: UInt64, kind: HistoryOperation.Kind)] =
    HistoryOperation.Kind.allCases.map { (packed($0.rawValue.utf8), $0) }

  private static func packed(_ bytes: some Sequence<UInt8>) -> UInt64 {
    bytes.reduce(0) { $0 << 8 | UInt64($1) }
  }

  static func read(
    _ cursor: inout JSONCursor, failedCas: FailedCas, line: Int, _ history: inout HistoryBuilder
  ) throws(JSONError) -> HistoryOperation {
    var object = JSONOperation()
    var sequenceAt: Int?
    try cursor.object { (cursor) throws(JSONError) in
      let nameAt = cursor.at
      let name = try cursor.packedName()
      try cursor.colon()
      if let field = fields.first(where: { $0.name == name })?.field {
        try object.readField(field, at: nameAt, &cursor, &history)
      } else if name == sequenceName {
        sequenceAt = cursor.at
        try cursor.skipValue()
      } else {
        cursor.at = nameAt
        history.ignore(field: try cursor.name(), line: line)
        try cursor.skipValue()
      }
    }
    try cursor.finish("the end of the line")
    let hasTimes = object.start != nil
    if let sequenceAt, !hasTimes {
      var field = cursor
      field.at = sequenceAt
      try object.readSequence(&field)
    } else if sequenceAt != nil {
      history.ignore(field: "sequence", line: line)
    }
    if history.operations.isEmpty { history.hasTimes = hasTimes }
    guard hasTimes == history.hasTimes || object.start == nil else {
      throw JSONError(at: nil, text: "only some operations have a time in field \"start_ns\"")
    }
    if let field = object.unusedField, let kind = object.kind {
      history.warn("ignored the field \"\(field)\", which op \(kind) does not have", line: line)
    }
    do throws(Missing) {
      return try object.operation(failedCas)
    } catch {
      throw JSONError(at: nil, text: error.text)
    }
  }

  /// Reads the order of the start and the end, which an operation without times has instead.
  private mutating func readSequence(_ cursor: inout JSONCursor) throws(JSONError) {
    let at = cursor.at
    var places: [UInt64?] = []
    try cursor.array { (cursor) throws(JSONError) in
      places.append(try Self.natural(&cursor, "sequence"))
    }
    guard places.count == 2, let first = places[0], first <= (places[1] ?? .max), end == nil else {
      throw JSONError(
        at: at, text: "sequence must be [START, END] in ascending order, and end_ns must be null")
    }
    start = first
    end = places[1]
  }

  /// A field that has a value although it has no meaning for this kind of operation.
  private var unusedField: Field? {
    if expected != nil, kind != .cas { return .expected }
    switch kind {
    case .delete where result == 0 || result == 1: return nil
    case .read, .cas, .delete, .append, .scan, .generate, .txn, .push, .pop:
      return result == nil ? nil : .result
    default: return nil
    }
  }

  private mutating func readField(
    _ field: Field, at nameAt: Int, _ cursor: inout JSONCursor, _ history: inout HistoryBuilder
  ) throws(JSONError) {
    guard seen & (1 << field.rawValue) == 0 else {
      throw JSONError(at: nameAt, text: "duplicate field")
    }
    seen |= 1 << field.rawValue
    switch field {
    case .process where cursor.peek() == UInt8(ascii: "\""):
      process = history.process(named: try cursor.string("a process name"))
    case .process:
      guard let number = try cursor.integer("a process number or name").signed else {
        throw JSONError(at: nameAt, text: "a number does not fit in 64 bits")
      }
      process = history.process(numbered: number)
    case .op: kind = try Self.kind(&cursor)
    case .key: key = try Self.key(&cursor)
    case .value: value = try cursor.value()
    case .expected: expected = try cursor.value()
    case .result: result = try cursor.value()
    case .start: start = try Self.natural(&cursor, "start_ns")
    case .end: end = try Self.natural(&cursor, "end_ns")
    case .ok: ok = try Self.ok(&cursor)
    case .error: error = try Self.text(&cursor, "error")
    case .node: node = try Self.node(&cursor)
    case .index: index = try Self.natural(&cursor, "index")
    case .served: served = try Self.text(&cursor, "served")
    }
  }

  private static func kind(
    _ cursor: inout JSONCursor
  ) throws(JSONError) -> HistoryOperation.Kind {
    let start = cursor.at
    let name = try cursor.packedName()
    guard let kind = kinds.first(where: { $0.name == name })?.kind else {
      let known = HistoryOperation.Kind.allCases.map(\.rawValue).joined(separator: ", ")
      throw JSONError(at: start, text: "unknown op; expected one of \(known)")
    }
    return kind
  }

  /// Parses a key. An integer key is converted to a string.
  private static func key(_ cursor: inout JSONCursor) throws(JSONError) -> String {
    let start = cursor.at
    switch try cursor.value() {
    case .text(let text): return text
    case .integer(let number): return String(number)
    default: throw JSONError(at: start, text: "key must be a string")
    }
  }

  private static func natural(
    _ cursor: inout JSONCursor, _ name: String
  ) throws(JSONError) -> UInt64? {
    if cursor.peek() == UInt8(ascii: "n") {
      try cursor.word("null")
      return nil
    }
    let start = cursor.at
    let number = try cursor.integer("a number for \(name)")
    guard !number.isNegative else {
      throw JSONError(at: start, text: "\(name) must not be negative")
    }
    return number.magnitude
  }

  private static func node(_ cursor: inout JSONCursor) throws(JSONError) -> UInt32? {
    // The linearizability checks ignore the node, so a non-numeric node name is accepted and
    // discarded.
    guard cursor.isAtNumber() else {
      try cursor.skipValue()
      return nil
    }
    return UInt32(exactly: try cursor.integer("node").magnitude)
  }

  private static func text(
    _ cursor: inout JSONCursor, _ name: String
  ) throws(JSONError) -> String? {
    let start = cursor.at
    switch try cursor.value() {
    case nil: return nil
    case .text(let text): return text
    case .integer(let number): return String(number)
    case .list, .map: throw JSONError(at: start, text: "\(name) must be a string")
    }
  }

  private static func ok(_ cursor: inout JSONCursor) throws(JSONError) -> Ok {
    let expected = "true, false or \"unknown\" for ok"
    switch cursor.peek() {
    case UInt8(ascii: "t"):
      try cursor.word("true")
      return .yes
    case UInt8(ascii: "f"):
      try cursor.word("false")
      return .no
    case UInt8(ascii: "\""):
      let start = cursor.at
      guard try cursor.string(expected) == "unknown" else {
        throw JSONError(at: start, text: "field \"ok\" must be true, false or \"unknown\"")
      }
      return .unknown
    default: throw cursor.unexpected(expected)
    }
  }

  private struct Missing: Error { var text: String }

  private func operation(_ failedCas: FailedCas) throws(Missing) -> HistoryOperation {
    guard let process else { throw Missing(text: "field \"process\" is missing") }
    guard let kind else { throw Missing(text: "field \"op\" is missing") }
    guard let key = key ?? (kind == .txn ? "" : nil) else {
      throw Missing(text: "field \"key\" is missing")
    }
    guard let start else { throw Missing(text: "field \"start_ns\" is missing") }
    guard let ok else { throw Missing(text: "field \"ok\" is missing") }
    try requireValues(of: kind, ok)
    if let end, end < start {
      throw Missing(text: "end_ns \(end) is before start_ns \(start)")
    }
    let outcome: HistoryOperation.Outcome
    switch ok {
    case .yes: outcome = .ok
    case .unknown: outcome = .unknown
    case .no where kind == .cas && error == nil && failedCas == .observed: outcome = .mismatch
    case .no: outcome = .refused(error ?? "")
    }
    if end == nil, outcome == .ok || outcome == .mismatch {
      throw Missing(
        text: "field \"end_ns\" is missing, but field \"ok\" shows that the operation completed")
    }
    var operation = HistoryOperation(
      process: process, kind: kind, key: key, value: value, expected: expected, result: result,
      startNanoseconds: start, endNanoseconds: end, outcome: outcome)
    operation.node = node
    operation.index = index
    operation.served = served
    return operation
  }

  /// Throws if a required `value` or `expected` field is missing. Treating a missing field as
  /// `null` would be dangerous. If a file used another name for the field, every value would be
  /// absent, and the history would always pass.
  private func requireValues(of kind: HistoryOperation.Kind, _ ok: Ok) throws(Missing) {
    let needsValue: Bool =
      switch kind {
      case .read, .scan, .generate, .pop: ok == .yes
      case .write, .cas, .add, .append, .transfer, .push: ok != .no || kind == .cas && error == nil
      case .txn: true
      case .delete, .acquire, .release: false
      }
    guard needsValue else { return }
    func guardSeen(_ field: Field, _ name: String) throws(Missing) {
      guard seen & (1 << field.rawValue) == 0 else { return }
      throw Missing(text: "field \"\(name)\" is missing; write null for an absent value")
    }
    try guardSeen(.value, "value")
    if kind == .cas { try guardSeen(.expected, "expected") }
  }
}

extension JSONCursor {
  /// Parses a field name and packs its bytes into an integer. Returns 0 if the name is empty or
  /// longer than eight bytes.
  mutating func packedName() throws(JSONError) -> UInt64 {
    guard peek() == UInt8(ascii: "\"") else { throw unexpected("a name in quotes") }
    let start = at
    var packed: UInt64 = 0
    var next = at + 1
    while next < end, bytes[next] >= 0x20, bytes[next] < 0x7F, bytes[next] != 0x5C {
      if bytes[next] == UInt8(ascii: "\"") {
        let length = next - start - 1
        at = next + 1
        return length <= 8 ? packed : 0
      }
      packed = packed << 8 | UInt64(bytes[next])
      next += 1
    }
    let name = try string("a name in quotes")
    return name.utf8.count <= 8 ? name.utf8.reduce(0) { $0 << 8 | UInt64($1) } : 0
  }
}
