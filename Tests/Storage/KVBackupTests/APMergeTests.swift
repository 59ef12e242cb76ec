import KVBackup
import KVBase
import KVLeaderless
import Testing

@testable import KVState

@Suite struct APMergeTests {
  private typealias Replica = (stable: UInt64, records: [Bytes: APRecord])

  private func record(_ time: UInt64, _ value: Bytes?, _ policy: ConflictPolicy = .lastWriteWins)
    -> APRecord
  {
    let version = Version(time: HybridTime(time), replica: ReplicaID(node: NodeID(1)))
    return APRecord(policy, live: [VersionedValue(version, value)])
  }

  /// Merges pages of one row each.
  private func merge(_ replicas: [Replica]) throws -> [Bytes: APRecord] {
    var merge = APMerge(
      replicas.map {
        var progress = APProgress()
        progress.stable = HybridTime($0.stable)
        return progress
      })
    var rest = replicas.map { $0.records.sorted { $0.key < $1.key }[...] }
    var rows: [BackupPage.Row] = []
    while !merge.isDone {
      if let at = merge.starvedSource {
        var page = BackupPage()
        if let (key, record) = rest[at].popFirst() {
          page.append(BackupPage.Row(keyspace: .default, key: key, value: record.encoded))
        }
        merge.add(page, isLast: rest[at].isEmpty, from: at)
      } else if let row = try merge.next() {
        #expect(rows.last.map { $0.key < row.key } ?? true)
        rows.append(row)
      }
    }
    return Dictionary(
      uniqueKeysWithValues: try rows.map { ($0.key, try APRecord(decoding: $0.value)) })
  }

  private func expect(_ replicas: Replica..., toMergeInto expected: [Bytes: APRecord]) throws {
    for shift in replicas.indices {
      #expect(try merge(Array(replicas[shift...] + replicas[..<shift])) == expected)
    }
  }

  @Test func theNewestVersionWinsAndRecentTombstonesStay() throws {
    try expect(
      (0, ["a": record(1, "old"), "c": record(2, "deleted")]),
      (0, ["a": record(3, "new"), "b": record(4, "single")]), (0, ["c": record(5, nil)]), (0, [:]),
      toMergeInto: ["a": record(3, "new"), "b": record(4, "single"), "c": record(5, nil)])
  }

  @Test func aValueWhoseTombstoneWasPurgedElsewhereDoesNotReturn() throws {
    try expect(
      (10, ["kept": record(2, "v")]),
      (5, ["kept": record(2, "v"), "deleted": record(3, "v"), "recent": record(11, "v")]),
      (5, ["kept": record(2, "v"), "deleted": record(8, nil)]),
      toMergeInto: ["kept": record(2, "v"), "recent": record(11, "v")])
  }

  @Test func concurrentSiblingsAreKept() throws {
    let first = record(1, "x", .siblings)
    let second = record(2, "y", .siblings)
    let merged = try merge([(0, ["a": first]), (0, ["a": second])])
    #expect(merged["a"]?.live == first.live + second.live)
  }

  @Test func recordsWithDifferentPoliciesAreAnError() {
    #expect(throws: WireError.self) {
      try merge([(0, ["a": record(1, "x")]), (0, ["a": record(2, "y", .siblings)])])
    }
  }

  @Test func theStateHasTheHighestTimesAndAllPurgePoints() {
    var first = APProgress()
    var second = APProgress()
    first.version = .second
    second.version = .second
    first.stable = HybridTime(9)
    first.latest = HybridTime(10)
    first.ceiling = HybridTime(30)
    second.stable = HybridTime(4)
    second.latest = HybridTime(20)
    first.add(PurgePoints(stable: HybridTime(9), wallTime: HybridTime(2)))
    second.add(PurgePoints(stable: HybridTime(4), wallTime: HybridTime(7)))
    let merged = APMerge([first, second]).progress
    #expect([merged.stable, merged.latest, merged.ceiling].map(\.rawValue) == [9, 20, 30])
    #expect(merged.purge == first.purge.union(second.purge))
  }
}
