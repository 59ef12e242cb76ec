/// Identifies a replica in a shard's replica table. `slot` is its index in the table, and
/// `generation` counts the earlier uses of that index. A late completion for a removed replica has
/// an older generation and is dropped.
struct ReplicaHandle: Hashable, Sendable {
  var slot: Int32
  var generation: UInt32

  /// A handle that refers to no replica.
  static let none = ReplicaHandle(slot: -1, generation: 0)
}
