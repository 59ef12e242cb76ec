import JepsenHistory
import Testing

@testable import JepsenRun

/// Hand-made histories of one key. Each step ends before the next starts, unless it is `unknown`.
@Suite struct MergeCheckTests {
  private enum Step {
    case add(HistoryValue, HistoryOperation.Outcome = .ok)
    case remove(HistoryValue?, found: Bool)
    case unknownRemove(HistoryValue?)
    case read(HistoryValue?)
  }

  private func history(_ steps: [Step]) -> [HistoryOperation] {
    steps.enumerated().map { at, step in
      var operation = HistoryOperation(
        process: at, kind: .delete, key: "k", startNanoseconds: UInt64(2 * at),
        endNanoseconds: UInt64(2 * at + 1), outcome: .ok)
      switch step {
      case .add(let value, let outcome):
        operation.kind = .add
        operation.value = value
        operation.outcome = outcome
      case .remove(let value, let found):
        operation.value = value
        operation.result = found ? 1 : 0
      case .unknownRemove(let value):
        operation.value = value
        operation.outcome = .unknown
      case .read(let value):
        operation.kind = .read
        operation.value = value
      }
      if operation.outcome == .unknown { operation.endNanoseconds = nil }
      return operation
    }
  }

  /// The rules that the history violates. Its last step is the final read, unless `isFinal` is off.
  private func broken(
    _ model: MergeCheck.Model, _ steps: Step..., isQuorum: Bool = false, isFinal: Bool = true
  ) -> [MergeCheck.Rule] {
    let check = MergeCheck(
      history(steps), of: model, isQuorum: isQuorum,
      finalFrom: isFinal ? UInt64(2 * steps.count - 2) : .max)
    return MergeCheck.Rule.allCases.filter { check.verdict($0).status == .violated }
  }

  private let with: Step = .read(.list(["a"]))
  private let without: Step = .read(.list([]))

  @Test func anIncrementCountsAtMostOnce() {
    #expect(broken(.counter, .add(1), .add(-4), .add(16), .read(13)).isEmpty)
    // Twice, twice with a negative amount, subtracted twice, never sent, and not a number.
    for value: HistoryValue in [14, 9, 11, 77, "x"] {
      #expect(broken(.counter, .add(1), .add(-4), .add(16), .read(value)) == [.countsOnce])
    }
  }

  @Test func theResultOfAnIncrementIsCheckedToo() {
    var operations = history([.add(1), .add(4)])
    operations[1].result = 6
    let check = MergeCheck(operations, of: .counter, isQuorum: false, finalFrom: .max)
    #expect(check.verdict(.countsOnce).status == .violated)
  }

  @Test func onlyAnAdditionThatMayHaveTakenEffectAppears() {
    #expect(broken(.counter, .add(1, .refused("")), .read(1)) == [.countsOnce])
    #expect(broken(.set, .add("a", .refused("")), with) == [.countsOnce])
    #expect(broken(.set, with, .add("a"), with) == [.countsOnce])
    #expect(broken(.set, .add("a"), .read(.list(["a", "a"]))) == [.countsOnce])
    for last in [with, without] { #expect(broken(.set, .add("a", .unknown), last).isEmpty) }
  }

  @Test func anAdditionThatNoRemovalCanHaveSeenIsKept() {
    #expect(broken(.counter, .add(1), .add(4), .read(4)) == [.keepsAdditions])
    #expect(
      broken(.counter, .add(1), .remove(nil, found: true), .add(4), .read(nil)) == [.keepsAdditions]
    )
    #expect(
      broken(.set, .add("a"), .remove("a", found: true), .add("a"), without) == [.keepsAdditions])
    #expect(broken(.set, .add("a"), .remove("a", found: false), without) == [.keepsAdditions])
    #expect(broken(.set, .add("a"), .remove("b", found: true), without) == [.keepsAdditions])
    #expect(broken(.set, .unknownRemove("a"), .add("a"), without).isEmpty)
  }

  @Test(arguments: [false, true]) func onlyAQuorumReadMustBeFresh(isQuorum: Bool) {
    let found = broken(.counter, .add(1), .read(nil), isQuorum: isQuorum, isFinal: false)
    #expect(found == (isQuorum ? [.keepsAdditions] : []))
  }

  @Test(arguments: [false, true]) func aQuorumRemovalCoversEarlierAdditions(isQuorum: Bool) {
    let expected: [MergeCheck.Rule] = isQuorum ? [.keepsRemovals] : []
    #expect(
      broken(.counter, .add(1), .remove(nil, found: true), .read(1), isQuorum: isQuorum) == expected
    )
    #expect(
      broken(.set, .add("a"), .add("a"), .remove("a", found: true), with, isQuorum: isQuorum)
        == expected)
    #expect(
      broken(.set, .add("a", .unknown), .remove("a", found: false), with, isQuorum: isQuorum)
        .isEmpty)
  }

  @Test func aRemovalThatFindsTheOnlyAdditionCoversIt() {
    #expect(broken(.set, .add("a", .unknown), .remove("a", found: true), with) == [.keepsRemovals])
    #expect(broken(.set, .add("a"), .remove("a", found: true), with, isFinal: false).isEmpty)
  }

  @Test(arguments: [(60, .violated), (3600, .invalid)] as [(UInt64, Verdict.Status)])
  func onlyADeleteAfterAClockJumpCoversUnseenIncrements(seconds: UInt64, status: Verdict.Status) {
    var operations = history([.add(1), .remove(nil, found: false), .read(nil)])
    operations[0].index = 1
    operations[1].index = (seconds * 1000) << 16
    let check = MergeCheck(operations, of: .counter, isQuorum: false, finalFrom: 4)
    #expect(check.verdict(.keepsAdditions).status == status)
  }

  @Test func aRuleThatNeverAppliesIsInvalid() {
    let check = MergeCheck(history([.add("a"), with]), of: .set, isQuorum: true, finalFrom: 2)
    #expect(
      MergeCheck.Rule.allCases.map { check.verdict($0).status } == [.passed, .passed, .invalid])
  }

  @Test func lostIncrementsAreCountedLikeLostElements() {
    let sets = CounterDigits.asSets(history([.add(1), .add(-4), .add(16), .read(12)]))
    let counts = Guarantees(sets).additions(finalFrom: 6)
    #expect(counts.acknowledged == 3 && counts.lost.map(\.write.process) == [0])
  }
}
