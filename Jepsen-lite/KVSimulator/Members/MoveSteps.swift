import KVBase
import KVLeaderless
import KVLog
internal import KVNodeContract
import KVNodeCore

/// Records the steps of a membership change, at which `MoveCrashSweep` later injects crashes.
///
/// A log write gives two steps: the time when the node starts the write, and the time when it
/// learns that the write is durable. Writes that contain only client data, hints or timestamp
/// ceilings are skipped.
struct MoveSteps {
  private(set) var times: [UInt64] = []
  private var isRecording = false
  private var inFlight: [(node: Int, number: UInt64)] = []

  /// Starts recording and discards any earlier steps.
  mutating func begin() {
    isRecording = true
    times = []
  }

  mutating func written(_ persists: [NodeOutputs.Persist], by node: Int, at time: UInt64) {
    guard isRecording else { return }
    for persist in persists where persist.records.contains(where: Self.isStep) {
      inFlight.append((node, persist.number))
      record(time)
    }
  }

  mutating func persisted(_ number: UInt64, by node: Int, at time: UInt64) {
    let before = inFlight.count
    inFlight.removeAll { $0.node == node && $0.number <= number }
    if inFlight.count < before { record(time) }
  }

  private mutating func record(_ time: UInt64) {
    if times.last != time { times.append(time) }
  }

  private static func isStep(_ record: LogRecord) -> Bool {
    switch record {
    case .reset, .generation, .removed, .hardState: true
    case .entries(let group, let entries):
      group == .meta || entries.contains { $0.kind != .command }
    case .data(_, _, let payload):
      (try? APEntries(decoding: payload))?.entries.contains {
        switch $0 {
        case .update, .hint, .ceiling: false
        default: true
        }
      } ?? false
    }
  }
}
