import KVBase
import KVClientCore
import KVCommand

/// Transfers money within the `Bank` while the cluster or its keyspace is restored, and audits it
/// with scans of several pages. A scan that a restore interrupts must fail or have the total 0.
/// After healing, a scan must succeed, which it cannot if a partition needs a discarded position.
struct RestoredBank {
  private var random: SeededRandom
  private var transfer: CallID?
  private var page: CallID?
  private var query: ScanQuery = Self.firstPage
  private var found: [Record] = []
  private var pausesUntil: UInt64 = 0
  private var startedAfterLoad: Bool = false
  private(set) var hasFinalAudit: Bool = false

  private static let firstPage = ScanQuery(from: Bank.range.from, to: Bank.range.to, limit: 2)

  init(random: SeededRandom) { self.random = random }

  /// Forgets the calls of a client that is about to be replaced. The next one continues the scan.
  mutating func reset() {
    transfer = nil
    page = nil
  }

  mutating func advance(_ client: PolledClient, _ world: World) {
    if transfer.flatMap(client.takeOutcome) != nil { transfer = nil }
    if transfer == nil, world.time < world.loadEnds {
      transfer = client.call(.transaction(Bank.transfer(&random)), in: world)
    }
    if let outcome: Outcome = page.flatMap(client.takeOutcome) { received(outcome, world) }
    guard page == nil, !hasFinalAudit, world.time >= pausesUntil else { return }
    if query.token == nil {
      found = []
      startedAfterLoad = world.time >= world.loadEnds
    }
    page = client.call(.scan(query), in: world)
  }

  private mutating func received(_ outcome: Outcome, _ world: World) {
    page = nil
    guard case .page(let result) = outcome else { return query = Self.firstPage }
    found += result.records.map(\.record)
    query.token = result.next
    if random.chance(1, in: 16) { pausesUntil = world.time + random.below(2_000_000_000) }
    guard result.next == nil else { return }
    hasFinalAudit = startedAfterLoad
    if Bank.total(of: found) != 0 {
      world.violate(.wholeReads, "a plain scan has found the balances \(found)")
    }
  }
}
