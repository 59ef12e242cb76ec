internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVSaga
internal import KVState

/// A leader's part in the two rounds of atomic reads. From the first round on, it records which of
/// the keys the applied entries touch, and the second round asks for that.
///
/// The answer depends only on log indexes. A view is intact if the record is complete from the
/// view's index on, so a lost or repeated message and a new leader need no further rule.
struct ReadTracker: Sendable {
  typealias Response = (step: AtomicReadMessage.Step, expiring: [AtomicReadMessage.Expiring])

  private struct Tracked: Sendable {
    let attempt: RunID
    let keys: Footprint
    let end: Instant
    /// The record is complete for the entries after this index.
    var floor: LogIndex
    var lastTouch: LogIndex = .zero
    /// For each range of `keys`, the smallest range that contains all its touched keys. This shows
    /// whether a page that ends early is touched, in constant memory.
    var touched: [KeyRange?]
    /// A step of the wall clock can bring this deadline before `View.deadline`.
    var absoluteDeadline: UInt64 = .max

    mutating func touch(_ key: Bytes, in keyspace: KeyspaceID, at index: LogIndex) {
      guard keyspace == keys.keyspace, keys.reads.contains(where: { $0.contains(key) }) else {
        return
      }
      touch(KeyRange(key: key.detached()), at: index)
    }

    mutating func touch(_ range: KeyRange, at index: LogIndex) {
      for (at, own) in keys.reads.enumerated()
      where own.contains(range.from) || range.contains(own.from) {
        var hull: KeyRange = touched[at] ?? range
        hull.from = min(hull.from, range.from)
        hull.to = hull.to.flatMap { end in range.to.map { max(end, $0) } }
        touched[at] = hull
        lastTouch = max(lastTouch, index)
      }
    }

    mutating func applied(_ result: ApplyResult) {
      var isUnlisted: Bool = result.hasUnlistedChanges || result.isLoading
      // The deadlines of the view reveal an expiry, even that of a sweep, which has no change.
      for change in result.changes where change.kind != .message && change.kind != .expire {
        if change.kind == .flush, change.keyspace == keys.keyspace { isUnlisted = true }
        touch(change.key, in: change.keyspace, at: change.index)
      }
      if isUnlisted { floor = result.index }
      for event in result.transactions {
        switch event {
        // The transaction may already be visible in another partition.
        case .locked(_, let locked)
        where locked.keyspace == keys.keyspace && !AtomicReadFault.prepareNotTracked.isPlanted:
          for range in locked.writes { touch(range, at: result.index) }
        case .lifetimeSet(let keyspace, let key): touch(key, in: keyspace, at: result.index)
        default: break
        }
      }
    }
  }

  private var tracked: [Tracked] = []
  private var bytes: Int = 0

  var isEmpty: Bool { tracked.isEmpty }
  var nextDeadline: Instant { tracked.first?.end ?? .distantFuture }

  private func position(of attempt: RunID) -> Int? {
    tracked.indices.last { tracked[$0].attempt == attempt }
  }

  /// Must precede the read. Returns false if there is no room.
  mutating func track(_ keys: Footprint, for attempt: RunID, after applied: LogIndex, end: Instant)
    -> Bool
  {
    guard position(of: attempt) == nil else { return true }
    guard tracked.count < CPLimits.trackedReads, bytes < CPLimits.trackedBytes else { return false }
    bytes += keys.bytes
    tracked.append(
      Tracked(
        attempt: attempt, keys: keys, end: end, floor: applied, touched: keys.reads.map { _ in nil }
      )
    )
    return true
  }

  mutating func applied(_ result: ApplyResult) {
    for at in tracked.indices { tracked[at].applied(result) }
  }

  mutating func forget(_ attempt: RunID) {
    if let at: Int = position(of: attempt) { bytes -= tracked.remove(at: at).keys.bytes }
  }

  mutating func removeEnded(now: Instant) {
    while now >= nextDeadline { bytes -= tracked.removeFirst().keys.bytes }
  }

  /// Answers the message for which `read` has run. A replica that no longer leads answers with an
  /// empty tracker, so it returns the result of a first round but confirms no view.
  @inline(never) mutating func respond(
    to read: OpenReads.Read, _ found: AppliedRead, applied: LogIndex, in turn: inout CPTurn
  ) {
    guard case .part(let number) = read.origin else {
      preconditionFailure("the read of \(read.origin) is not part of an atomic read")
    }
    turn.shared.readBudget.release(read.bytes, of: read.origin)
    let part: PartReads.Open = turn.shared.partReads.finish(number)
    let horizon: TimeAmount =
      turn.status.clusterVersion >= .sixth ? turn.status.peers.network.readHold : .zero
    let (step, expiring) = response(
      to: part, found, applied: applied, wallMilliseconds: turn.now.wallMilliseconds,
      horizon: horizon)
    turn.shared.respond(
      to: part, with: step, expiring: expiring, clockMilliseconds: turn.now.wallMilliseconds)
  }

