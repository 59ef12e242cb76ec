/// Identifies a replica in a shard by its slot and the slot's generation, which counts earlier uses
/// of the slot. A late completion for a removed replica has an older generation and is dropped.
struct ReplicaHandle: Hashable, Sendable {
  var slot: Int32
  var generation: UInt32

  /// A handle that refers to no slot.
  static let none = ReplicaHandle(slot: -1, generation: 0)
}
