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

  @Test func whatIsNotAcknowledgedOrNotReadIsNotLost() {
    var open = add("a", 0, 10)
    open.outcome = .unknown
    open.endNanoseconds = nil
    let late = add("b", 90, 120)
    let found = Guarantees([open, late, read([], 100)]).additions(finalFrom: 100)
    #expect(found.acknowledged == 0 && found.lost.isEmpty)
    #expect(Guarantees([add("a", 0, 10), read(["a"], 20)]).additions(finalFrom: 100).unread == 1)
  }

  @Test func aLostWriteIsNamedWithTheOneThatStayed() throws {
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

  /// It is as empty as one that is absent.
  @Test func aSetToWhichNobodyAddedIsNoLostWrite() {
    var other = add("a", 0, 10)
    other.key = "y"
    var found = read(["a"], 20)
    found.key = "y"
    let verdict = Guarantees([read([], 20), other, found]).noLostWrites(finalFrom: 15)
    #expect(verdict.status == .passed, "\(verdict)")
  }

  @Test func readsAreAsOldAsTheFirstElementThatTheyLack() {
    let found = Guarantees([
      add("a", 0, 10), add("b", 20, 30), add("lost", 20, 30), read(["a"], 50),
      read(["a", "b"], 60),
      read(["a", "b"], 100),
    ]).setStaleness(finalFrom: 100)
    #expect(found.versions == [0, 1] && found.times == [0, 20])
  }
}
