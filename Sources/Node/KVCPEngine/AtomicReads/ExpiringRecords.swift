internal import KVBase
internal import KVCommand

/// The records of an attempt's first round that may expire before the read ends. Each further round
/// asks which of them are gone. See Sources/Node/KVCPEngine/AtomicReads/README.md#expiry.
struct ExpiringRecords: Sendable {
  /// The coordinator's clocks when the attempt began.
  private let start: Now
  private var alive: [(partition: PartitionID, record: AtomicReadMessage.Expiring)] = []
  /// Used only for lookups, never iterated.
  private var gone: Set<Bytes> = []
  /// The latest deadline of a record that is gone. If keys expire during every complete check, the
  /// snapshot is taken at this wall time.
  private var latestExpiry: UInt64 = 0
  private var goneBeforeRound: Int = 0
  private(set) var bytes: Int = 0
  /// Counts the checks from 1, or is 0 if no record expires and one check suffices.
  private(set) var round: UInt8 = 0

  init(start: Now) { self.start = start }

  var goneCount: Int { gone.count }
  /// Whether the current round has found an expiry, which a write may have preceded.
  var needsAnotherRound: Bool {
    gone.count > goneBeforeRound && !AtomicReadFault.expiryNotConfirmed.isPlanted
  }

  /// The leader has read its clock between `start` and `now`. A reading outside that interval
  /// proves a skew, so only the time that each record has left is used.
  mutating func add(_ result: AtomicReadMessage, of partition: PartitionID, now: Instant) {
    let arrival: UInt64 = start.wallMilliseconds + (now - start.instant).milliseconds
    let clock: UInt64 = result.clockMilliseconds
    // Each of the values is rounded down.
    let isPlausible: Bool = (start.wallMilliseconds...arrival + 1).contains(clock)
    for record in result.expiring {
      let wall: UInt64 = record.wallMilliseconds &+ (isPlausible ? 0 : arrival &- clock)
      alive.append((partition, AtomicReadMessage.Expiring(key: record.key, wallMilliseconds: wall)))
      bytes += record.key.count
    }
  }

  /// Starts the first check. The result depends only on `keys`.
  mutating func beginChecks(of keys: Footprint) {
    alive.removeAll { listed in !keys.reads.contains { $0.contains(listed.record.key) } }
    round = alive.isEmpty ? 0 : 1
  }

  /// Returns false if the attempt has used all its rounds.
  mutating func beginNextRound() -> Bool {
    let last: UInt64 = round < CPLimits.completeReadChecks ? .max : latestExpiry
    alive.removeAll { gone.contains($0.record.key) || $0.record.wallMilliseconds > last }
    goneBeforeRound = gone.count
    round += 1
    return round <= CPLimits.readChecks
  }

  /// The records that the current round asks a partition about.
  func records(in partition: PartitionID) -> [AtomicReadMessage.Expiring] {
    alive.filter { $0.partition == partition }.map(\.record)
  }

  mutating func noteGone(_ records: [AtomicReadMessage.Expiring]) {
    for record in records {
      gone.insert(record.key)
      latestExpiry = max(latestExpiry, record.wallMilliseconds)
    }
  }

  /// Removes the records that are gone from `found`, and cuts its pages to their limits. Returns
  /// `nil` if a comparison has used such a record, or if too few remain to fill a page.
  func snapshot(from found: TransactionResult, of plan: TransactionPlan) -> TransactionResult? {
    guard !plan.transaction.comparisons.contains(where: { gone.contains($0.key) }) else {
      return nil
    }
    var result: TransactionResult = found
    let pairs = zip(plan.operations(succeeded: found.succeeded), found.results ?? [])
    for (at, pair) in pairs.enumerated() {
      switch pair {
      case (.get(let key), _) where gone.contains(key): result.results?[at] = .record(nil)
      case (.range(_, let limit, _, _), .page(let records, let more))
      where !gone.isEmpty || records.count > limit:
        let kept: [ScannedRecord] = records.filter { !gone.contains($0.key) }
        guard kept.count >= limit || !more else { return nil }
        result.results?[at] = .page(Array(kept.prefix(limit)), more: more || kept.count > limit)
      default: break
      }
    }
    return result
  }
}
