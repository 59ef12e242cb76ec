internal import JepsenHistory

/// A broken guarantee, with the operations that demonstrate it.
struct Violation: Error {
  let key: String
  let operations: [HistoryOperation]
  let text: String

  init(_ key: String, _ operations: [HistoryOperation], _ text: String) {
    self.key = key
    self.operations = operations.sorted { $0.startNanoseconds < $1.startNanoseconds }
    self.text = text
  }
}

extension Verdict {
  /// Runs a check that throws its first violation. Otherwise the check returns a summary, and
  /// whether the history exercised the guarantee. If it did not, the verdict is invalid.
  init(
    _ name: String, method: String,
    checking check: () throws(Violation) -> (isExercised: Bool, summary: String)
  ) {
    do throws(Violation) {
      let (isExercised, summary) = try check()
      self.init(
        name, isExercised ? .passed : .invalid, method: method,
        text: (isExercised ? "" : "too little to check: ") + summary + ".")
    } catch {
      self.init(
        name, .violated, method: method, text: error.text,
        witness: Witness(
          key: error.key, operations: error.operations, explanation: [error.text + "."]))
    }
  }
}

extension HistoryOperation {
  /// Whether the operation took effect or may have.
  var mayHaveApplied: Bool { outcome == .ok || outcome == .unknown }

  /// Whether the operation had ended when `other` started.
  func precedes(_ other: HistoryOperation) -> Bool {
    outcome != .unknown && (endNanoseconds ?? .max) < other.startNanoseconds
  }
}

enum ClockDrift {
  /// Returns the least time, by the harness's clock, in which a node can count `milliseconds`. The
  /// nemeses make a node's clock run up to 4% fast, and nodes count whole milliseconds.
  static func shortestNanoseconds(of milliseconds: Int64) -> UInt64 {
    UInt64(min(max(milliseconds - 2, 0), 1 << 40)) * 950_000
  }
}
