internal import KVBase
internal import KVWire

/// The calls of one step of a flood. A response counts in the step in which it arrives.
package struct FloodCounts: Hashable, Sendable {
  package var nanoseconds: UInt64 = 0
  /// The calls that were started, including the dropped ones.
  package var offered: Int = 0
  /// The calls that were not sent, because their connection was full or closed.
  package var dropped: Int = 0
  /// The calls that succeeded within their deadline.
  package var completed: Int = 0
  /// The sum of the completed calls' latencies.
  package var latencyNanoseconds: UInt64 = 0
  /// The calls that a node rejected as overloaded and not started.
  package var refused: Int = 0
  /// The calls that got another error, or succeeded too late.
  package var failed: Int = 0

  package func perSecond(_ calls: Int) -> Int {
    Int(Double(calls) * 1e9 / Double(max(1, nanoseconds)))
  }

  /// Counts an encoded `Reply`, and returns the leader that it names. Only the fixed fields at its
  /// start are read, because decoding would allocate a message for each refusal.
  mutating func count(_ reply: Bytes, after latency: UInt64) -> NodeID? {
    let isError: Bool = reply.count >= 7 && reply[0] != StatusCode.ok.rawValue
    if isError, reply[1] & 1 == 1, reply[2] == Reason.overloaded.rawValue {
      refused += 1
    } else if isError || reply.count < 7 || latency > Flood.deadline.nanoseconds {
      failed += 1
    } else {
      completed += 1
      latencyNanoseconds += latency
    }
    let leader: UInt32 = isError ? reply.load(UInt32.self, at: 3) : 0
    return leader == 0 ? nil : NodeID(leader)
  }
}
