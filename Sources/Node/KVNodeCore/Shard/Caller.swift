internal import KVBase
internal import KVWire

/// Whom to answer: a request of a client's connection.
struct Caller: Sendable {
  var connection: ConnectionID
  var stream: UInt32
}

extension ConnectionID {
  /// Of no client: the node asks itself, and hears the answer from `NodeOutputs.ownReplies`.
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
