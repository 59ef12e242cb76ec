internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport
internal import KVBase
internal import KVLoop

/// Checks the operations that `Probe` recorded while measuring an outage. Each key's operations,
/// followed by a final read of the key, must be linearizable.
enum ProbeHistory {
  static func problems(
    _ operations: [Probe.Operation], reader: any SystemClient
  ) async -> (violations: [String], undecided: [String]) {
    var histories: [String: [HistoryOperation]] = [:]
    for (number, operation) in operations.sorted(by: { $0.start < $1.start }).enumerated() {
      histories[operation.key, default: []].append(history(operation, process: number))
    }
    var violations: [String] = []
    var undecided: [String] = []
    for name in histories.keys.sorted() {
      let start = SystemClock.instant()
      let result = await reader.perform(
        .read(key: name, .linearizable), timeout: HarnessLimits.finalRead)
      if let failure = result.failure {
        violations.append("final read of \(name) failed: \(failure)")
        continue
      }
      let final = Probe.Operation(
        target: 0, key: name, start: start, end: SystemClock.instant(), result: result)
      let history = histories[name, default: []] + [history(final, process: -1)]
      switch LinearizabilityChecker(maximumSteps: 1_000_000).checkKey(history, model: .register) {
      case .linearizable: break
      case .violated(let why): violations.append("key \(name) is not linearizable: \(why)")
      case .unknown(let steps):
        undecided.append("linearizability check of key \(name) is undecided after \(steps) steps")
      }
    }
    return (violations, undecided)
  }

  private static func history(_ operation: Probe.Operation, process: Int) -> HistoryOperation {
    var entry = HistoryOperation(
      process: process, kind: operation.written == nil ? .read : .write, key: operation.key,
      value: (operation.written ?? operation.result.value).map { .text($0) },
      startNanoseconds: operation.start.nanoseconds, endNanoseconds: operation.end.nanoseconds,
      outcome: .ok)
    if case .refused(let why) = operation.result.outcome {
      entry.outcome = .refused(why)
    } else if operation.result.outcome != .done {
      entry.outcome = .unknown
      entry.endNanoseconds = nil
    }
    return entry
  }
}
