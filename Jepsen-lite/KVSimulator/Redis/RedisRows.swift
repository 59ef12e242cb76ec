import KVBase
import KVCommand

/// The internal rows of a replica's only Redis database.
struct RedisRows {
  private var summary: DatabaseSummary?
  /// The number of pages of each collection that belongs to a key.
  private var pages: [UInt64: Int] = [:]
  /// The collections that wait to be reclaimed.
  private(set) var orphans: [UInt64] = []

  init(_ records: [(keyspace: KeyspaceID, key: Bytes, Record)]) {
    for (keyspace, key, record) in records where keyspace == .redis {
      let name = key[4..<key.count]
      switch RedisRow.kind(of: name) {
      case .summary?:
        var reader = ByteReader(record.value)
        summary = try? DatabaseSummary(from: &reader)
      case .page? where RedisRow.collection(in: name) >= RedisRow.firstCollection:
        pages[RedisRow.collection(in: name), default: 0] += 1
      case .orphan?: orphans.append(RedisRow.collection(in: name))
      default: break
      }
    }
  }

  func check(against keys: [Record]) -> RedisLedger.Finding? {
    let expiring = keys.count { $0.deadline != 0 }
    if let summary, summary.uncounted == nil,
      summary.keys != keys.count || summary.expiringKeys != expiring
    {
      return (.redis, "\(summary) describes \(keys.count) keys, of which \(expiring) expire")
    }
    var unowned = pages
    for case let head? in keys.map(\.head) {
      let found = unowned.removeValue(forKey: head.id) ?? 0
      let expected = Self.pages(of: head)
      if orphans.contains(head.id) { return (.redis, "orphan \(head.id) still has a head") }
      guard found != expected else { continue }
      return (.redis, "collection \(head.id) has \(found) pages instead of \(expected)")
    }
    return Set(unowned.keys).subtracting(orphans).min().map {
      (.leftOver, "collection \($0) has pages, but neither a head nor an orphan's row")
    }
  }

  /// The number of pages is the second varint of the body.
  private static func pages(of head: CollectionHead) -> Int {
    let rest = head.body.array.drop { $0 >= 128 }.dropFirst()
    return rest.prefix(rest.prefix { $0 >= 128 }.count + 1).reversed().reduce(0) {
      $0 << 7 | Int($1 & 127)
    }
  }
}
