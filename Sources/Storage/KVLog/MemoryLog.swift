package import KVBase

/// The in-memory log for simulation. It runs the real log code over in-memory files, which can lose
/// unsynced data, tear the tail, fail a write or a sync, and be corrupted.
package typealias MemoryLog = SegmentLog<MemoryDirectory>

extension SegmentLog where Directory == MemoryDirectory {
  /// Creates an empty log.
  package static func create(
    node: NodeID, creationDigest: UInt64 = 0, options: LogOptions? = nil
  ) throws(StorageError) -> MemoryLog {
    try create(
      in: MemoryDirectory(), identity: LogIdentity(node: node, creationDigest: creationDigest),
      options: options ?? LogOptions(saltSeed: UInt64(node.rawValue)))
  }

  /// Simulates a power loss in which all unsynced data is lost. This log becomes unusable, and the
  /// result is the log that the node finds on restart.
  package func crash() throws(StorageError) -> MemoryLog {
    var random = SeededRandom(seed: 0)
    return try crash(.nothing, &random)
  }

  /// Simulates a power loss in which a random part of the unsynced data survives: nothing,
  /// everything, an arbitrary prefix, or an arbitrary subset of sectors.
  package func crash(tearing random: inout SeededRandom) throws(StorageError) -> MemoryLog {
    let survivals: [MemorySurvival] = [.nothing, .prefix, .prefix, .sectors, .sectors, .everything]
    return try crash(survivals[Int(random.below(UInt64(survivals.count)))], &random)
  }

  private func crash(
    _ survival: MemorySurvival, _ random: inout SeededRandom
  ) throws(StorageError) -> MemoryLog {
    markStopped()
    return try Self.open(
      in: directory.afterPowerLoss(survival, &random), identity: identity, options: options)
  }

  /// Simulates a process restart without a power loss. All written data survives, whether or not it
  /// was synced.
  package func restart() throws(StorageError) -> MemoryLog {
    markStopped()
    return try Self.open(in: directory, identity: identity, options: options)
  }

  /// Simulates a snapshot of the disk, with all written data. This log stays usable.
  package func copied() throws(StorageError) -> MemoryLog {
    var random = SeededRandom(seed: 0)
    return try Self.open(
      in: directory.afterPowerLoss(.everything, &random), identity: identity, options: options)
  }

  /// Simulates a wiped disk by returning a new, empty log.
  package func wiped() throws(StorageError) -> MemoryLog {
    markStopped()
    return try Self.create(in: MemoryDirectory(), identity: identity, options: options)
  }

  private func markStopped() { index.fail(.io("the log is closed because its node has stopped")) }

  package func inject(_ fault: MemoryLogFault) { directory.inject(fault) }

  /// Corrupts one byte of the active segment. When the log is next opened, the damage looks like a
  /// torn write, unless it is in the checkpoint or a later batch records the damaged batch as
  /// durable (see `LogStore.seal`).
  ///
  /// `offset` is relative to the segment's first batch. It is taken modulo the total size of the
  /// batches, so that it always falls inside the log.
  package func damage(at offset: Int, mask: UInt8 = 0xFF) throws(StorageError) {
    precondition(
      offset >= 0 && mask != 0,
      "cannot inject log corruption at offset \(offset) with mask \(mask): the offset must be at "
        + "least 0, and the mask must not be 0")
    let active = extent
    let begin = LogFormat.segmentHeaderSize
    try directory.open(LogFormat.segmentName(active.sequence))
      .flip(mask, at: begin + offset % (active.end - begin))
  }
}
