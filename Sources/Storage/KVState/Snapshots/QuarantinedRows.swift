package import KVBase
internal import KVCommand

/// Some rows of a quarantined replica, as JSON Lines for an operator.
package struct QuarantinedRows: Sendable {
  package fileprivate(set) var lines: [UInt8] = []
  /// The cursor of the following rows, or `nil` if these are the last ones.
  package fileprivate(set) var next: Bytes?

  /// A row that is not a valid record keeps its stored bytes, because the damage may be there.
  fileprivate mutating func append(_ suffix: Bytes, _ stored: Bytes) {
    var members = [JSON.Member("keyspace", .unsigned(UInt64(suffix.load(UInt32.self, at: 1))))]
    members += JSON.members("key", suffix[5..<suffix.count])
    if let record = try? RecordFormat.decode(stored) {
      members += JSON.members("value", record.value)
      members.append(JSON.Member("version", .unsigned(record.version.rawValue)))
    } else {
      members += JSON.members("row", stored)
    }
    JSON.object(members).write(into: &lines)
    lines.append(UInt8(ascii: "\n"))
  }
}

extension StateMachines {
  /// Reads about `maxBytes` of lines from `cursor` on. An empty cursor selects the first row. The
  /// result is empty unless the group is quarantined. May be called on any thread.
  package func quarantinedRows(
    of group: GroupID, from cursor: Bytes, maxBytes: Int
  ) throws(StorageError) -> QuarantinedRows {
    var rows = QuarantinedRows()
    guard let state = published.withLock({ $0[group] }), state.progress.isQuarantined else {
      return rows
    }
    let key = StateKey(group, state.generation)
    try store.makeView().scanRecords(of: key, from: cursor, skipping: state.dropped) {
      if rows.lines.count < maxBytes { rows.append($0, $1) } else { rows.next = $0.detached() }
      return rows.next == nil
    }
    return rows
  }
}
