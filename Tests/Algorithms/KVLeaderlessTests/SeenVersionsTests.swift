import KVBase
import KVLeaderless
import Testing

/// Compares the intervals with the plain set of versions that they represent.
@Suite struct SeenVersionsTests {
  private static let universe: [Version] = (1...3).flatMap { replica in
    (1...40).map { Version(time: HybridTime($0), replica: ReplicaID(rawValue: replica)) }
  }

  private struct Pair {
    var seen = SeenVersions()
    var plain: Set<Version> = []

    init() {}

    init(_ random: inout SeededRandom) {
      for _ in 0..<random.below(6) { claim(&random) }
    }

    mutating func claim(_ random: inout SeededRandom) {
      let replica = ReplicaID(rawValue: 1 + random.below(3))
      let after = random.below(40)
      let through = after + 1 + random.below(min(8, 40 - after))
      if random.chance(1, in: 2) {
        seen.formUnion(
          SeenVersions(replica, after: HybridTime(after), through: HybridTime(through)))
        plain.formUnion(
          (after + 1...through).map { Version(time: HybridTime($0), replica: replica) })
      } else {
        let versions = (0...random.below(5)).map { _ in
          SeenVersionsTests.universe[Int(random.below(120))]
        }
        seen.formUnion(SeenVersions(versions))
        plain.formUnion(versions)
      }
    }
  }

  private func check(_ pair: Pair, seed: UInt64) {
    let wrong = Self.universe.filter { pair.seen.contains($0) != pair.plain.contains($0) }
    #expect(wrong == [], "seed \(seed)")
    #expect(pair.seen.isEmpty == pair.plain.isEmpty)
    #expect(pair.seen.latest == pair.plain.map(\.time).max() ?? .zero)
    #expect(pair.seen.earliest?.next == pair.plain.map(\.time).min())
    // The representation is canonical, so equal sets are equal values.
    #expect(pair.seen == SeenVersions(Array(pair.plain)), "seed \(seed)")
  }

  @Test func unionAndTrimMatchSetOperations() {
    for seed in UInt64(1)...400 {
      var random = SeededRandom(seed: seed)
      var one = Pair(&random)
      let other = Pair(&random)
      check(one, seed: seed)
      var swapped = other.seen
      swapped.formUnion(one.seen)
      one.seen.formUnion(other.seen)
      one.plain.formUnion(other.plain)
      #expect(one.seen == swapped)
      check(one, seed: seed)
      let stableTime = HybridTime(random.below(42))
      one.seen.trim(through: stableTime)
      one.plain = one.plain.filter { $0.time > stableTime }
      check(one, seed: seed)
    }
  }

  /// A client can forge a long context, so merging must not take quadratic time.
  @Test func manyReplicasAndIntervalsAreMergedInOnePass() {
    let versions = (1...40_000).map {
      Version(time: HybridTime($0 * 2), replica: ReplicaID(rawValue: $0 % 20_000))
    }
    var seen = SeenVersions(versions.filter { $0.time.rawValue % 4 == 0 })
    seen.formUnion(SeenVersions(versions))
    #expect(seen == SeenVersions(versions))
    #expect(versions.allSatisfy(seen.contains))
  }
}
