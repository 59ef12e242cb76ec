package import KVBase

/// The result of a `RedisCall`.
package struct RedisResult: Hashable, Sendable {
  package enum Status: UInt8, Sendable {
    /// `replies` has a reply for one or more of the first commands, or for all of a transaction.
    /// The other commands have not run.
    case done
    /// A watched key has changed, so the transaction has not run.
    case aborted
    /// The first command or the transaction has had no effect, and `replies` has the error.
    case refused
    /// Like `refused`, because of a limit on the size of the writes or of the reply.
    case tooLarge
    /// The result is in a `RedisRow.reply`. A client gets this status if that row has expired.
    case stored
  }

  package var status: Status
  /// Whether the client's session has the result. If not, another attempt can still have an effect.
  package var isRecorded = false
  /// The number with which to confirm the delivery of a popped element, or 0.
  package var hold: UInt64 = 0
  /// Each reply is a u32 length and its RESP encoding.
  package var replies: Bytes

  package init(_ status: Status, replies: Bytes = Bytes()) {
    self.status = status
    self.replies = replies
  }

  /// The RESP encoding of each reply.
  package var replyList: [Bytes] {
    var reader = ByteReader(replies)
    var list = [Bytes]()
    while !reader.isAtEnd, let reply = try? reader.readSized(limit: .max, what: "reply") {
      list.append(reply)
    }
    return list
  }

  /// Encoding: u8 status, u8 is recorded, u64 hold, replies (u32 length, bytes).
  package func encode(into writer: inout ByteWriter) {
    writer.append(status.rawValue)
    writer.append(isRecorded)
    writer.append(hold)
    writer.append(sized: replies)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    status = try reader.readCase(what: "status of a Redis call")
    isRecorded = try reader.readBool()
    hold = try reader.read()
    replies = try reader.readSized(limit: Limits.frameBytes, what: "Redis replies")
  }
}
