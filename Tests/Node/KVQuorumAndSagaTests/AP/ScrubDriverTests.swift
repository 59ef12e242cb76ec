import KVBase
import KVCommand
import KVLeaderless
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVAPEngine
@testable import KVNodeCore

/// Tests the scrub driver against replicas that are modelled as dictionaries.
@Suite struct ScrubDriverTests {
  static let keyspace = KeyspaceID(9)
  static let stable = HybridTime(milliseconds: 1000)

  final class Replicas {
    var records: [[Bytes: APRecord]] { didSet { order = [:] } }
    /// A cache of each replica's sorted keys, which every change clears.
    private var order: [Int: [Bytes]] = [:]
    var stables: [HybridTime]
    var silent: ReplicaID?
    /// The size in bytes of the largest transfer to a replica.
    var largestGift = 0
    var driver = ScrubDriver()
    var now = Instant(nanoseconds: 1_000_000_000)
    private var begun: UInt64 = 0

    let ids = (1...3).map { ReplicaID(node: NodeID(UInt32($0))) }

    init(_ records: [Bytes: APRecord]) {
      self.records = Array(repeating: records, count: 3)
      stables = Array(repeating: ScrubDriverTests.stable, count: 3)
    }

    /// A simple hash is enough for the sums and range boundaries, because it only has to be
    /// deterministic.
    private static func hash(_ key: Bytes, _ record: APRecord? = nil) -> UInt64 {
      let parts =
        key.array.map { UInt64($0) }
        + (record?.live ?? []).flatMap { [$0.version.time.rawValue, $0.expiry.rawValue] }
      return parts.reduce(14_695_981_039_346_656_037) { ($0 ^ $1) &* 1_099_511_628_211 }
    }

    private func keys(_ at: Int, _ range: ScrubRange) -> [Bytes] {
      let all = order[at] ?? records[at].keys.sorted()
      order[at] = all
      let begin = all.firstIndex { key in range.after.map { $0 < key } ?? true } ?? all.count
      // One key beyond the limit shows that more keys follow.
      return all[begin...].prefix(range.limit + 1).filter { key in
        range.through.map { key <= $0 } ?? true
      }
    }

    private func sums(_ at: Int, _ range: ScrubRange) -> RangeSums {
      let keys = keys(at, range)
      var sums: [RangeSum] = []
      var isOpen = false
      for key in keys.prefix(range.limit) {
        let hash = Self.hash(key, records[at][key])
        if !isOpen { sums.append(RangeSum(last: key, sum: RecordSum())) }
        sums[sums.count - 1].last = key
        sums[sums.count - 1].sum.add(RecordDigest(low: hash, high: ~hash))
        isOpen = Self.hash(key) >> 20 % UInt64(range.recordsPerSum) != 0
      }
      return RangeSums(sums, through: keys.count > range.limit ? keys[range.limit - 1] : nil)
    }

    private func fetch(_ at: Int, _ names: [KeyName]) -> FetchedRecords {
      FetchedRecords(
        records: names.compactMap { name in records[at][name.key].map { KeyedRecord(name, $0) } },
        count: names.count, stable: stables[at])
    }

    private func feed(_ at: Int, _ given: [KeyedRecord], stableTime: HybridTime) {
      largestGift = max(largestGift, given.reduce(0) { $0 + $1.record.encoded.count })
      for given in given {
        let own = records[at][given.name.key] ?? APRecord(given.record.policy)
        let merged = own.merged(
          with: own.admitted(of: given.record, stableTime: stables[at]), stableTime: stables[at],
          otherStableTime: stableTime)
        records[at][given.name.key] = merged.isEmpty ? nil : merged
      }
    }

    /// Runs one step of the scrub to completion. Returns `nil` if the step failed.
    func step(after: Bytes?, isDryRun: Bool) -> RepairStep? {
      begun += 1_000_000
      var orders = driver.begin(
        begun, RepairCommand(keyspace: ScrubDriverTests.keyspace, after: after, isDryRun: isDryRun),
        own: ids[0], ids, now: now)
      while true {
        var next: [ScrubDriver.Action] = []
        for order in orders {
          switch order {
          case .sum(let number, let range, let replicas):
            for replica in replicas where replica != silent {
              next += driver.summed(number, sums(index(replica), range), by: replica, now: now)
            }
          case .fetch(let number, let names, let replicas):
            for replica in replicas where replica != silent {
              next += driver.fetched(number, fetch(index(replica), names), by: replica, now: now)
            }
          case .transfer(let number, let records, let replica, let stable):
            feed(index(replica), records, stableTime: stable)
            next += driver.acknowledged(number, to: replica, now: now)
          case .done(let step): return step
          case .failed(let replicas):
            #expect(replicas == [silent].compactMap { $0 })
            return nil
          }
        }
        now = now + .milliseconds(1)
        orders = next.isEmpty ? driver.tick(now: now) : next
      }
    }

