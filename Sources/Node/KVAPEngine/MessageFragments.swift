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

  /// See `ReplicaLimits.fragmentBytes`.
  var size = LeaderlessLimits.recordBytes
  private var incomplete: [(node: NodeID, buffer: FragmentBuffer, since: Instant)] = []

  func split(_ message: APMessage) -> [APMessage] {
    var writer = ByteWriter()
    message.encode(into: &writer)
    return Fragment.split(writer.take(), size: size).map { fragment in
      var part = message
      part.body = .fragment(fragment)
      return part
    }
  }

  /// Returns `message` itself unless it is a fragment. For a fragment, returns the message that it
  /// completes, if any.
  mutating func reassemble(_ message: APMessage, now: Instant) -> APMessage? {
    guard case .fragment(let fragment) = message.body else { return message }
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
