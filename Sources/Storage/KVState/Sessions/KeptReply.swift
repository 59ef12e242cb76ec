internal import KVBase
internal import KVCommand

/// A reply that may be the only copy of a popped element. Its session keeps it until the client
/// acknowledges it. See Sources/FrontEnds/KVRedisCommands/README.md.
struct KeptReply {
  /// The `RedisRow`s of a reply that is too large for its session.
  struct Rows: Sendable {
    let keyspace: KeyspaceID
    /// The size of the encoded result.
    let bytes: Int

    /// The `RedisResult.replies` that the session has instead: u32 keyspace, u32 size.
    var encoded: Bytes {
      var writer = ByteWriter(capacity: 8)
      writer.append(keyspace.rawValue)
      writer.append(UInt32(bytes))
      return writer.take()
    }
  }

  /// See `RedisResult.keptSince`.
  let since: UInt64
  let rows: Rows?
  /// At least 1.
  let bytes: Int

  init?(_ result: CommandResult) {
    guard case .redis(let own) = result, let since = own.keptSince else { return nil }
    self.since = since
    if own.status == .stored, own.replies.count == 8 {
      rows = Rows(
        keyspace: KeyspaceID(own.replies.load(UInt32.self, at: 0)),
        bytes: Int(own.replies.load(UInt32.self, at: 4)))
    } else {
      rows = nil
    }
    bytes = max(1, rows?.bytes ?? own.replies.count)
  }
}

/// The share of a `SessionTable` that the sessions with kept replies take.
///
/// Pops are refused once these sessions have half of the table's sessions or results, so there are
/// always other sessions to evict.
struct KeptReplyLoad {
  /// A call that acknowledges this many bytes gets an entry even if it finds nothing to pop.
  private static var acknowledgedBytes: Int { 1 << 20 }

  /// The amounts that remain until the limits.
  private var sessions: Int
  private var results: Int
  private var bytes = RedisCallLimits.keptBytesPerGroup
  /// The position of the least recently used session, if its client is presumed dead.
  var abandoned: Int?

  init(sessionLimit: Int, resultLimit: Int) {
    sessions = sessionLimit / 2
    results = resultLimit / 2
  }

  var isFull: Bool { sessions <= 0 || results <= 0 || bytes <= 0 }

  mutating func add(_ session: Session) {
    sessions -= 1
    results -= session.results.count
    bytes -= session.keptBytes
  }

  /// `session` is `nil` for a new client.
  func space(for stamp: SessionStamp, in session: Session?) -> RedisJob.ReplySpace {
    let own = session?.keptBytes ?? 0
    let acknowledged = session?.keptBytes(below: stamp.lowestUnacknowledged) ?? 0
    let isGroupFull = results <= 0 || bytes + acknowledged <= 0 || sessions <= 0 && own == 0
    var space = RedisJob.ReplySpace()
    space.isFull =
      isGroupFull && abandoned == nil || own - acknowledged >= RedisCallLimits.keptBytesPerSession
    space.needsEntry = acknowledged >= (space.isFull ? 1 : Self.acknowledgedBytes)
    return space
  }
}
