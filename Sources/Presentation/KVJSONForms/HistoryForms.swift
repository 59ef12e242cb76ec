package import KVBase
package import KVClient
internal import KVCommandLine

extension JSONForm {
  package func members(_ record: HistoryRecord, keysOnly: Bool = false) -> [JSON.Member] {
    members("key", Bytes(record.key)) + (keysOnly ? [] : members("value", Bytes(record.value)))
      + record.revisionMembers
  }

  /// Returns a change, or the event `progress` if there is none.
  package func json(_ change: HistoryChange?, token: String?) -> JSON {
    var all = [JSON.Member("event", .text(change?.kind.rawValue ?? "progress"))]
    if let record = change?.record {
      all += members(record)
    } else if let change {
      all += members("key", Bytes(change.key)) + [.init("revision", .integer(change.revision))]
    }
    if let previous = change?.previous { all.append(.init("previous", .object(members(previous)))) }
    if let token { all.append(.init("token", .text(token))) }
    return .object(all)
  }
}

extension HistoryRecord {
  /// The lease is a string, as in etcd's JSON, because many parsers round 64-bit numbers.
  package var revisionMembers: [JSON.Member] {
    let lease = etcdLease.map { [JSON.Member("etcd_lease", .text("\($0)"))] } ?? []
    return [
      .init("revision", .integer(revision)), .init("create_revision", .integer(createRevision)),
      .init("writes", .integer(writes)),
    ] + lease
  }
}

extension Revisions {
  package var json: JSON { .object(["revision": .integer(current), "floor": .integer(floor)]) }
}

/// The retention of a history keyspace as text.
package enum RetentionText {
  package static let format = "forever, or a duration in whole seconds such as 90s, 1h or 7d"

  /// Returns 0 for `forever`, and `nil` if the text is invalid.
  package static func seconds(_ text: String) -> UInt32? {
    if text == "forever" { return 0 }
    guard let time = Measure.duration(text)?.components, time.seconds > 0, time.attoseconds == 0
    else { return nil }
    return UInt32(exactly: time.seconds)
  }
}
