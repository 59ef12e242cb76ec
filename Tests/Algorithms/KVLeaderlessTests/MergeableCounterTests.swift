import GoldenBytes
import KVBase
import KVLeaderless
import TestSupport
import Testing

@Suite struct MergeableCounterTests {
  private static func time(_ milliseconds: UInt64) -> HybridTime {
    HybridTime(milliseconds: milliseconds)
  }

  /// Adds in a run of 100 ms, and returns the update.
  @discardableResult
  private static func add(
    _ amount: Int64, to counter: inout MergeableCounter, by node: UInt32, at milliseconds: UInt64,
    since: UInt64 = 0
  ) -> MergeableCounter {
    let version = Version(time: time(milliseconds), replica: ReplicaID(node: NodeID(node)))
    return counter.add(amount, as: version, since: time(since), runMilliseconds: 100)
  }

  private static func merged(_ counters: [MergeableCounter]) -> MergeableCounter {
    counters.reduce(into: MergeableCounter()) {
      $0.merge($1, stableTime: .zero, otherStableTime: .zero)
    }
  }

  @Test func updatesMergeInAnyOrderWithDuplicatesAndFoldAlike() throws {
    for seed in UInt64(1)...200 {
      var random = SeededRandom(seed: seed)
      var views = [MergeableCounter(), MergeableCounter(), MergeableCounter()]
      var updates: [MergeableCounter] = []
      for step in UInt64(1)...30 {
        let node = Int(random.below(3))
        if let heard = updates.randomElement(using: &random) {
          views[node] = Self.merged([views[node], heard])
        }
        let amount = Int64(random.below(9)) - 4
        updates.append(
          random.below(8) == 0
            ? views[node].deletion(at: Self.time(step * 10))
            : Self.add(amount, to: &views[node], by: UInt32(node + 1), at: step * 10))
      }
      let all = Self.merged(updates)
      #expect(Self.merged((updates + updates).shuffled(using: &random)) == all, "seed \(seed)")
      #expect(try APRecord(decoding: APRecord(all).encoded).counter == all, "seed \(seed)")
      var stepwise = all
      for stable in stride(from: UInt64(0), through: 400, by: 25) {
        let before = stepwise
        stepwise.fold(through: Self.time(stable))
        var atOnce = all
        atOnce.fold(through: Self.time(stable))
        #expect(stepwise == atOnce && stepwise.value == all.value, "seed \(seed)")
        atOnce.merge(before, stableTime: Self.time(stable), otherStableTime: .zero)
        atOnce.fold(through: Self.time(stable))
        #expect(stepwise == atOnce, "seed \(seed)")
      }
      #expect(stepwise.runs.isEmpty && stepwise.exists == all.exists, "seed \(seed)")
    }
  }

  @Test func concurrentDeletesSubtractOnceAndKeepUnseenIncrements() {
    var first = MergeableCounter()
    var second = MergeableCounter()
    Self.add(5, to: &first, by: 1, at: 10)
    let deletes = [first.deletion(at: Self.time(40)), first.deletion(at: Self.time(41))]
    Self.add(20, to: &first, by: 1, at: 20)
    Self.add(300, to: &second, by: 2, at: 30)
    #expect(Self.merged([first, second] + deletes).value == 320)
    #expect(!Self.merged([first, second, deletes[0].deletion(at: Self.time(130))]).exists)
  }

  @Test func aRestartedCoordinatorKeepsTheTotalThatItSentButDidNotStore() {
    var stored = MergeableCounter()
    Self.add(1, to: &stored, by: 1, at: 10)
    var lost = stored
    let sent = Self.add(20, to: &lost, by: 1, at: 20)
    Self.add(300, to: &stored, by: 1, at: 30, since: 25)
    #expect(Self.merged([stored, sent]).value == 321)
  }

  @Test func mergedTotalsBeyond64BitsReadExactly() {
    let counters = (UInt32(1)...2).map { node in
      var counter = MergeableCounter()
      return Self.add(.min, to: &counter, by: node, at: 10)
    }
    let values = APRecord(Self.merged(counters)).visibleValues(at: .zero)
    #expect(values.map(\.value) == ["-18446744073709551616"])
  }

  @Test func aMissingBaseIsALossUnlessADeleteExplainsIt() {
    var counter = MergeableCounter()
    Self.add(7, to: &counter, by: 1, at: 10)
    let stable = Self.time(200)
    let record = APRecord(counter).trimmed(through: stable)
    func isLost(by other: APRecord) -> Bool {
      !record.lost(by: other, stableTime: stable, otherStableTime: stable, purge: PurgePoints())
        .isEmpty
    }
    #expect(isLost(by: APRecord(.counter)))
    #expect(!isLost(by: APRecord(counter.deletion(at: Self.time(201)))))
    #expect(!isLost(by: APRecord(counter)))
  }

  @Test func aRecordHasItsGoldenBytesAndRefusesOthers() throws {
    var counter = MergeableCounter()
    Self.add(-2, to: &counter, by: 1, at: 1)
    Self.add(3, to: &counter, by: 2, at: 150)
    counter.fold(through: Self.time(140))
    let deleted = counter.deletion(at: Self.time(160))
    let member = APRecord(.set, live: [VersionedValue(APRecord(counter).live[0].version, "")])
    let samples = [
      ("counter", APRecord(counter)), ("counter-deleted", APRecord(deleted)),
      ("counter-empty", APRecord(.counter)), ("member", member),
    ]
    let problems = try GoldenBytes.problems(
      "mergeable-records", version: 1, samples.map { ($0.0, $0.1.encoded.hexadecimal) })
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
    let bytes = APRecord(counter).encoded.array
    for bad in [
      Array(bytes.dropLast()), bytes + bytes.suffix(64), [0x13] + [UInt8](repeating: 0, count: 32),
    ] {
      #expect(throws: WireError.self) { try APRecord(decoding: Bytes(bad)) }
    }
  }
}
