internal import KVBase
internal import KVLeaderless
internal import KVState

/// Hinted handoff: sends a replica that is reachable again the current record of each hinted key,
/// one batch at a time. A hint is removed when the target has acknowledged the record and the key
/// has not changed locally in the meantime.
///
/// Delivery makes passes over the hints in key order. Each lookup continues after the previous
/// batch, because a lookup from the start would cross the tombstones of all delivered hints.
struct HintDelivery: Sendable {
  private enum Phase: Sendable {
    case idle
    /// The hinted keys or their records are being read from the state.
    case lookingUp
    /// The keys are sorted, and so are the records.
    case sent(transfer: UInt64, [KeyName], [KeyedRecord])
  }

  private struct Target: Sendable {
    let replica: ReplicaID
    var phase = Phase.idle
    var since = Instant.zero
    /// Keys that were written locally while the current batch was in progress. Their hints are
    /// kept.
    var changed: Set<KeyName> = []
    /// The next lookup starts after this key. `nil` at the start of a pass.
    var after: KeyName?
    /// The key that ends this pass, if the latest lookup reached it.
    var last: KeyName?
    /// Whether this pass has skipped a record that is too large to send.
    var hasSkipped = false
    /// Set from the time at which the target is unreachable until the end of the next pass. It is
    /// the last time at which the target was unreachable or had acknowledged a batch.
    var catchUpAt: Instant?
    /// Whether the target has acknowledged the last batch, and was reachable since.
    var isResponsive: Bool = false
    /// The batch that has timed out, until the next lookup ends.
    var overdue: (transfer: UInt64, names: [KeyName], records: [KeyedRecord])?

    mutating func note(_ record: KeyedRecord) {
      switch phase {
      case .idle: return
      case .lookingUp: break
      case .sent(_, let names, let records):
        guard names.element(named: record.name, { $0 }) != nil,
          records.element(named: record.name, \.name) != record
        else { return }
      }
      changed.insert(record.name.detached())
    }
  }

  private static let timeout = TimeAmount.seconds(2)
  /// A catch-up without progress for this long no longer delays anti-entropy.
  private static let catchUpTimeout: TimeAmount = .seconds(10)
  /// The size of a batch that may well be sent twice. For example, a node that has just started
  /// cannot respond until it has dialed back.
  private static let probeKeys: Int = 16

  private var targets: [Target] = []
  /// ID of the last transfer that was sent.
  private var lastTransfer: UInt64
  /// Whether any target is in a phase other than `idle`.
  private(set) var isDelivering = false
  /// When this replica last sent or received a batch of hinted records.
  var lastBatchAt: Instant?

  init(_ random: inout SeededRandom) { lastTransfer = random.next() & (1 << 55 - 1) }

  /// Starts a new batch for each reachable target that is ready for one. Returns their backlogs,
  /// each with the key after which to look up hints. A batch may be in flight for `delay`.
  mutating func begin(
    _ backlogs: [HintBacklog], _ isUp: (ReplicaID) -> Bool,
    hasTurn: (HintBacklog) -> Bool = { _ in true },
    delay: TimeAmount, now: Instant
  ) -> [(HintBacklog, after: KeyName?)] {
    var started: [(HintBacklog, after: KeyName?)] = []
    for backlog in backlogs where backlog.keys > 0 {
      let at = position(of: backlog.replica)
      guard isUp(backlog.replica) else {
        targets[at].catchUpAt = now
        targets[at].isResponsive = false
        continue
      }
      switch targets[at].phase {
      case .idle:
        if targets[at].catchUpAt != nil { targets[at].catchUpAt = now }
        guard hasTurn(backlog) else { continue }
      // Let the current lookup finish. Its result lacks the writes made since it started. Only
      // `changed` tracks those writes, and a new lookup would reset `changed`.
      case .lookingUp: continue
      case .sent(let transfer, let names, let records):
        guard now - targets[at].since > Self.timeout + delay else { continue }
        targets[at].overdue = names.isEmpty ? nil : (transfer, names, records)
      }
      targets[at].phase = .lookingUp
      targets[at].since = now
      targets[at].changed = []
      isDelivering = true
      started.append((backlog, targets[at].after))
    }
    return started
  }

  /// The number of keys for the next batch to `replica`.
  func batchKeys(for replica: ReplicaID, limit: Int) -> Int {
    let isResponsive: Bool = targets.contains { $0.replica == replica && $0.isResponsive }
    return isResponsive ? limit : min(limit, Self.probeKeys)
  }

