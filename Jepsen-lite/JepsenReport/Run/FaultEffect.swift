internal import JepsenHistory
internal import KVBase

/// The impact of one fault on clients.
package struct FaultEffect: Hashable, Sendable {
  /// Among the operations that were in flight during the fault, the fraction that completed; `nil`
  /// if there were none. Completed operations that crossed its start or its end are left out.
  package var completedShare: Double?
  /// The share of the fault's time in which the clients were served. See `ServiceTimeline`.
  package var availability: Double?
  /// The longest period in which no operation completed. Only periods that overlap the fault count.
  package var longestGapNanoseconds: UInt64
  /// Time from the end of the fault until throughput returned to 75 % of its normal level; `nil` if
  /// no recovery was observed.
  package var recoveryNanoseconds: UInt64?
}

/// Counts completed operations over time, in intervals of 100 ms.
struct ThroughputTimeline {
  private static let width: UInt64 = 100_000_000
  /// Number of consecutive 100 ms intervals over which throughput is averaged to detect recovery.
  private static let window = 3

  private var answered: [Int]
  private var answerTimes: [UInt64] = []
  private let history: [HistoryOperation]

  /// - Parameter history: The result of `RunRecord.withEnds`.
  init(_ history: [HistoryOperation], until end: UInt64) {
    answered = Array(repeating: 0, count: Int(end / Self.width) + 1)
    self.history = history
    for operation in history where operation.isCompleted {
      guard let time = operation.endNanoseconds else { continue }
      answerTimes.append(time)
      answered[min(answered.count - 1, Int(time / Self.width))] += 1
    }
    answerTimes.sort()
  }

  func effect(of fault: FaultRecord, among faults: [FaultRecord]) -> FaultEffect {
    let periods = FaultPeriods([fault])
    let during = Array(
      history.lazy.map(periods.call).filter { $0.period != nil && !$0.isBorderline })
    let count = during.count { $0.isCompleted }
    return FaultEffect(
      completedShare: during.isEmpty ? nil : Double(count) / Double(during.count),
      longestGapNanoseconds: longestGap(fault),
      recoveryNanoseconds: recovery(fault, faults))
  }

  private func longestGap(_ fault: FaultRecord) -> UInt64 {
    var longest: UInt64 = 0
    var last: UInt64 = 0
    for time in answerTimes {
      if time > fault.startNanoseconds, last < fault.endNanoseconds {
        longest = max(longest, time - last)
      }
      last = time
    }
    if last < fault.endNanoseconds, let end = history.lazy.map(\.startNanoseconds).max(), end > last
    {
      longest = max(longest, end - last)
    }
    return longest
  }

  private func recovery(_ fault: FaultRecord, _ faults: [FaultRecord]) -> UInt64? {
    let usual = usualPerSlot(without: faults)
    let first = Int(fault.endNanoseconds / Self.width)
    guard usual > 0, first < answered.count else { return nil }
    for slot in first..<answered.count where slot + Self.window <= answered.count {
      let seen = answered[slot..<slot + Self.window].reduce(0, +)
      if Double(seen) >= 0.75 * usual * Double(Self.window) {
        let time = UInt64(slot) * Self.width
        return time > fault.endNanoseconds ? time - fault.endNanoseconds : 0
      }
    }
    return nil
  }

  /// Returns the normal throughput: the median number of completed operations per 100 ms interval,
  /// ignoring intervals that overlap a fault or the second after it.
  private func usualPerSlot(without faults: [FaultRecord]) -> Double {
    var calm: [Int] = []
    for slot in answered.indices.dropLast() {
      let start = UInt64(slot) * Self.width
      let isTouched = faults.contains {
        // Treat the second after a fault as part of the fault.
        start + Self.width > $0.startNanoseconds && start < $0.endNanoseconds + 1_000_000_000
      }
      if !isTouched { calm.append(answered[slot]) }
    }
    return Double(calm.sorted().quantile(0.5) ?? 0)
  }
}
