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
    /// The first command or the transaction would have popped an element outside of the call's
    /// `popWindow`, and has had no effect. The only reply is the call's u64 time of arrival.
    case late
    /// The only reply is a `ResultPart`. The client repeats the call to get the next one.
    case part
  }

  package var status: Status
  /// Whether the client's session has the result. If not, another attempt can still have an effect.
  package var isRecorded = false
  /// Only set in the recorded result of a pop: the group's elapsed time at which it ran. Such a
  /// *kept reply* does not expire, and protects its session from eviction.
  package var keptSince: UInt64?
  /// The number with which to confirm the delivery of a popped element, or 0.
  package var delivery: UInt64 = 0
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

  /// Encoding: u8 status, u8 0 (unrecorded), 1 (recorded) or 2 (kept, followed by the u64 time),
  /// u64 delivery, replies (u32 length, bytes).
  package func encode(into writer: inout ByteWriter) {
    writer.append(status.rawValue)
    if let keptSince {
      writer.append(UInt8(2))
      writer.append(keptSince)
    } else {
      writer.append(isRecorded)
    }
    writer.append(delivery)
    writer.append(sized: replies)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    status = try reader.readCase(what: "status of a Redis call")
    let recording = try reader.read(UInt8.self)
    guard recording <= 2 else { throw .invalid("result of a Redis call") }
    isRecorded = recording > 0
    if recording == 2 { keptSince = try reader.read(UInt64.self) }
    delivery = try reader.read()
    replies = try reader.readSized(limit: RedisCallLimits.largeReplyBytes, what: "Redis replies")
  }
}
