internal import JepsenHistory

/// Everything that one watcher received. The history stores it as the value of a `scan`.
struct WatchLog: Hashable, Sendable {
  struct Event: Hashable, Sendable {
    var key: String
    var version: UInt64
    var partition: Int
    /// `nil` for a deletion.
    var value: String?

    var summary: String { "\(value.map { "put \($0)" } ?? "delete") on \(key), version \(version)" }
  }

  /// The initial records, or `nil` if the watcher started before the first write.
  var listing: [Event]?
  var events: [Event] = []
  /// The number of times that the watcher stopped and continued from its resume token.
  var resumptions = 0
  /// The error with which the watch ended. A watcher without one must receive every change.
  var error: String?
}

extension WatchLog {
  var historyValue: HistoryValue {
    let fields: [(String, HistoryValue?)] = [
      ("error", error.map { .text($0) }), ("events", .list(events.map(\.historyValue))),
      ("listing", listing.map { .list($0.map(\.historyValue)) }),
      ("resumptions", .integer(Int64(resumptions))),
    ]
    return .map(fields.compactMap { name, value in value.map { HistoryValue.Field(name, $0) } })
  }

  /// Returns `nil` if the operation is not the record of a watcher.
  init?(_ operation: HistoryOperation) {
    guard operation.kind == .scan, let value = operation.value,
      let events = Event.all(in: value["events"])
    else { return nil }
    self.init(
      listing: Event.all(in: value["listing"]), events: events,
      resumptions: Int(value["resumptions"]?.integer ?? 0), error: value["error"]?.text)
  }
}

extension WatchLog.Event {
  fileprivate var historyValue: HistoryValue {
    .list(
      [.text(key), .integer(Int64(clamping: version)), .integer(Int64(partition))]
        + (value.map { [.text($0)] } ?? []))
  }

  fileprivate static func all(in value: HistoryValue?) -> [Self]? {
    guard case .list(let elements) = value else { return nil }
    return elements.compactMap { element in
      guard case .list(let parts) = element, parts.count >= 3, let key = parts[0].text,
        let version = parts[1].integer, let partition = parts[2].integer
      else { return nil }
      return Self(
        key: key, version: UInt64(clamping: version), partition: Int(partition),
        value: parts.dropFirst(3).first?.text)
    }
  }
}

extension HistoryValue {
  /// The fields of a map, or none for other values.
  var mapFields: [Field] { if case .map(let fields) = self { fields } else { [] } }

  subscript(name: String) -> HistoryValue? { mapFields.first { $0.name == name }?.value }
}
