package import KVBase

/// The effects of the Redis calls that a leader has executed together. Replicas store them without
/// running any command. See Sources/FrontEnds/KVRedisCommands/README.md.
package struct RedisEntry: Hashable, Sendable {
  package struct Message: Hashable, Sendable {
    package let channel: Bytes
    package let payload: Bytes

    package init(channel: Bytes, payload: Bytes) {
      self.channel = channel
      self.payload = payload
    }
  }

  /// The result of a call, for the client's session.
  package struct Reply: Hashable, Sendable {
    package let stamp: SessionStamp
    package let fingerprint: UInt64
    package let result: RedisResult

    package init(stamp: SessionStamp, fingerprint: UInt64, result: RedisResult) {
      self.stamp = stamp
      self.fingerprint = fingerprint
      self.result = result
    }

    /// An upper bound of the encoded size, apart from the commands' replies.
    package static var overhead: Int { 64 }
  }

  package let keyspace: KeyspaceID
  /// Whether a command that needs disk space has had an effect.
  package var addsData = false
  /// Whether the entry deletes all keys. It then has no writes.
  package var flushes = false
  /// See `DatabaseSummary.nextCollection`.
  package var nextCollection = RedisRow.firstCollection
  package var writes = RedisWrites()
  /// The collections whose last page the entry deletes, so that nothing is left to reclaim.
  package var emptied: [UInt64] = []
  package var messages: [Message] = []
  package var replies: [Reply] = []
  /// The number of `StagedPart`s that this entry commits. They have all effects but the replies.
  package var stagedParts: UInt32 = 0

  package init(keyspace: KeyspaceID) { self.keyspace = keyspace }

  /// Encoding: u32 keyspace, u8 adds data, u8 flushes, u64 next collection, the writes, and three
  /// lists with a u32 count: of u64 collections, of messages (u16 length and channel, u32 length
  /// and payload), and of replies (`SessionStamp`, u64 fingerprint, `RedisResult`). The u32 number
  /// of staged parts comes first, unless it is 0.
  func encode(into writer: inout ByteWriter) {
    if stagedParts > 0 { writer.append(stagedParts) }
    writer.append(keyspace.rawValue)
    writer.append(addsData)
    writer.append(flushes)
    writer.append(nextCollection)
    writes.encode(into: &writer)
    writer.append(list: emptied) { $1.append($0) }
    writer.append(list: messages) { message, writer in
      writer.append(short: message.channel)
      writer.append(sized: message.payload)
    }
    writer.append(list: replies) { reply, writer in
      reply.stamp.encode(into: &writer)
      writer.append(reply.fingerprint)
      reply.result.encode(into: &writer)
    }
  }

  init(from reader: inout ByteReader, isStaged: Bool) throws(WireError) {
    if isStaged {
      stagedParts = try reader.read()
      guard stagedParts > 0 else { throw .invalid("number of staged parts") }
    }
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    addsData = try reader.readBool()
    flushes = try reader.readBool()
    nextCollection = try reader.read()
    writes = try RedisWrites(from: &reader)
    emptied = try reader.readList { (reader) throws(WireError) in try reader.read() }
    messages = try reader.readList { (reader) throws(WireError) in
      Message(channel: try reader.readKey(), payload: try reader.readStoredValue())
    }
    replies = try reader.readList { (reader) throws(WireError) in
      Reply(
        stamp: try SessionStamp(from: &reader), fingerprint: try reader.read(),
        result: try RedisResult(from: &reader))
    }
  }
}
