import JepsenHistory
import KVBase
import Testing

@testable import JepsenRun

@Suite struct MembershipTests {
  private func changes(_ words: String..., schedule: String? = nil) throws -> MemberChanges {
    MemberChanges(try RunArguments(words + ["--out", "x"]) { _ in schedule })
  }

  private func record(_ name: String, _ seconds: Range<UInt64>, tookEffect: Bool = true)
    -> FaultRecord
  {
    var record = FaultRecord(
      nemesis: name, summary: name, nodes: [], startNanoseconds: seconds.lowerBound * 1_000_000_000,
      endNanoseconds: seconds.upperBound * 1_000_000_000, proof: "", tookEffect: tookEffect)
    record.changesMembers = MemberChange.Kind(rawValue: name) != nil
    return record
  }

  @Test func membershipGrowsShrinksAndReplaces() throws {
    for seed in 1...20 {
      let planned = try changes("--nemesis", "kill-one,membership", "--seed", "\(seed)")
      #expect(planned.problem == nil && planned.sizes == "3 → 4 → 5 → 4 → 3")
      #expect(planned.all[2].node <= 3 && planned.all[4].kind == .replace)
    }
  }

  @Test func replicationNeedsEnoughNodesAndLosesNoOnlyCopy() throws {
    let planned = try changes("--nemesis", "replication,mix", "--nodes", "5")
    #expect(planned.problem == nil && planned.factors == [3, 5, 3])
    #expect(try changes("--nemesis", "replication").problem != nil)
    #expect(try changes("--nemesis", "replace,replication", "--nodes", "5").problem != nil)
    #expect(try changes("--schedule", "s", schedule: "at 1 s: replicate 3 for 1 s").factors == [3])
  }

  @Test func impossibleChangesAreRefused() throws {
    #expect(try changes("--nemesis", "shrink,shrink,shrink,shrink").problem != nil)
    #expect(try changes("--nemesis", "grow", "--nodes", "9").problem != nil)
    for order in ["join n5", "join n2", "remove n4", "replace n0"] {
      #expect(try changes("--schedule", "s", schedule: "at 1 s: \(order) for 1 s").problem != nil)
    }
  }

  @Test(arguments: [("a,a,b,c", true), ("a,a,b,b", false), ("a,b,c", false), ("", false)])
  func onlyAZoneThatTheClusterCanSpareIsReplaced(zones: String, isPossible: Bool) throws {
    let planned = try changes(
      "--schedule", "s", "--nodes", "4", "--zones=\(zones)",
      schedule: "at 1 s: replace-zone n1 for 1 s")
    #expect((planned.problem == nil) == isPossible)
  }

  @Test func victimsAreDrawnAmongThePresentNodes() {
    let present = [2, 4, 5]
    var random = SeededRandom(seed: 1)
    for nemesis in NemesisCatalog.nemeses where nemesis.nodes <= 3 {
      for _ in 0..<10 {
        let victims = nemesis.make(present, &random)?.choice?.nodes(among: present, leader: 4)
        #expect(Set(victims ?? []).isSubset(of: present), "\(nemesis.name)")
      }
    }
  }

  @Test func everyChangeMustBeCompleteAndAFaultMustHitOne() throws {
    let planned = try changes("--nemesis", "grow")
    func status(_ faults: FaultRecord...) -> Verdict.Status {
      MembershipVerdicts(planned, faults: faults).completion(needsOverlap: true).status
    }
    #expect(status(record("join", 2..<4), record("kill", 3..<6)) == .passed)
    #expect(status(record("join", 2..<4), record("kill", 5..<6)) == .invalid)
    #expect(status(record("join", 2..<4), record("kill", 3..<6, tookEffect: false)) == .invalid)
    #expect(status(record("join", 2..<4, tookEffect: false)) == .invalid)
    #expect(status() == .invalid)
  }

  @Test func serviceDuringMovesIsComparedWithEarlierService() throws {
    let verdicts = MembershipVerdicts(
      try changes("--nemesis", "grow"), faults: [record("join", 2..<4)])
    func read(at second: UInt64, milliseconds: UInt64?) -> HistoryOperation {
      let start = second * 1_000_000_000
      return HistoryOperation(
        process: 0, kind: .read, key: "k", value: nil, expected: nil, startNanoseconds: start,
        endNanoseconds: milliseconds.map { start + $0 * 1_000_000 },
        outcome: milliseconds == nil ? .unknown : .ok)
    }
    let before = [read(at: 0, milliseconds: 500), read(at: 1, milliseconds: 2)]
    #expect(verdicts.service(before + [read(at: 3, milliseconds: 6)])?.statusLabel == "passed")
    #expect(verdicts.service(before + [read(at: 3, milliseconds: 7)])?.statusLabel == "allowed")
    #expect(verdicts.service(before + [read(at: 3, milliseconds: nil)])?.statusLabel == "violated")
  }
}