  /// Whether a replica that was unreachable is receiving its first pass of hints. Later passes do
  /// not count, because a slow replica can receive hints indefinitely.
  func isCatchingUp(_ backlogs: [HintBacklog], delay: TimeAmount, now: Instant) -> Bool {
    targets.contains { target in
      guard let at = target.catchUpAt, now - at < Self.catchUpTimeout + delay else { return false }
      return backlogs.contains { $0.replica == target.replica }
    }
  }

  private mutating func position(of replica: ReplicaID) -> Int {
    if let at = targets.firstIndex(where: { $0.replica == replica }) { return at }
    targets.append(Target(replica: replica))
    return targets.count - 1
  }

  /// Notes the keys that a lookup found. `more` is whether other hints follow them.
  mutating func found(_ names: [KeyName], more: Bool, for replica: ReplicaID) {
    let at = position(of: replica)
    targets[at].last = more ? nil : names.last
    if names.isEmpty { endPass(at) }
  }

  /// Records that a batch is being sent, and returns its transfer ID. If the first record is too
  /// large to send, ends the batch so that the next lookup skips that key.
  ///
  /// A batch that only repeats part of an overdue one keeps its ID, so that a late acknowledgement
  /// counts. A target that always responds slowly would otherwise never catch up.
  mutating func send(
    _ names: [KeyName], _ records: [KeyedRecord], to replica: ReplicaID,
    now: Instant
  ) -> UInt64 {
    let at = position(of: replica)
    lastTransfer += 1
    var transfer: UInt64 = lastTransfer
    if let overdue = targets[at].overdue.take(), overdue.names.starts(with: names),
      overdue.records.starts(with: records)
    {
      transfer = overdue.transfer
    }
    lastBatchAt = now
    targets[at].isResponsive = false
    targets[at].phase = .sent(transfer: transfer, names, records)
    targets[at].since = now
    if let first = records.first, first.record.encodedSize > LeaderlessLimits.fragmentedRecordBytes
    {
      targets[at].hasSkipped = true
      advance(at, past: first.name)
    }
    return transfer
  }

  /// Notes that `record` is being merged into the local state.
  ///
  /// A record equal to the one that was sent does not count as a change. Replicas that have hints
  /// for each other send the same key at the same time, and would otherwise keep each other's hints
  /// alive indefinitely.
  mutating func changed(_ record: KeyedRecord) {
    guard isDelivering else { return }
    for at in targets.indices { targets[at].note(record) }
  }

  /// Handles the target's acknowledgement of a batch. Returns the keys whose hints can be removed.
  mutating func delivered(_ transfer: UInt64, to replica: ReplicaID) -> [KeyName] {
    let at = position(of: replica)
    guard case .sent(transfer, let names, _) = targets[at].phase else { return [] }
    targets[at].isResponsive = true
    defer { advance(at, past: names.last) }
    return names.filter { !targets[at].changed.contains($0) }
  }

  /// Whether a pass over the replica's hints is in progress.
  func isInPass(_ replica: ReplicaID) -> Bool {
    targets.contains { $0.replica == replica && $0.after != nil }
  }

  /// Ends a lookup that could not be issued.
  mutating func endLookup(_ replica: ReplicaID) { end(position(of: replica)) }

  /// Ends delivery to a replica whose hints were dropped. A lookup in progress finishes on its own.
  mutating func cancel(_ replica: ReplicaID) {
    let at = position(of: replica)
    if case .sent = targets[at].phase { end(at) }
  }

  private mutating func advance(_ at: Int, past name: KeyName?) {
    guard name != targets[at].last else { return endPass(at) }
    targets[at].after = name
    end(at)
  }

  private mutating func endPass(_ at: Int) {
    targets[at].after = nil
    targets[at].catchUpAt = nil
    guard targets[at].hasSkipped else { return end(at) }
    // Retry the oversized records, but only after `timeout`.
    targets[at].hasSkipped = false
    targets[at].phase = .sent(transfer: 0, [], [])
  }

  private mutating func end(_ at: Int) {
    targets[at].phase = .idle
    targets[at].overdue = nil
    targets[at].changed = []
    isDelivering = targets.contains { if case .idle = $0.phase { false } else { true } }
  }
}

extension Array {
  /// Binary search in an array that is sorted by `nameOf`.
  fileprivate func element(named name: KeyName, _ nameOf: (Element) -> KeyName) -> Element? {
    let at: Int = firstPosition(below: count) { nameOf(self[$0]) >= name }
    return at < count && nameOf(self[at]) == name ? self[at] : nil
  }
}
