internal import KVBase
internal import KVCommand

/// The results that a node's clients are fetching in parts. See
/// Sources/FrontEnds/KVRedisCommands/README.md.
///
/// Losing one is harmless. A recorded result is also in the group's rows, and any other call has
/// had no effect and runs again.
struct LargeResults {
  private struct Identity: Equatable {
    let user: String?
    let keyspace: KeyspaceID
    let fingerprint: UInt64
    let digest: UInt64
    /// The first row of a recorded result.
    let row: Bytes?

    init(_ call: RedisCall, digest: UInt64) {
      user = call.rights?.user
      keyspace = call.keyspace
      fingerprint = call.fingerprint
      self.digest = digest
      row = digest == 0 ? RedisRow.reply(to: call.stamp, part: 0) : nil
    }
  }

  private struct Transfer {
    let identity: Identity
    let size: Int
    /// It is empty for a recorded result, whose transfer only counts against the limits.
    let encoded: Bytes
    var lastUse: Instant
    /// A recorded result takes room only once it is stored, because its entry may be refused.
    var takesRoom: Bool
  }

  /// The size of the results of all users, and of one, from which further ones are refused.
  private static var nodeBytes: Int { 256 << 20 }
  private static var userBytes: Int { 128 << 20 }
  /// The first job after this time without a request for a part ends a transfer.
  private static var idleTime: TimeAmount { .seconds(30) }

  static var refusal: CommandError {
    CommandError("TRYAGAIN overloaded: too many large replies are in progress; nothing was changed")
  }

  private var transfers: [Transfer] = []
  private var now = Instant.zero

  mutating func advance(to instant: Instant) {
    now = instant
    if !transfers.isEmpty { transfers.removeAll { $0.lastUse + Self.idleTime < instant } }
  }

  func hasRoom(for user: String?) -> Bool {
    let all = transfers.filter(\.takesRoom)
    let own = all.filter { $0.identity.user == user }
    return all.reduce(0) { $0 + $1.size } < Self.nodeBytes
      && own.reduce(0) { $0 + $1.size } < Self.userBytes
  }

  mutating func add(_ encoded: Bytes, of call: RedisCall, digest: UInt64) {
    let identity = Identity(call, digest: digest)
    // The entry of an earlier attempt may have been refused.
    if digest == 0 { transfers.removeAll { $0.identity == identity } }
    transfers.append(
      Transfer(
        identity: identity, size: encoded.count, encoded: digest == 0 ? Bytes() : encoded,
        lastUse: now, takesRoom: digest != 0))
  }

  /// The first rows of the recorded results that are not known to be stored.
  func proposedRows(in keyspace: KeyspaceID) -> [Bytes] {
    transfers.filter { !$0.takesRoom && $0.identity.keyspace == keyspace }
      .compactMap(\.identity.row)
  }

  mutating func confirm(_ row: Bytes, in keyspace: KeyspaceID) {
    let at = transfers.firstIndex { $0.identity.row == row && $0.identity.keyspace == keyspace }
    if let at { transfers[at].takesRoom = true }
  }

  /// Counts a request for a part. Returns that part, unless the result is recorded or unknown.
  mutating func fetch(_ position: ResultPart.Position, of call: RedisCall) -> ResultPart? {
    let identity = Identity(call, digest: position.digest)
    guard let at = transfers.firstIndex(where: { $0.identity == identity }) else { return nil }
    let encoded = transfers[at].encoded
    transfers[at].lastUse = now
    if position.next.offset >= transfers[at].size { transfers.remove(at: at) }
    guard position.offset < encoded.count else { return nil }
    return ResultPart(at: position, startOf: encoded[position.offset..<encoded.count])
  }
}
