package import JepsenHistory

/// The periods in which at least one fault was active. Decides which calls belong to them, so that
/// all tables and charts treat the start and the end of a fault alike.
struct FaultPeriods {
  /// A completed call that took longer than this is slow.
  static let slowNanoseconds: UInt64 = 100_000_000

  /// A call, and its relation to the faults.
  struct Call {
    /// The time at which the call counts: its start, or the start of the fault that interrupted
    /// it.
    var time: UInt64
    var end: UInt64
    var latency: UInt64
    var isCompleted: Bool
    /// Whether the call completed, but crossed the start or the end of a fault. It may have been
    /// served outside the fault, so it is no evidence of availability.
    var isBorderline = false
    /// The first period that the call overlaps.
    var period: Range<UInt64>?

    var isSlow: Bool { isCompleted && latency > FaultPeriods.slowNanoseconds }
  }

  /// Disjoint intervals in ascending order, in nanoseconds since the load started.
  private(set) var intervals: [Range<UInt64>] = []

  init(_ faults: [FaultRecord]) {
    for fault in faults.sorted(by: { $0.startNanoseconds < $1.startNanoseconds })
    where fault.endNanoseconds > fault.startNanoseconds {
      if let last = intervals.last, fault.startNanoseconds <= last.upperBound {
        intervals[intervals.count - 1] =
          last.lowerBound..<max(last.upperBound, fault.endNanoseconds)
      } else {
        intervals.append(fault.startNanoseconds..<fault.endNanoseconds)
      }
    }
  }

  /// - Parameter operation: An operation from `RunRecord.withEnds`.
  func call(_ operation: HistoryOperation) -> Call {
    let start = operation.startNanoseconds
    let end = max(start, operation.endNanoseconds ?? start)
    var call = Call(time: start, end: end, latency: end - start, isCompleted: operation.isCompleted)
    guard let period = intervals.first(where: { start < $0.upperBound }), end >= period.lowerBound
    else { return call }
    call.period = period
    call.time = max(start, period.lowerBound)
    call.isBorderline = call.isCompleted && !(period.contains(start) && period.contains(end))
    return call
  }
}

extension HistoryOperation {
  /// Whether the system executed the operation and the client received the result.
  var isCompleted: Bool { outcome == .ok || outcome == .mismatch }
}

extension RunRecord {
  /// The share of the load's time in which no fault was active.
  package var faultFreeShare: Double {
    let load = 0..<max(1, loadEndNanoseconds)
    let faulty = FaultPeriods(faults).intervals.reduce(0) { $0 + $1.clamped(to: load).count }
    return 1 - Double(faulty) / Double(load.count)
  }

  /// Returns the client that issued `operation`. A client continues under a new process number
  /// after each operation with an unknown outcome.
  func client(of operation: HistoryOperation) -> Int { operation.process % (clients + 1) }

  /// Returns `history` with an end time for every operation. An operation without a response is
  /// taken to last until its client starts the next operation, or else until the load ends.
  func withEnds(_ history: [HistoryOperation]) -> [HistoryOperation] {
    var history = history
    var next: [Int: UInt64] = [:]
    for at in history.indices.reversed() {
      let client = client(of: history[at])
      if history[at].endNanoseconds == nil {
        history[at].endNanoseconds = next[client] ?? loadEndNanoseconds
      }
      next[client] = history[at].startNanoseconds
    }
    return history
  }
}
