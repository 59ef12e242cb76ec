internal import JepsenCluster
internal import JepsenHistory
internal import KVBase
internal import KVClient

/// One client of a workload. It issues calls and records their results in the history.
///
/// Only one task may use a caller at a time.
final class Caller {
  private static let tries = 5

  private let client: any SystemClient
  private let recorder: Recorder
  let timeout: Duration
  /// The number of callers, including the harness's own. After an operation with an unknown
  /// outcome, a client adds this to its Jepsen process number, which keeps the numbers unique.
  private let clients: Int
  private(set) var process: Int
  private var values = 0
  var random: SeededRandom
  /// Set for the harness's own caller, whose final steps may wait for the cluster.
  var stalls: StallMonitor?

  init(
    _ client: any SystemClient, number: Int, of clients: Int, recorder: Recorder,
    timeout: Duration, random: SeededRandom
  ) {
    self.client = client
    self.clients = clients
    self.recorder = recorder
    self.timeout = timeout
    self.random = random
    process = number
  }

  /// The time by the run's clock, in nanoseconds.
  var now: UInt64 { recorder.clock.now }
  var library: LibraryClient? { client.library }
  /// The run's keyspace and timeout, for calls of the client library.
  var options: Options { Options(keyspace: library?.keyspace ?? "", timeout: timeout) }

  /// Returns a value that is unique across all clients.
  func uniqueText() -> String {
    values += 1
    return "\(process).\(values)"
  }

  /// Reconstructs the value that `uniqueText()` returned `count` calls before its last call. If the
  /// client's process number has changed since, the result is a value that was never generated.
  func textBefore(_ count: UInt64) -> String { "\(process).\(max(0, values - Int(count)))" }

  // MARK: Operations

  /// Creates an operation that starts now.
  func begin(
    _ kind: HistoryOperation.Kind, _ key: String, value: HistoryValue? = nil,
    expected: HistoryValue? = nil
  ) -> HistoryOperation {
    HistoryOperation(
      process: process, kind: kind, key: key, value: value, expected: expected,
      startNanoseconds: recorder.clock.now, endNanoseconds: nil, outcome: .unknown)
  }

  func perform(_ call: Call) async -> CallResult { await perform(call, timeout: timeout) }

  func perform(_ call: Call, timeout: Duration) async -> CallResult {
    let answer = await client.perform(call, timeout: timeout)
    if answer.outcome == .unsupported { recorder.noteUnsupported(call) }
    return answer
  }

  /// Calls kvstore's client library, and converts an error to a result.
  func call(_ body: (Client, Options) async throws -> CallResult) async -> CallResult {
    guard let library else { return CallResult(.unsupported) }
    do {
      return try await body(library.client, options)
    } catch {
      return CallResult(error)
    }
  }

  /// Completes an operation with the result of its last call, and records it. After an unknown
  /// outcome, the client continues under a new process number, as in Jepsen, because the old
  /// operation may still be in flight.
  func end(_ started: HistoryOperation, _ answer: CallResult) {
    var operation = started
    operation.node = answer.node
    operation.served = answer.served
    if answer.version > 0 { operation.index = answer.version }
    switch answer.outcome {
    case .done: operation.outcome = .ok
    case .mismatch:
      // A failed compare-and-set or a lock held by another client is a valid result, not a refusal.
      operation.outcome =
        started.kind == .cas || started.kind == .acquire
        ? .mismatch : .refused("the condition did not hold")
    case .refused(let why): operation.outcome = .refused(why)
    case .unsupported: operation.outcome = .refused("the system does not support this call")
    case .unknown: operation.outcome = .unknown
    }
    if operation.outcome == .unknown {
      process += clients
    } else {
      operation.endNanoseconds = recorder.clock.now
    }
    recorder.record(operation)
  }

  // MARK: Helpers shared by workloads

  /// Writes a unique value and records the write.
  @discardableResult
  func writeUnique(_ key: String) async -> CallResult {
    let value = uniqueText()
    let operation = begin(.write, key, value: .text(value))
    let answer = await perform(.write(key: key, value: value))
    end(operation, answer)
    return answer
  }

  /// Reads a key and records its value as text.
  @discardableResult
  func read(_ key: String, _ level: Call.Level = .linearizable) async -> CallResult {
    await read(key, level) { $0.map { .text($0) } }
  }

  /// - Parameter decode: Converts the record's text to its value in the history.
  @discardableResult
  func read(
    _ key: String, _ level: Call.Level = .linearizable, _ decode: (String?) -> HistoryValue?
  ) async -> CallResult {
    await readAll(key, level) { decode($0.last) }
  }

  /// - Parameter decode: Converts the record's text and its siblings to a value in the history.
  @discardableResult
  func readAll(
    _ key: String, _ level: Call.Level = .linearizable, _ decode: ([String]) -> HistoryValue?
  ) async -> CallResult {
    var operation = begin(.read, key)
    let answer = await perform(.read(key: key, level))
    if answer.outcome == .done { operation.value = decode(answer.values) }
    end(operation, answer)
    return answer
  }

  /// Retries a read a few times until it succeeds, so that a transient failure does not fail the
  /// final reads. Every attempt is recorded.
  func retryRead(_ read: () async -> CallResult) async {
    for _ in 0..<Self.tries {
      if await read().outcome == .done { return }
    }
  }

  /// Performs a read-modify-write, retrying if another client changed the record in between.
  /// `change` receives the value and its siblings, and returns `nil` to abort. Returns the result
  /// of the last write. An abort, a failed read or a timeout between attempts counts as refused.
  func readAndReplace(_ key: String, _ change: ([String]) -> String?) async -> CallResult {
    let deadline = ContinuousClock.now + timeout
    while true {
      let left = deadline - ContinuousClock.now
      guard left > .zero else { return CallResult(.refused("timed out retrying write conflicts")) }
      let found = await perform(.read(key: key, .linearizable), timeout: left)
      switch found.outcome {
      case .done: break
      case .unknown(let why), .refused(let why): return CallResult(.refused("read failed: \(why)"))
      case .mismatch, .unsupported: return found
      }
      guard let new = change(found.values) else {
        return CallResult(.refused("the client aborted the update after reading the current value"))
      }
      let remaining = max(deadline - ContinuousClock.now, .milliseconds(1))
      let answer = await perform(
        .replace(key: key, found.seen, new: new), timeout: remaining)
      if answer.outcome != .mismatch { return answer }
    }
  }
}
