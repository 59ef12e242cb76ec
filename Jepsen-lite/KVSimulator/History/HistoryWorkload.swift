import KVBase
import KVClientCore
import KVCommand
import KVWire

/// Generates calls for a few keys and leases of a history keyspace.
struct HistoryWorkload {
  static let options = CallOptions(keyspace: "history", timeout: .seconds(2))

  private var random: SeededRandom
  /// The highest revision and floor in any reply.
  private(set) var head: Revision = 1
  private var floor: Revision = 0

  init(random: SeededRandom) { self.random = random }

  mutating func learn(_ reply: HistoryReply) {
    head = max(head, reply.revision)
    floor = max(floor, reply.floor)
  }

  mutating func below(_ bound: Int64) -> Int64 { Int64(random.below(UInt64(bound))) }
  mutating func oneIn(_ count: Int64) -> Bool { below(count) == 0 }

  private mutating func anyCase<Value: CaseIterable>() -> Value {
    Array(Value.allCases)[Int(below(Int64(Value.allCases.count)))]
  }

  /// The slash excludes a key from `EffectChecks`. Some keys are prefixes of others.
  private mutating func key() -> Bytes { Bytes("h/\(below(5))" + (oneIn(2) ? "" : "\0")) }
  private mutating func value() -> Bytes { Bytes(String(below(1000))) }
  private mutating func lease() -> HistoryLeaseID { HistoryLeaseID(1 + below(4)) }

  mutating func range() -> KeyRange {
    KeyRange(from: oneIn(2) ? Bytes() : key(), to: oneIn(2) ? nil : key())
  }

  private mutating func keys() -> KeySelector { oneIn(3) ? .key(key()) : .range(range()) }

  /// Returns a retained revision, or one near the floor or the head.
  mutating func revision() -> Revision {
    switch below(4) {
    case 0: max(1, floor.advanced(by: -below(2)))
    case 1: head.advanced(by: below(8))
    default: max(1, floor.advanced(by: below(floor.distance(to: head) + 1)))
    }
  }

  mutating func next() -> (operation: ClientOperation, options: CallOptions) {
    var options = Self.options
    guard oneIn(5) else {
      let request = request()
      if request.isReadOnly, oneIn(4) { options.consistency = .stale }
      return (.history(request), options)
    }
    if oneIn(5) { return (.mutate(key: key(), .delete()), options) }
    // A write to an overdue key takes two revisions.
    if oneIn(2) { options.timeToLive = .milliseconds(oneIn(2) ? 1 : 500) }
    return (.mutate(key: oneIn(2) ? "h/0" : key(), .put(value: value())), options)
  }

  private mutating func request() -> HistoryRequest {
    switch below(48) {
    case 0: .compact(revision())
    case 1...4: .grant(HistoryLease(id: lease(), seconds: 1 + below(2)))
    case 5: .renew([lease(), lease()])
    case 6: .revoke(lease(), prefixes: [Bytes()])
    case 7: .lease(lease(), prefixes: [Bytes()])
    case 8...10: .changes(range(), from: RevisionPosition(revision()), withPrevious: oneIn(2))
    case 11...12: .versions(key: key(), through: revision(), limit: UInt32(1 + below(6)))
    case 13...22: .operation(transaction(depth: 1))
    default: .operation(operation(depth: 0))
    }
  }

  private mutating func operation(depth: Int) -> RevisionOperation {
    switch below(depth < 3 ? 10 : 8) {
    case 0...2: return .range(query(isOld: oneIn(depth == 0 ? 2 : 6)))
    case 3: return .delete(oneIn(4) ? keys() : .key(key()), returnsPrevious: oneIn(2))
    case 4...7:
      let id: HistoryLeaseID? = oneIn(8) ? nil : oneIn(2) ? lease() : 0
      return .put(key: key(), value: oneIn(8) ? nil : value(), lease: id, returnsPrevious: oneIn(2))
    default: return transaction(depth: depth + 1)
    }
  }

  private mutating func transaction(depth: Int) -> RevisionOperation {
    .transaction(
      (0..<below(3)).map { _ in comparison() },
      then: (0...below(3)).map { _ in operation(depth: depth) },
      otherwise: (0..<below(3)).map { _ in operation(depth: depth) })
  }

  private mutating func comparison() -> RevisionComparison {
    var comparison = RevisionComparison(keys(), anyCase(), anyCase())
    switch comparison.field {
    case .key: comparison.bytes = key()
    case .value: comparison.bytes = value()
    case .writes, .lease: comparison.number = below(3)
    case .created, .modified: comparison.number = oneIn(3) ? 0 : revision().rawValue
    }
    return comparison
  }

  private mutating func query(isOld: Bool) -> RangeQuery {
    var query = RangeQuery(keys(), revision: isOld ? revision() : 0, limit: below(4))
    if oneIn(3) { query.content = oneIn(2) ? .keysOnly : .countOnly }
    if oneIn(3) { query.sortField = anyCase() }
    query.counts = !oneIn(5)
    query.descending = oneIn(3)
    if oneIn(8) { query.minimumModified = revision() }
    if oneIn(8) { query.maximumModified = revision() }
    if oneIn(8) { query.minimumCreated = revision() }
    if oneIn(8) { query.maximumCreated = revision() }
    return query
  }
}
