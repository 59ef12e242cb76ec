internal import Glibc
internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport
internal import KVBase

/// Records the clients' operations in memory and streams them to a file, so that an aborted run
/// still leaves its history.
final class Recorder: Sendable {
  /// The load stops after this many operations, because the history must fit in memory to be
  /// checked.
  static let maximumOperations = 3_000_000
  private static let flushBytes = 1 << 18

  private struct State: Sendable {
    var operations: [HistoryOperation] = []
    var counts = RecordedCounts()
    var text = ""
    var fileProblem: String?
    var unsupportedCall: String?
  }

  let clock: RunClock
  private let descriptor: Int32
  private let state = Locked(State())

  /// - Parameter file: The file to create or overwrite. If `nil`, nothing is written to disk.
  init(clock: RunClock, file: String?) throws(SystemProblem) {
    self.clock = clock
    guard let file else {
      descriptor = -1
      return
    }
    descriptor = unsafe open(file, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
    guard descriptor >= 0 else { throw SystemProblem("can't write \(file)") }
  }

  deinit { if descriptor >= 0 { close(descriptor) } }

  func record(_ operation: HistoryOperation) {
    let line = descriptor >= 0 ? operation.jsonLine : ""
    state.withLock { state in
      state.operations.append(operation)
      state.counts.add(operation)
      guard descriptor >= 0 else { return }
      state.text += line
      state.text += "\n"
      if state.text.utf8.count >= Self.flushBytes { flush(&state) }
    }
  }

  /// Records that the system does not support a call, which means that it cannot run this workload.
  func noteUnsupported(_ call: Call) {
    state.withLock { $0.unsupportedCall = "\(call)" }
  }

  var unsupported: String? { state.withLock { $0.unsupportedCall } }
  var counts: RecordedCounts { state.withLock { $0.counts } }
  var isFull: Bool { state.withLock { $0.operations.count >= Self.maximumOperations } }
  var fileProblem: String? { state.withLock { $0.fileProblem } }

  func flush() { state.withLock { flush(&$0) } }

  /// Returns the operations that were recorded after the first `count`.
  func operations(from count: Int) -> [HistoryOperation] {
    state.withLock { $0.operations[count...].map(\.self) }
  }

  /// Returns all recorded operations, sorted by start time.
  func history() -> [HistoryOperation] {
    state.withLock { $0.operations }.sorted {
      ($0.startNanoseconds, $0.process) < ($1.startNanoseconds, $1.process)
    }
  }

  private func flush(_ state: inout State) {
    let isWhole = Scratch.write(state.text, to: descriptor)
    state.text = ""
    if !isWhole, descriptor >= 0 { state.fileProblem = "can't write the complete history file" }
  }
}

/// The number of operations with each outcome.
struct RecordedCounts: Hashable, Sendable {
  var ok = 0
  var mismatched = 0
  var refused = 0
  var unknown = 0

  init() {}

  var all: Int { ok + mismatched + refused + unknown }
  /// Operations that the system executed, whether they succeeded or their condition failed.
  var completed: Int { ok + mismatched }

  mutating func add(_ operation: HistoryOperation) {
    switch operation.outcome {
    case .ok: ok += 1
    case .mismatch: mismatched += 1
    case .refused: refused += 1
    case .unknown: unknown += 1
    }
  }
}
