package import KVBase
package import KVClientCore
package import KVCommand
package import KVWire

/// The process in which a backup or a restore runs. It is their only access to the cluster, the
/// clock, random numbers and the terminal, so `kvctl` and the simulator run the same code.
///
/// That code is `async`, and the compiler turns it into a state machine. It must suspend only in
/// this protocol's methods and in task groups, whose child tasks inherit the caller's executor. The
/// simulator can then run it on its own thread, in an order that depends only on the seed.
package protocol OperatorHost: Sendable {
  var now: Now { get }
  /// Sends nothing if the task is cancelled.
  func perform(_ operation: ClientOperation, _ options: CallOptions) async -> Outcome
  /// Throws if the task is cancelled.
  func sleep(for time: TimeAmount) async throws
  func randomNumber() -> UInt64
  func warn(_ message: String)
  /// Returns `nil` if the host shows no progress.
  func makeProgress(_ name: String) -> (any ProgressDisplay)?
}

package protocol ProgressDisplay: Sendable {
  /// `share` is the completed fraction, from 0 to 1.
  mutating func update(count: Int, share: Double?)
  mutating func clear()
}

/// The reason why the cluster has ended a backup or a restore. The tools report it as a `KVError`.
package enum OperatorError: Error {
  /// A call has ended with an unexpected outcome.
  case call(Outcome)
  /// The meta group would give this result.
  case result(CommandResult)
  case restoreRefused(RestoreRefusal)
  case failed(StatusCode, String)
}

extension OperatorHost {
  /// Performs the operations concurrently, and returns their outcomes in the same order.
  func perform(all operations: [ClientOperation], _ options: CallOptions) async -> [Outcome] {
    await withTaskGroup(of: (Int, Outcome).self) { tasks in
      for (at, operation) in operations.enumerated() {
        tasks.addTask { (at, await perform(operation, options)) }
      }
      var outcomes: [(Int, Outcome)] = []
      for await outcome in tasks { outcomes.append(outcome) }
      return outcomes.sorted { $0.0 < $1.0 }.map(\.1)
    }
  }

  /// Fetches the cluster map from any node.
  func map(_ options: CallOptions) async throws -> ClusterMap {
    let outcome = await perform(.map, options)
    guard case .map(let view) = outcome else { throw OperatorError.call(outcome) }
    return view.map
  }
}

extension Outcome {
  /// Describes an outcome that the caller did not expect.
  var problem: String {
    switch self {
    case .rejected(let failure), .unknown(let failure): failure.message
    default: "the response type does not match the request"
    }
  }
}
