import KVBase
import KVCommand

/// A naive model of a history keyspace, which keeps all records of every revision. It shares no
/// rule with the state machine, and has no size limits.
struct ReferenceHistory {
  struct State {
    /// In key order.
    var records: [RevisionedRecord] = []
    var events: [RevisionEvent] = []
    var elapsed: UInt64 = 0
  }

  struct Refusal: Error {
    let reason: HistoryRefusal
  }

  /// Indexed by revision.
  private(set) var revisions = [State(), State()]
  private(set) var floor: Revision = 0
  /// The group's elapsed time in milliseconds.
  var now: UInt64 = 0
  private var leases: [(lease: HistoryLease, deadline: ExpiryDeadline)] = []
  /// The keys with a native time to live.
  private var deadlines: [(key: Bytes, deadline: ExpiryDeadline)] = []
  /// The revision that the current request builds.
  private var next = State()

  var revision: Revision { Revision(Int64(revisions.count - 1)) }
  var hasDeadlines: Bool { !leases.isEmpty || !deadlines.isEmpty }

  func events(in range: KeyRange, from first: Revision, through last: Revision, withPrevious: Bool)
    -> [RevisionEvent]
  {
    revisions.prefix(Int(last.rawValue) + 1).dropFirst(Int(first.rawValue)).flatMap(\.events)
      .filter { range.contains($0.record.key) }
      .map { RevisionEvent($0.kind, $0.record, previous: withPrevious ? $0.previous : nil) }
  }

  // MARK: Changes

  private func record(_ key: Bytes) -> RevisionedRecord? { next.records.first { $0.key == key } }

  private mutating func put(_ key: Bytes, _ value: Bytes?, lease: HistoryLeaseID?) {
    let old = record(key)
    var stamp = old?.stamp ?? RevisionStamp(created: revision.next)
    stamp.writes += 1
    stamp.modified = revision.next
    stamp.lease = lease ?? stamp.lease
    let new = RevisionedRecord(key: key, value: value ?? old?.value ?? Bytes(), stamp: stamp)
    next.records = (next.records.filter { $0.key != key } + [new]).sorted { $0.key < $1.key }
    next.events.append(RevisionEvent(.put, new, previous: old))
    if lease != nil { deadlines.removeAll { $0.key == key } }
  }

  private mutating func remove(_ kind: Change.Kind, where isRemoved: (RevisionedRecord) -> Bool) {
    for old in next.records where isRemoved(old) {
      let gone = RevisionedRecord(key: old.key, value: "", stamp: .init(modified: revision.next))
      next.events.append(RevisionEvent(kind, gone, previous: old))
      deadlines.removeAll { $0.key == old.key }
    }
    next.records.removeAll(where: isRemoved)
  }

  private mutating func commit() {
    guard !next.events.isEmpty else { return }
    next.elapsed = now
    revisions.append(next)
    next.events = []
  }

  private var overdueKeys: [Bytes] { deadlines.filter { $0.deadline.isDue(at: now) }.map(\.key) }

  /// Runs an unconditional native put or delete, which first expires its key if that is overdue.
  mutating func run(_ mutation: KeyMutation, of key: Bytes, _ lifetime: Lifetime) {
    if overdueKeys.contains(key) { remove(.expire) { $0.key == key } }
    commit()
    if case .put(let change) = mutation {
      put(key, change.value, lease: 0)
    } else {
      remove(.delete) { $0.key == key }
    }
    if case .timeToLive(let time) = lifetime { deadlines.append((key, ExpiryDeadline(now + time))) }
    commit()
  }

  /// Retention ends at whole seconds.
  mutating func trim(retentionSeconds: UInt32) {
    let ended = revisions.lastIndex {
      !$0.events.isEmpty && $0.elapsed / 1000 + UInt64(retentionSeconds) < now / 1000
    }
    if retentionSeconds > 0 { floor = max(floor, Revision(Int64(ended ?? 0))) }
  }

  mutating func expire() {
    let keys = overdueKeys
    let ids = leases.filter { $0.deadline.isDue(at: now) }.map(\.lease.id)
    leases.removeAll { ids.contains($0.lease.id) }
    remove(.expire) { keys.contains($0.key) || ids.contains($0.stamp.lease) }
    commit()
  }

  // MARK: Requests

  mutating func run(_ request: HistoryRequest, in keyspace: KeyspaceID) -> HistoryReply {
    var body: HistoryReply.Body
    do { body = try execute(request) } catch { body = .refused(error.reason) }
    commit()
    return HistoryReply(body, keyspace: keyspace, revision: revision, floor: floor)
  }

