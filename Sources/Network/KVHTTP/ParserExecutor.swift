internal import Dispatch

/// Parses or encodes large bodies, one at a time, on a queue of its own.
///
/// A probe needs both the port's event loop and the global executor, so neither may be kept busy.
package final class ParserExecutor: TaskExecutor {
  private static let shared = ParserExecutor()

  private let queue = DispatchQueue(label: "kv-http-parser")

  /// Runs `parse` on the queue, or on the caller's executor if the body is small.
  package static func run<Value: Sendable>(
    bodyBytes: Int, _ parse: @escaping @concurrent @Sendable () async throws -> Value
  ) async throws -> Value {
    guard bodyBytes > HTTPLimits.inlineParseBytes else { return try await parse() }
    // With `withTaskExecutorPreference`, `parse` can stay on the event loop until it suspends.
    let task = Task.detached(executorPreference: shared) { try await parse() }
    return try await withTaskCancellationHandler {
      try await task.value
    } onCancel: {
      task.cancel()
    }
  }

  package func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    queue.async { unsafe job.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }
}
