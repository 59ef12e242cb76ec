import KVBase
import KVClientCore
import KVLeaderless
import KVWire

/// A client's session state for an ap keyspace, used to build requests and to check session reads.
struct APSession {
  /// Clients that share it take it across network partitions.
  final class Token {
    fileprivate var memory: SessionMemory
    /// For each key, the latest version that the session has written or read.
    fileprivate var latest: [String: Version] = [:]

    init(keys: Int) { memory = SessionMemory(capacity: keys) }
  }

  var token = Token(keys: ClientLimits.sessionKeys)
  /// For each key, the causal context and the versions from the last read that returned a context.
  private var contexts: [String: (context: Bytes, shown: [Version])] = [:]

  /// The client's session, with a timestamp a century ahead that no node has assigned.
  var forged: SessionMemory {
    var forged = token.memory
    let time = HybridTime(milliseconds: SimulatedClock.wallStart + 100 * 365 * 86_400_000)
    forged.add(
      Version(time: time, replica: ReplicaID(rawValue: 1)), at: .all, keyspace: "", key: "forged")
    return forged
  }

  /// Returns `operation`, or a read of its key if it is a delete that cannot be issued yet. In a
  /// `siblings` keyspace, a delete needs the causal context of an earlier read.
  func executable(_ operation: PlannedOperation, _ settings: APSettings?) -> PlannedOperation {
    guard settings?.conflict == .siblings, case .delete = operation.kind,
      contexts[operation.key] == nil
    else { return operation }
    return PlannedOperation(kind: .read(.quorum), key: operation.key, level: operation.level)
  }

  /// Sets the session or causal context in `options`. Returns the versions that a write will
  /// supersede, as far as the client knows.
  mutating func fill(
    _ options: inout CallOptions, _ operation: PlannedOperation, _ random: inout SeededRandom
  ) -> [Version] {
    switch operation.kind {
    case .read(let level):
      options.consistency = level
      if level == .session { options.session = token.memory }
      return []
    // Most writes carry the causal context of the client's last read, so that they supersede the
    // values that the read returned.
    default:
      let isDelete = if case .delete = operation.kind { true } else { false }
      guard random.chance(4, in: 5) || isDelete, let seen = contexts[operation.key] else {
        return []
      }
      options.context = seen.context
      return seen.shown
    }
  }

  func wrote(_ receipt: APReceipt, _ key: String) {
    token.memory.add(receipt, keyspace: "default", key: Bytes(key))
    token.latest[key] = max(token.latest[key] ?? .zero, receipt.version)
  }

  /// Returns the latest version of `key` that the client has written or read.
  func seen(_ key: String) -> Version { token.latest[key] ?? .zero }

  /// Records a read. For a session read, `seen` is the newest version that the client had seen
  /// before. Returns a description of the violation if the read returned an older version of a
  /// `lastWriteWins` key, otherwise `nil`.
  mutating func read(
    _ found: FoundValues, _ receipt: APReceipt, _ key: String, after seen: Version?,
    _ conflict: ConflictPolicy
  ) -> String? {
    if !found.context.isEmpty { contexts[key] = (found.context, found.values.map(\.version)) }
    token.memory.add(receipt, keyspace: "default", key: Bytes(key))
    if receipt.version.replica.rawValue != 0 {
      token.latest[key] = max(self.seen(key), receipt.version)
    }
    // Sibling keyspaces are exempt: there, the sibling with the highest version may be superseded
    // by a write with a lower version.
    guard let seen, conflict == .lastWriteWins, receipt.version < seen else { return nil }
    return "version \(receipt.version), but the client had already seen the newer version \(seen)"
  }
}