  private func require(_ condition: Bool, _ reason: HistoryRefusal) throws(Refusal) {
    if !condition { throw Refusal(reason: reason) }
  }

  private func position(ofLease id: HistoryLeaseID) throws(Refusal) -> Int {
    guard let at = leases.firstIndex(where: { $0.lease.id == id && !$0.deadline.isDue(at: now) })
    else {
      throw Refusal(reason: .leaseNotFound)
    }
    return at
  }

  private func deadline(of lease: HistoryLease) -> ExpiryDeadline {
    ExpiryDeadline(now + UInt64(lease.seconds) * 1000)
  }

  private mutating func execute(_ request: HistoryRequest) throws(Refusal) -> HistoryReply.Body {
    switch request {
    case .operation(let operation):
      try validate(operation)
      return .result(execute(operation, before: next.records))
    case .changes(let range, let from, let withPrevious):
      try require(from.revision >= floor, .compacted)
      return .events(
        events(in: range, from: from.revision, through: revision, withPrevious: withPrevious),
        next: RevisionPosition(max(from.revision, revision.next)))
    case .versions(let key, let last, let limit):
      let first =
        revisions[Int(floor.rawValue)].records.first { $0.key == key }?.stamp.modified ?? floor
      let all = events(in: KeyRange(key: key), from: first, through: last, withPrevious: false)
      let rest = all.dropLast(Int(limit)).last?.revision ?? 0
      return .events(all.suffix(Int(limit)).reversed(), next: RevisionPosition(rest))
    case .compact(let target):
      try require(target > floor, .compacted)
      try require(target <= revision, .futureRevision)
      floor = target
    case .grant(let lease):
      try require(!leases.contains { $0.lease.id == lease.id }, .leaseExists)
      leases.append((lease, deadline(of: lease)))
    case .renew(let ids):
      let live = ids.compactMap { try? position(ofLease: $0) }
      for at in live { leases[at].deadline = deadline(of: leases[at].lease) }
      return .leases(live.map { leases[$0].lease })
    case .revoke(let id, _):
      leases.remove(at: try position(ofLease: id))
      remove(.delete) { $0.stamp.lease == id }
    case .lease(let id, _):
      let (lease, deadline) = leases[try position(ofLease: id)]
      let keys = next.records.filter { $0.stamp.lease == id }.map(\.key)
      return .lease(lease, remainingMilliseconds: deadline.rawValue - now, keys: keys)
    case .head: break
    case .size, .leases, .beginImport, .load, .finishImport:
      preconditionFailure("the model does not cover \(request)")
    }
    return .done
  }

  /// Reports the first error in etcd's order.
  private func validate(_ operation: RevisionOperation) throws(Refusal) {
    try require(!ReferenceQueries.changesKeyTwice(operation), .duplicateKey)
    if case .put(_, _, let lease?, _) = operation, lease != 0 { _ = try position(ofLease: lease) }
    let steps = ReferenceQueries.steps(of: operation, on: next.records)
    for case .put(let key, let value, let lease, _) in steps {
      try require(record(key) != nil || value != nil && lease != nil, .keyNotFound)
      if let lease, lease != 0 { _ = try position(ofLease: lease) }
    }
    for case .range(let query) in steps where query.revision > 0 {
      try require(query.revision >= floor, .compacted)
      try require(query.revision <= revision, .futureRevision)
    }
  }

  private mutating func execute(_ operation: RevisionOperation, before: [RevisionedRecord])
    -> RevisionResult
  {
    switch operation {
    case .range(let query):
      let state = query.revision > 0 ? revisions[Int(query.revision.rawValue)] : next
      return .range(ReferenceQueries.page(query, of: state.records))
    case .put(let key, let value, let lease, let returnsPrevious):
      defer { put(key, value, lease: lease) }
      return .put(previous: returnsPrevious ? record(key) : nil)
    case .delete(let keys, let returnsPrevious):
      let old = next.records.filter { keys.contains($0.key) }
      remove(.delete) { keys.contains($0.key) }
      return .delete(count: Int64(old.count), previous: returnsPrevious ? old : [])
    case .transaction(let comparisons, let then, let otherwise):
      let holds = comparisons.allSatisfy { ReferenceQueries.holds($0, on: before) }
      let results = (holds ? then : otherwise).map { execute($0, before: before) }
      return .transaction(succeeded: holds, results)
    }
  }
}
