import Testing

@testable import JepsenHistory

@Suite struct LostAdditionTests {
  private func add(_ element: String, _ start: UInt64, _ end: UInt64) -> HistoryOperation {
    HistoryOperation(
      process: 0, kind: .add, key: "x", value: .text(element), startNanoseconds: start,
      endNanoseconds: end, outcome: .ok)
  }

  private func read(_ elements: [String], _ start: UInt64) -> HistoryOperation {
    HistoryOperation(
      process: 1, kind: .read, key: "x", value: .list(elements.map { .text($0) }),
      startNanoseconds: start, endNanoseconds: start + 1, outcome: .ok)
  }

  @Test func aLostAdditionIsCountedWithTheOneThatRacedWithIt() throws {
    let found = Guarantees([
      add("a", 0, 10), add("b", 20, 30), add("c", 25, 35), add("d", 60, 70),
      read(["a", "c", "d"], 100),
    ]).additions(finalFrom: 100)
    #expect(found.acknowledged == 4 && found.unread == 0)
    let lost = try #require(found.lost.first)
    #expect(found.lost.count == 1)
    #expect(lost.write.value == "b" && lost.survivor?.value == "c")
  }

  /// Returns the causes of the losses, with a fault from 100 to 200.
  private func causes(_ history: [HistoryOperation], kept: [String]) -> [Guarantees.LossCause] {
    let fault = FaultRecord(
      nemesis: "cut", summary: "", nodes: [], startNanoseconds: 100, endNanoseconds: 200, proof: "",
      tookEffect: true)
    return Guarantees(history + [read(kept, 1000)]).additions(finalFrom: 1000).lost
      .map { $0.cause(among: [fault]) }
  }

  @Test(arguments: [0, 120, 300] as [UInt64])
  func anOverlapWithASurvivorIsARaceWithOrWithoutAFault(start: UInt64) {
    let history = [add("a", start, start + 10), add("b", start + 10, start + 20)]
    #expect(causes(history, kept: ["a"]) == [.race] && causes(history, kept: ["b"]) == [.race])
  }

  @Test func anOverlapOfTwoLostAdditionsExplainsNeitherLoss() {
    let history = [add("a", 110, 120), add("b", 115, 125), add("c", 150, 160)]
    #expect(causes(history, kept: ["c"]) == [.fault, .fault])
  }

  @Test(arguments: [(10, 30, false), (80, 110, true), (190, 250, true), (210, 250, false)])
  func aFaultCountsFromTheAdditionUntilItIsOverwritten(lost: Int, next: Int, isFault: Bool) {
    let lost = UInt64(lost)
    let next = UInt64(next)
    let history = [add("a", lost, lost + 5), add("b", next, next + 5), add("c", 500, 505)]
    #expect(causes(history, kept: ["b", "c"]) == [isFault ? .fault : .lag])
  }

  @Test func aSurvivorWithAnUnknownOutcomeRacesUntilItIsRead() {
    var open = add("a", 0, 0)
    open.outcome = .unknown
    open.endNanoseconds = nil
    let history = [open, add("b", 10, 20), read(["a"], 50), add("c", 110, 120)]
    #expect(causes(history, kept: ["a"]) == [.race, .fault])
  }

  @Test func unacknowledgedAndUnreadAdditionsAreNotLost() {
    var open = add("a", 0, 10)
    open.outcome = .unknown
    open.endNanoseconds = nil
    let late = add("b", 90, 120)
    let found = Guarantees([open, late, read([], 100)]).additions(finalFrom: 100)
    #expect(found.acknowledged == 0 && found.lost.isEmpty)
    #expect(Guarantees([add("a", 0, 10), read(["a"], 20)]).additions(finalFrom: 100).unread == 1)
  }

  @Test func aLostWriteIsReportedWithTheSurvivingOne() throws {
    func operation(
      _ kind: HistoryOperation.Kind, _ value: String, _ start: UInt64
    ) -> HistoryOperation {
      HistoryOperation(
        process: 0, kind: kind, key: "r", value: .text(value), startNanoseconds: start,
        endNanoseconds: start + 5, outcome: .ok)
    }
    let history = [operation(.write, "old", 0), operation(.write, "new", 10)]
    let lost = Guarantees(history + [operation(.read, "old", 100)]).lostWrites(finalFrom: 100)
    #expect(lost.map(\.write.value) == ["new"] && lost.map(\.survivor?.value) == ["old"])
    #expect(
      Guarantees(history + [operation(.read, "new", 100)]).lostWrites(finalFrom: 100).isEmpty)
  }

  /// An empty set is equivalent to an absent one.
  @Test func aSetWithoutAdditionsHasNoLostWrite() {
    var other = add("a", 0, 10)
    other.key = "y"
    var found = read(["a"], 20)
    found.key = "y"
    let verdict = Guarantees([read([], 20), other, found]).noLostWrites(finalFrom: 15)
    #expect(verdict.status == .passed, "\(verdict)")
  }

  @Test func aReadIsAsStaleAsTheFirstElementThatItLacks() {
    let sets = Guarantees([
      add("a", 0, 10), add("b", 20, 30), add("lost", 20, 30), read(["a"], 50),
      read(["a", "b"], 60),
      read(["a", "b"], 100),
    ])
    let found = sets.setStaleness(finalFrom: 100)
    #expect(found.versions == [1, 2] && found.times == [20, 30])
    let survivors = sets.setStaleness(finalFrom: 100, survivorsOnly: true)
    #expect(survivors.versions == [0, 1] && survivors.times == [0, 20])
    #expect(sets.setStaleness(finalFrom: 100, ignoresRaces: true).versions == [0, 0])
  }

  @Test func anUnknownAdditionRacesOnlyUntilItIsRead() {
    var unknown = add("u", 0, 5)
    unknown.outcome = .unknown
    unknown.endNanoseconds = nil
    for seen in [["u"], []] {
      let sets = Guarantees([unknown, read(seen, 10), add("a", 40, 50), read(seen, 60)])
      #expect(sets.setStaleness(finalFrom: 100, ignoresRaces: true).versions == [0, 1])
    }
  }
}
