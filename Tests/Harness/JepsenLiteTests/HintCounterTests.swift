import JepsenHistory
import Testing

@testable import JepsenCluster

@Suite struct HintCounterTests {
  private var counter = HintCounter()

  private var totals: [[Int]] {
    counter.totals.dropFirst().map { [Int($0.nanoseconds), $0.stored, $0.delivered] }
  }

  @Test mutating func eachHolderAndTargetIsCountedSeparately() {
    counter.note([1: [3: 5], 2: [3: 2]], unknown: [3], at: 1)
    counter.note([1: [3: 5], 2: [3: 2]], unknown: [3], at: 2)
    counter.note([1: [2: 5], 2: [3: 3], 3: [:]], unknown: [], at: 3)
    counter.note([1: [:], 2: [:], 3: [:]], unknown: [], at: 4)
    #expect(totals == [[1, 7, 0], [3, 13, 5], [4, 13, 13]])
  }

  @Test mutating func aHolderThatRestartsKeepsItsHints() {
    counter.note([1: [3: 5]], unknown: [], at: 1)
    counter.note([:], unknown: [1], at: 2)
    counter.note([1: [:]], unknown: [1], at: 3)
    counter.note([1: [3: 5]], unknown: [], at: 4)
    #expect(totals == [[1, 5, 0]])
  }
}
