/// Identifies a replica in the cp engine's replica table. `slot` is its index in the table, and
/// `generation` counts the earlier uses of that index. A late completion for a removed replica has
/// an older generation and is dropped.
@usableFromInline package struct ReplicaHandle: Hashable, Sendable {
  @usableFromInline package var slot: Int32
  @usableFromInline package var generation: UInt32

  @inlinable package init(slot: Int32, generation: UInt32) {
    self.slot = slot
    self.generation = generation
  }

  /// A handle that refers to no replica.
  @inlinable package static var none: ReplicaHandle { ReplicaHandle(slot: -1, generation: 0) }
}
