internal import KVBase
package import KVWire
internal import Synchronization

/// Counts the calls of a port, for its limits and its metrics. Any thread may use it.
package final class GRPCUsage: Sendable {
  package struct Ending: Hashable, Sendable {
    /// The path of a known method, or `unknown`.
    package let method: String
    package let code: StatusCode
  }

  /// The `GRPCCall` objects that exist, and the size of the single requests that they delivered.
  let calls = Atomic(0)
  let requestBytes = Atomic(0)
  let streams = Atomic(0)
  private let ended = Locked<[Ending: UInt64]>([:])

  package var openStreams: Int { streams.load(ordering: .relaxed) }
  package var endedCalls: [Ending: UInt64] { ended.withLock { $0 } }

  func record(_ code: StatusCode, method: String) {
    ended.withLock { $0[Ending(method: method, code: code), default: 0] += 1 }
  }
}