  /// Returns the response to a message whose read has found `found`. `applied` is the last index
  /// that this type has seen. The first round lists the records that expire within `horizon`.
  mutating func response(
    to part: PartReads.Open, _ found: AppliedRead, applied: LogIndex, wallMilliseconds: UInt64,
    horizon: TimeAmount
  ) -> Response {
    var result: CommandResult = .keyspaceDropped
    if case .transaction(let own) = found.result { result = own }
    let position: Int? = position(of: part.message.attempt)
    // Absolute deadlines pass by the entries' wall time, which can be ahead of the clock.
    let latestWall: UInt64 = wallMilliseconds + LogEntry.smallestLeadMilliseconds
    if case .read(let transaction, _) = part.message.step {
      // The view contains the writes that were applied while the read waited.
      if let at = position, tracked[at].lastTouch <= found.index {
        tracked[at].floor = max(tracked[at].floor, found.index)
        for range in tracked[at].touched.indices { tracked[at].touched[range] = nil }
      }
      var time = GroupTime(elapsed: 0, wall: latestWall)
      if case .transaction(let own) = result { time.elapsed = own.elapsedMilliseconds }
      let (soon, later) = Self.divide(found, at: time, clock: wallMilliseconds, horizon: horizon)
      if let at = position, let first: UInt64 = later.compactMap(\.wallMilliseconds).min() {
        tracked[at].absoluteDeadline = min(tracked[at].absoluteDeadline, first)
      }
      let view = AtomicReadMessage.View(
        index: found.index,
        deadline: later.map { $0.inElapsedTime(at: time) }.min() ?? .distantFuture)
      let vote: PartVote = Self.vote(of: transaction, result)
      let runs: [SagaRun] = found.sagaLocks?.releasing ?? []
      return (.result(part.partition, view, vote, releasing: runs), soon)
    }
    let conflict: Response = (.checked(part.partition, isIntact: false, locking: []), [])
    guard case .check(let view, let keys) = part.message.step, let at = position else {
      return conflict
    }
    let own: Tracked = tracked[at]
    if part.message.round == 0 { forget(own.attempt) }
    guard case .transaction(let now) = result, found.index <= applied, own.floor <= view.index,
      !view.deadline.isDue(at: now.elapsedMilliseconds), latestWall < own.absoluteDeadline,
      own.touched.allSatisfy({ $0 == nil })
        || !Footprint(keys.keyspace, writes: own.touched.compactMap { $0 }).conflicts(with: keys)
    else { return conflict }
    let runs: [SagaRun]? = found.sagaLocks.map {
      Set($0.locks(on: keys).map(\.intent.run)).sorted()
    }
    let gone = zip(part.message.expiring, now.results ?? []).filter {
      $1 == .page([], more: false) || AtomicReadFault.liveRecordOmitted.isPlanted
    }
    return (.checked(part.partition, isIntact: true, locking: runs ?? []), gone.map(\.0))
  }

  /// Returns the records that expire within `horizon`, and the deadlines of the others.
  private static func divide(
    _ found: AppliedRead, at time: GroupTime, clock: UInt64, horizon: TimeAmount
  ) -> (soon: [AtomicReadMessage.Expiring], later: [ExpiryDeadline]) {
    var soon: [AtomicReadMessage.Expiring] = []
    var later: [ExpiryDeadline] = []
    var bytes: Int = 0
    for (key, deadline) in found.deadlines {
      let remaining: UInt64 = deadline.remainingMilliseconds(at: time)
      if remaining < horizon.milliseconds, bytes < CPLimits.expiringKeyBytes {
        let wall: UInt64 = deadline.wallMilliseconds ?? clock + remaining
        soon.append(AtomicReadMessage.Expiring(key: key.detached(), wallMilliseconds: wall))
        bytes += key.count
      } else {
        later.append(deadline)
      }
    }
    return (soon, later)
  }

  /// The transaction that a message runs. A comparison in another part can still select the second
  /// branch, so the first one includes it.
  static func transaction(for message: AtomicReadMessage) -> Transaction? {
    switch message.step {
    case .read(var part, _):
      if !part.otherwise.isEmpty { part.then += part.otherwise }
      return part
    case .check(_, let keys):
      // A get would return the value, and wait for the deletion of a record that has expired.
      let probes: [TransactionOperation] = message.expiring.map {
        .range(KeyRange(key: $0.key), limit: 1, descending: false, keysOnly: true)
      }
      return Transaction(keyspace: keys.keyspace, then: probes)
    case .hold, .forget, .result, .checked, .declined: return nil
    }
  }

  private static func vote(of part: Transaction, _ result: CommandResult) -> PartVote {
    guard case .transaction(let both) = result, both.succeeded else {
      return PartVote(version: .zero, holds: false, then: .done, otherwise: result)
    }
    var then: TransactionResult = both
    var otherwise: TransactionResult = both
    otherwise.results = both.results.map { Array($0.dropFirst(part.then.count)) }
    if !part.otherwise.isEmpty {
      then.results = both.results.map { Array($0.prefix(part.then.count)) }
    }
    return PartVote(
      version: .zero, holds: true, then: .transaction(then), otherwise: .transaction(otherwise))
  }
}
