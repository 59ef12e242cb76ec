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

  private let admitted = Locked((calls: 0, bytes: 0))
  private let streams = Atomic(0)
  private let ended = Locked<[Ending: UInt64]>([:])

  package init() {}

  package var openStreams: Int { streams.load(ordering: .relaxed) }
  package var endedCalls: [Ending: UInt64] { ended.withLock { $0 } }

  /// Unless this throws, the caller must call `release`. A call without a message is not admitted
  /// yet, so stalled calls cannot lock out others. The request budget limits those.
  func admit(requestBytes bytes: Int, isStream: Bool) throws(GRPCStatus) {
    let total = admitted.withLock {
      $0 = ($0.calls + 1, $0.bytes + bytes)
      return $0
    }
    guard total.calls > GRPCLimits.calls || total.bytes > GRPCLimits.requestBytes else { return }
    release(requestBytes: bytes)
    // etcd's Go client resumes its watches after UNAVAILABLE, but not after RESOURCE_EXHAUSTED.
    throw GRPCStatus(
      isStream ? .unavailable : .resourceExhausted,
      "overloaded: \(total.calls) calls with \(total.bytes) bytes are in progress; retry later")
  }

  func release(requestBytes bytes: Int) {
    admitted.withLock { $0 = ($0.calls - 1, $0.bytes - bytes) }
  }

  package func streamOpened() { streams.add(1, ordering: .relaxed) }
  package func streamClosed() { streams.subtract(1, ordering: .relaxed) }

  package func record(_ code: StatusCode, method: String) {
    ended.withLock { $0[Ending(method: method, code: code), default: 0] += 1 }
  }
}