    private func index(_ replica: ReplicaID) -> Int { ids.firstIndex(of: replica) ?? 0 }

    func scrub(isDryRun: Bool = false) throws -> RepairStep {
      var total = RepairStep()
      var after: Bytes?
      repeat {
        let next = self.step(after: after, isDryRun: isDryRun)
        let step = try #require(next)
        total.compared += step.compared
        total.differing += step.differing
        total.repaired += step.repaired
        total.bytes += step.bytes
        for record in step.records { total.add(record) }
        if let after, let next = step.next { #expect(next > after) }
        after = step.next
      } while after != nil
      return total
    }
  }

  static func key(_ number: Int) -> Bytes { Bytes("key-\(1_000_000 + number)") }

  static func record(_ milliseconds: UInt64, _ value: Bytes = "value") -> APRecord {
    let version = Version(
      time: HybridTime(milliseconds: milliseconds), replica: ReplicaID(node: NodeID(1)))
    return APRecord(.lastWriteWins, live: [VersionedValue(version, value)])
  }

  static func records(_ count: Int) -> [Bytes: APRecord] {
    Dictionary(uniqueKeysWithValues: (0..<count).map { (key($0), record(500)) })
  }

  /// The last response may come from a replica that has been declared lost since.
  @Test func anAbandonedStepPassesOnNoRecord() {
    let ids = (1...2).map { ReplicaID(node: NodeID(UInt32($0))) }
    let late = KeyedRecord(KeyName(Self.keyspace, "late"), Self.record(1 << 30))
    var sum = RecordSum()
    sum.add(late.digest(after: .zero))
    let sums = [RangeSums([]), RangeSums([RangeSum(last: "late", sum: sum)])]
    let command = RepairCommand(keyspace: Self.keyspace, after: nil, isDryRun: false)
    for isAbandoned in [false, true] {
      var driver = ScrubDriver()
      var now = Instant(nanoseconds: 1)
      var actions = driver.begin(1, command, own: ids[0], ids, now: now)
      while case .sum(let number, _, _)? = actions.first {
        actions = zip(sums, ids).flatMap { driver.summed(number, $0, by: $1, now: now) }
        now = now + .milliseconds(10)
        if actions.isEmpty { actions = driver.tick(now: now) }
      }
      guard case .fetch(let number, _, _)? = actions.first else {
        Issue.record("no fetch in \(actions)")
        return
      }
      if isAbandoned { driver.abandon() }
      actions = zip([[], [late]], ids).flatMap {
        driver.fetched(
          number, FetchedRecords(records: $0, count: 1, stable: .zero), by: $1, now: now)
      }
      #expect(actions.contains { if case .transfer = $0 { true } else { false } } != isAbandoned)
      _ = driver.tick(now: now)
      #expect(driver.isIdle == isAbandoned)
    }
  }

  @Test func equalReplicasExchangeOnlySums() throws {
    let replicas = Replicas(Self.records(20_000))
    let found = try replicas.scrub()
    #expect(found.compared == 20_000 && found.differing == 0)
    #expect(found.bytes < 20_000 * 2)
  }

  /// Any number of records above the stable time are merged into every replica that lacks them.
  @Test(arguments: Effort.sample(2, of: [1, 500, 0, 10, 2000]))
  func replicasThatDifferConverge(_ count: Int) throws {
    let replicas = Replicas(Self.records(2000))
    var random = SeededRandom(seed: UInt64(count))
    for number in 0..<count {
      let at = Int(random.next() % 3)
      replicas.records[at][Self.key(number)] = Self.record(2000 + UInt64(number), "later")
    }
    var expected = Self.records(2000)
    for number in 0..<count {
      expected[Self.key(number)] = Self.record(2000 + UInt64(number), "later")
    }
    let dry = try replicas.scrub(isDryRun: true)
    #expect(dry.compared == 2000 && dry.differing == UInt64(count) && dry.repaired == 0)
    let found = try replicas.scrub()
    #expect(found.differing == UInt64(count) && found.repaired == UInt64(count))
    #expect(replicas.records.allSatisfy { $0 == expected })
    #expect(try replicas.scrub().differing == 0)
  }

  /// Each replica responds with at most one page, but together they hold more than a page.
  @Test func eachTransferOfAScrubFitsIntoAPage() throws {
    let replicas = Replicas([:])
    let value = Bytes([UInt8](repeating: 7, count: 100_000))
    for number in 0..<60 {
      replicas.records[number % 3][Self.key(number)] = Self.record(2000, value)
    }
    #expect(try replicas.scrub().repaired == 60)
    #expect(replicas.largestGift <= Limits.pageBytes)
    #expect(replicas.records[0].count == 60 && replicas.records[0] == replicas.records[2])
  }

