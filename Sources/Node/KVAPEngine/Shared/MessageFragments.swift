internal import KVBase
internal import KVLeaderless
internal import KVNodeContract

/// Splits the messages that hold an oversized record into fragments, and reassembles those of other
/// nodes.
///
/// A node sends all fragments of a message consecutively on one connection, so one buffer per node
/// suffices. A lost fragment loses the message, which its sender or requester then repeats.
struct MessageFragments: Sendable {
  /// An incomplete message is discarded if no fragment has arrived for this long.
  private static let timeout = TimeAmount.seconds(10)

  /// Fragmented messages to one node are limited to this rate, with bursts of `burst`. A few
  /// concurrent reads of an oversized record could otherwise overflow the connection's output.
  var bytesPerMillisecond = 32 << 10
  private static let burst = TimeAmount.milliseconds(500)

  /// See `ReplicaLimits.fragmentBytes`.
  var size = LeaderlessLimits.recordBytes
  private var incomplete: [(node: NodeID, buffer: FragmentBuffer, since: Instant)] = []
  /// For each node, the time at which the rate limit has paid for all messages sent to it.
  private var paidAt: [NodeID: Instant] = [:]

  /// Returns no fragments if the message exceeds the rate limit. It then counts as lost.
  mutating func split(_ message: APMessage, now: Instant) -> [APMessage] {
    let start = max(now, paidAt[message.to.node] ?? now)
    guard start - now <= Self.burst else { return [] }
    var writer = ByteWriter()
    message.encode(into: &writer)
    paidAt[message.to.node] = start + .milliseconds(UInt64(writer.count / bytesPerMillisecond))
    return Fragment.split(writer.take(), size: size).map { fragment in
      var part = message
      part.body = .fragment(fragment)
      return part
    }
  }

  /// Returns the message that the fragment in `message` completes, if any.
  mutating func reassemble(_ fragment: Fragment, in message: APMessage, now: Instant) -> APMessage?
  {
    let node = message.from.node
    let at = incomplete.firstIndex { $0.node == node } ?? incomplete.count
    if at == incomplete.count { incomplete.append((node, FragmentBuffer(), now)) }
    incomplete[at].since = now
    guard let whole = incomplete[at].buffer.add(fragment) else { return nil }
    incomplete.remove(at: at)
    var reader = ByteReader(whole)
    return try? APMessage(from: &reader, between: message.envelope)
  }

  mutating func tick(now: Instant) { incomplete.removeAll { now - $0.since > Self.timeout } }
}
