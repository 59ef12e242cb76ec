internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVState

/// Decides how fast a leader deletes a backlog of expired records. Reads already omit them, so the
/// work can be spread out. See Sources/Base/KVBase/README.md.
///
/// The groups of a worker that have a backlog take turns, with one slot per `slotInterval`.
struct SweepPace: Sendable {
  private static let slotInterval: TimeAmount = .milliseconds(20)
  /// The size of a sweep without a slot. All groups may propose one at the same moment.
  static let unpacedRecords: UInt16 = 4
  /// The size of a slot's sweep. It doubles as the backlog ages, so that a large one also ends.
  private static let slotRecords: Int = 16
  private static let doublingMilliseconds: UInt64 = 30_000
  private static let maximumDoublings: UInt64 = 6
  /// The maximum number of entries in one slot. The remaining records wait for the next slot.
  private static let slotEntries: Int = 64

  /// When the group may continue with its backlog, or `nil` if it has none.
  private(set) var slot: Instant?
  private var backlogMilliseconds: UInt64 = 0
  /// The `ApplyResult.newDeadlines` since the last sweep. A slot deletes two more rows for each, so
  /// that expiry outpaces the writers.
  private var newDeadlines: Int = 0

  mutating func noteWrites(_ result: ApplyResult) { newDeadlines += result.newDeadlines }

  /// `oldest` is the earliest deadline that is left after an expiry entry, which was proposed at
  /// the elapsed time `proposedAt`.
  mutating func swept(
    leaving oldest: ExpiryDeadline?, proposedAt: UInt64, hasLocks: Bool, in turn: inout CPTurn
  ) {
    guard let oldest, oldest.isDue(at: proposedAt) else {
      slot = nil
      return
    }
    // A full disk needs the space, and locks make reads wait for the deletions.
    let isUrgent: Bool = turn.status.disk.isAnyFull || hasLocks
    backlogMilliseconds = isUrgent ? .max : proposedAt - oldest.rawValue
    guard slot == nil else { return }
    let next: Instant = max(turn.shared.nextSweepSlot, turn.now.instant)
    turn.shared.nextSweepSlot = next + Self.slotInterval
    slot = next
  }

  /// Returns the entries to propose now, at least one.
  mutating func takeSweeps(now: Instant) -> [CommandBody] {
    if slot == nil { newDeadlines = 0 }
    guard let start: Instant = slot, start <= now else {
      return [.sweep(records: Self.unpacedRecords)]
    }
    let doublings: UInt64 = backlogMilliseconds / Self.doublingMilliseconds
    let records: Int = Self.slotRecords << min(doublings, Self.maximumDoublings) + 2 * newDeadlines
    slot = nil
    newDeadlines = 0
    let size: Int = StateLimits.expiryRecords
    return stride(from: records, to: 0, by: -size).prefix(Self.slotEntries).map {
      .sweep(records: UInt16(min($0, size)))
    }
  }
}