  @Test(.fullOnly) func anEmptyReplicaReceivesTheRecordsAboveTheStableTime() throws {
    let records = Dictionary(
      uniqueKeysWithValues: (0..<3000).map { (Self.key($0), Self.record(2000)) })
    let replicas = Replicas(records)
    replicas.records[1] = [:]
    let found = try replicas.scrub()
    #expect(found.compared == 3000 && found.repaired == 3000)
    #expect(replicas.records.allSatisfy { $0 == records })
  }

  /// A merge would treat the missing records as deleted, and delete them from every replica.
  @Test(arguments: [true, false])
  func recordsLostBelowTheStableTimeAreReportedButNotMerged(_ isDryRun: Bool) throws {
    let all = Self.records(9000)
    let replicas = Replicas(all)
    for number in 100..<110 { replicas.records[2][Self.key(number)] = nil }
    let found = try replicas.scrub(isDryRun: isDryRun)
    #expect(found.differing == 10 && found.undecided == 10 && found.repaired == 0)
    #expect(found.records.map(\.held.key) == (100..<110).map(Self.key))
    #expect(found.records.allSatisfy { $0.others == [NodeID(3)] && $0.holders.count == 2 })
    #expect(found.records[0].held.found.values.first?.value == "value")
    #expect(replicas.records[0] == all && replicas.records[1] == all)
  }

  /// A merge cannot determine which of the two records is the original.
  @Test func differentRecordsWithTheSameVersionAreReportedButNotMerged() throws {
    let replicas = Replicas(Self.records(10))
    replicas.records[1][Self.key(4)]?.live[0].expiry = HybridTime(milliseconds: 9000)
    let before = replicas.records
    let found = try replicas.scrub()
    #expect(found.differing == 1 && found.undecided == 1 && found.repaired == 0)
    let record = try #require(found.records.first)
    #expect(record.held.key == Self.key(4) && record.others == [NodeID(2)])
    #expect(replicas.records == before)
  }

  private static func siblings(_ milliseconds: [UInt64]) -> APRecord {
    let live = milliseconds.map {
      VersionedValue(
        Version(time: HybridTime(milliseconds: $0), replica: ReplicaID(node: NodeID(1))), "value")
    }
    let later = live.map(\.version).filter { $0.time > stable }
    return APRecord(.siblings, live: live, seen: SeenVersions(later))
  }

  /// One replica has lost a value, and a later sibling has not reached all replicas. The scrub must
  /// spread the sibling, because the round commits a time above it. It must not restore the lost
  /// value.
  @Test(
    arguments: [
      ([[], [500], [500, 2000]], [[2000], [500, 2000], [500, 2000]]),
      ([[500, 2000], [2000], [500]], [[500, 2000], [2000], [500, 2000]]),
      ([[500], [500, 2000], [2000]], [[500, 2000], [500, 2000], [2000]]),
    ] as [([[UInt64]], [[UInt64]])])
  func aSiblingWrittenAfterALostOneReachesAllReplicas(_ before: [[UInt64]], _ after: [[UInt64]])
    throws
  {
    let replicas = Replicas([:])
    for at in 0..<3 {
      replicas.records[at] = before[at].isEmpty ? [:] : [Self.key(1): Self.siblings(before[at])]
    }
    let found = try replicas.scrub()
    #expect(found.undecided == 1 && found.differing == 1 && found.repaired == 0)
    #expect(replicas.records.map { $0[Self.key(1)] } == after.map { Self.siblings($0) })
    let lost = try #require(after.firstIndex { !$0.contains(500) })
    #expect(found.records.first?.others == [replicas.ids[lost].node])
  }

  @Test func replicasWithDifferentStableTimesAreQueriedAgain() throws {
    let replicas = Replicas(Self.records(10))
    replicas.records[2][Self.key(1)] = nil
    replicas.stables[2] = HybridTime(milliseconds: 2000)
    let found = try replicas.scrub()
    // The stable times keep differing, so the scrub draws no conclusion and changes nothing.
    #expect(found.differing == 1 && found.undecided == 0 && found.repaired == 0)
    #expect(replicas.records[0] == Self.records(10))
  }

  @Test func aReplicaThatDoesNotRespondIsReported() {
    let replicas = Replicas(Self.records(10))
    replicas.silent = replicas.ids[1]
    let step = replicas.step(after: nil, isDryRun: true)
    #expect(step == nil && replicas.driver.isIdle)
  }

  /// The limit is 200,000 records per second.
  @Test(.fullOnly) func aScrubRespectsItsRateLimit() throws {
    let replicas = Replicas(Self.records(20_000))
    let began = replicas.now
    _ = try replicas.scrub()
    #expect(replicas.now - began >= .milliseconds(100))
  }
}
