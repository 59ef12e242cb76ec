internal import KVBase
internal import KVWire

/// The destination of a reply: a client connection and the request's stream on it.
struct Caller: Sendable {
  var connection: ConnectionID
  var stream: UInt32
}

extension ConnectionID {
  /// The pseudo-connection for requests that the node issues internally. Their replies are appended
  /// to `NodeOutputs.ownReplies`.
  static let own = ConnectionID(.max)
}

extension NodeOutputs {
  mutating func reply(_ caller: Caller, _ reply: KVWire.Reply) {
    guard caller.connection != .own else { return ownReplies.append((caller.stream, reply)) }
    let start = replyBytes.count
    reply.encode(into: &replyBytes)
    replies.append(
      Reply(
        connection: caller.connection, stream: caller.stream, start: start,
        end: replyBytes.count))
  }

  mutating func fail(_ caller: Caller, _ failure: Failure) { reply(caller, .failed(failure)) }
}
