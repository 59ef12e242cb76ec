import KVBase
import KVClientCore
import KVQuorum
import KVWire

/// What a client has learned of an ap keyspace, and what is held against it.
struct QuorumSession {
  private var memory = SessionMemory()
  /// By key: what the last read gave for a write that supersedes it, and what it showed.
  private var contexts: [String: (context: Bytes, shown: [Version])] = [:]
  /// By key: the latest version that was written or read.
  private var latest: [String: Version] = [:]

  /// Among siblings a delete needs the context of a read: where there is none, that comes first.
  func possible(_ operation: PlannedOperation, _ settings: QuorumSettings?) -> PlannedOperation {
    guard settings?.conflict == .siblings, case .delete = operation.kind,
      contexts[operation.key] == nil
    else { return operation }
    return PlannedOperation(kind: .read(.quorum), key: operation.key, level: operation.level)
  }

  /// The versions that a write supersedes, as far as its client knows.
  mutating func fill(
    _ options: inout CallOptions, _ operation: PlannedOperation, _ random: inout SeededRandom
  ) -> [Version] {
    switch operation.kind {
    case .read(let level):
      options.consistency = level
      if level == .session { options.session = memory }
      return []
    // Most writes have seen what they replace.
    default:
      let isDelete = if case .delete = operation.kind { true } else { false }
      guard random.chance(4, in: 5) || isDelete, let seen = contexts[operation.key] else {
        return []
      }
      options.context = seen.context
      return seen.shown
    }
  }

  mutating func wrote(_ receipt: QuorumReceipt, _ key: String) {
    memory.add(receipt, keyspace: "default", key: Bytes(key))
    latest[key] = max(latest[key] ?? .zero, receipt.version)
  }

  /// The latest version of a key that was written or read.
  func seen(_ key: String) -> Version { latest[key] ?? .zero }

  /// Why a session read may not be answered so; `nil`: it may.
  mutating func read(
    _ found: FoundValues, _ receipt: QuorumReceipt, _ key: String, after seen: Version?,
    _ conflict: ConflictPolicy
  ) -> String? {
    if !found.context.isEmpty { contexts[key] = (found.context, found.values.map(\.version)) }
    memory.add(receipt, keyspace: "default", key: Bytes(key))
    if receipt.version.replica.rawValue != 0 { latest[key] = max(self.seen(key), receipt.version) }
    // Of siblings the latest may be gone, superseded by an earlier one.
    guard let seen, conflict == .lastWriteWins, receipt.version < seen else { return nil }
    return "\(receipt.version), after its client had seen \(seen)"
  }
}
