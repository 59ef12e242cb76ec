package import KVBackupClient
internal import KVBase
package import KVClient
internal import KVClientCore
internal import KVCommand
package import KVCommandLine
internal import KVLoop
internal import KVWire

extension Client {
  /// Runs a backup or a restore in this process. Throws a `StorageError` if the backup cannot be
  /// written or read, and a `KVError` if the cluster is the cause.
  package func operate<Value>(_ body: (any OperatorHost) async throws -> Value) async throws
    -> Value
  {
    do {
      return try await body(ClientHost(client: self))
    } catch let error as OperatorError {
      throw error.clientError
    }
  }
}

private struct ClientHost: OperatorHost {
  let client: Client

  var now: Now { SystemClock.now() }

  func perform(_ operation: ClientOperation, _ options: CallOptions) async -> Outcome {
    await client.perform(operation, options)
  }

  func sleep(for time: TimeAmount) async throws {
    try await Task.sleep(for: .nanoseconds(time.nanoseconds))
  }

  func randomNumber() -> UInt64 { .random(in: .min ... .max) }
  func warn(_ message: String) { Console.err("warning: \(message)") }
  func makeProgress(_ name: String) -> (any ProgressDisplay)? { Progress(name) }
}

extension Progress: ProgressDisplay {}

extension OperatorError {
  package var clientError: KVError {
    switch self {
    case .call(let outcome): KVError(outcome)
    case .result(let result): KVError(result)
    case .restoreRefused(let refusal): KVError(.rejected, .conditionFailed, refusal.text)
    case .failed(let code, let message):
      KVError(.rejected, Failure(code, .none, notStarted: true, message))
    }
  }
}
