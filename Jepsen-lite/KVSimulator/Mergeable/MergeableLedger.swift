import KVBase
import KVLeaderless

/// The writes to one counter or one member of a set, and the values that they permit.
///
/// An *addition* is an increment or the addition of a member, and a *removal* is a delete or the
/// removal of a member. A removal *covers* the additions that its update lists as seen. A counter's
/// delete also covers the runs that have ended before it. A value must meet these rules:
///
/// - It consists of additions that were logged, each at most once.
/// - It has every addition that is due, unless a removal may cover it.
/// - It has no addition that a due removal covers.
///
/// The methods return descriptions of violations.
struct MergeableLedger {
  struct Write {
    let version: Version
    let record: APRecord
    let counter: MergeableCounter
    let coordinator: Int
    let loggedAt: UInt64
    /// The time up to which the update counts every version as seen.
    var seenThrough: HybridTime = .zero
    /// The highest stable time of any replica when the write was logged.
    var highestStable: HybridTime = .zero
    /// The versions in the coordinator's log before the write. A read at `one` can see no others.
    var local: SeenVersions = SeenVersions()
    fileprivate var amount: Int64 = 0
    fileprivate var isAtOne: Bool = false
    /// When the write was acknowledged at `quorum` or `all`.
    fileprivate(set) var quorumAt: UInt64 = .max
    /// When the write was acknowledged, if its coordinator had applied it by then.
    fileprivate(set) var localAt: UInt64 = .max

    init(_ record: APRecord, as version: Version, by coordinator: Int, at time: UInt64) {
      self.version = version
      self.record = record
      counter = record.policy == .counter ? record.counter : MergeableCounter()
      self.coordinator = coordinator
      loggedAt = time
    }

    fileprivate var isAddition: Bool { !record.live.isEmpty && counter.deletedAt == .zero }

    fileprivate func covers(_ addition: Write) -> Bool {
      let time: HybridTime = addition.version.time
      guard let run: MergeableCounter.Run = addition.counter.runs.first else {
        return record.seen.contains(addition.version) || time <= seenThrough
      }
      return max(run.end, time) <= counter.deletedAt
        || counter.runs.contains { $0.isSame(as: run) && $0.deleted.through >= time }
    }

    /// Like `covers`, but distrusts a claim of a set's update that no read can have produced.
    fileprivate func mayCover(_ addition: Write) -> Bool {
      guard record.policy == .set else { return covers(addition) }
      return addition.version.time <= highestStable
        || record.seen.contains(addition.version) && (!isAtOne || local.contains(addition.version))
    }
  }

  private(set) var writes: [Write] = []
  /// The amounts of the increments that clients have started. A rejected one has zero.
  private var amounts: [Int64] = []
  /// The number of writes that clients have started, without the rejected ones.
  private var calls: Int = 0

  // MARK: Writes

  mutating func started(_ kind: PlannedOperation.Kind) {
    calls += 1
    if case .add(let amount) = kind { amounts.append(amount) }
  }

  mutating func rejected(_ kind: PlannedOperation.Kind) -> String? {
    calls -= 1
    guard case .add(let amount) = kind else { return excess }
    amounts[amount.trailingZeroBitCount / 2] = 0
    return writes.contains { $0.amount == amount } ? "rejected increment \(amount) was logged" : nil
  }

  private var excess: String? {
    writes.count <= calls ? nil : "\(writes.count) writes were logged for \(calls) calls"
  }

  /// Adds a write that its coordinator has logged. An increment must add one new amount to its run.
  mutating func logged(_ write: Write) -> String? {
    var write: Write = write
    defer { writes.append(write) }
    guard write.isAddition, let run: MergeableCounter.Run = write.counter.runs.first else {
      return writes.count < calls ? nil : "write \(write.version) belongs to no open call"
    }
    let previous: Write? = writes.last { $0.isAddition && $0.counter.runs[0].isSame(as: run) }
    let change: Int128 = run.added.sum - (previous?.counter.runs[0].added.sum ?? 0)
    guard change != 0, let amount = Int64(exactly: change), amounts.contains(amount),
      !writes.contains(where: { $0.amount == amount })
    else { return "write \(write.version) changes its run by \(change), which is no new increment" }
    write.amount = amount
    return nil
  }

  /// Checks a write that a client started at `start`. A removal at `quorum` must cover every
  /// addition that was acknowledged at `quorum` before.
  mutating func acknowledged(
    _ version: Version, of kind: PlannedOperation.Kind, isAtOne: Bool, start: UInt64, now: UInt64
  ) -> String? {
    guard let at: Int = writes.firstIndex(where: { $0.version == version }) else {
      return "acknowledged write \(version) was never logged"
    }
    writes[at].isAtOne = isAtOne
    if !isAtOne { writes[at].quorumAt = min(writes[at].quorumAt, now) }
    let write: Write = writes[at]
    guard case .delete = kind else {
      let amount: Int64 = if case .add(let amount) = kind { amount } else { 0 }
      guard !write.isAddition || write.amount != amount || write.loggedAt < start else {
        return nil
      }
      return "an addition was acknowledged as \(version), which is another write"
    }
    let missed: Write? = writes.first {
      !isAtOne && $0.isAddition && $0.quorumAt < start && !write.covers($0)
    }
    return missed.map { "removal \(version) has missed the acknowledged addition \($0.version)" }
  }

  mutating func noteApplied(_ version: Version, by node: Int, now: UInt64) {
    guard let at = writes.firstIndex(where: { $0.version == version && $0.coordinator == node })
    else { return }
    writes[at].localAt = now
  }

  // MARK: Values

  /// Checks the values of a read or a replica. `isDue` selects the writes that they must reflect.
  func problem(with values: [VersionedValue], isDue: (Write) -> Bool) -> String? {
    var shown: [Write] = []
    for value in values {
      guard let found: [Write] = additions(in: value) else {
        return "\(value.version) with the value \(value.value ?? Bytes()) counts an addition "
          + "twice, subtracts one, or has one that was not logged; the increments are \(amounts)"
      }
      shown += found
    }
    let removals: [Write] = writes.filter { !$0.isAddition }
    for removal in removals where isDue(removal) {
      guard let back: Write = shown.first(where: removal.covers) else { continue }
      return "addition \(back.version) is present, although removal \(removal.version) covers it"
    }
    // Any addition of a member can stand for the others.
    if shown.first?.record.policy == .set { return nil }
    let lost: Write? = writes.first { write in
      write.isAddition && !shown.contains { $0.version == write.version } && isDue(write)
        && !removals.contains { $0.mayCover(write) }
    }
    return lost.map { "acknowledged addition \($0.version) is missing, and no removal covers it" }
  }

  /// Returns `nil` unless the value consists of one or more different additions.
  private func additions(in value: VersionedValue) -> [Write]? {
    guard var rest = Int128(value.value?.string ?? "") else {
      return writes.first { $0.isAddition && $0.version == value.version }.map { [$0] }
    }
    var found: [Write] = []
    for (digit, amount) in amounts.enumerated() where rest >> (2 * digit) & 3 != 0 {
      guard amount != 0, let write: Write = writes.first(where: { $0.amount == amount }) else {
        return nil
      }
      rest -= Int128(amount)
      found.append(write)
    }
    return rest == 0 && !found.isEmpty ? found : nil
  }
}

extension MergeableCounter.Run {
  fileprivate func isSame(as other: Self) -> Bool { end == other.end && replica == other.replica }
}
