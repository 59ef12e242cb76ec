internal import KVBase
internal import KVQuorum

/// Hooks for planted faults. Each comment describes the correct behavior, which applies unless the
/// corresponding fault is planted.
extension QuorumNode {
  // MARK: Writes

  /// Always true: a write at `quorum` first queries the clocks of a majority.
  var asksForClocks: Bool {
    #if PlantedFaults
      return plantedFault != .writeWithoutClocks
    #else
      return true
    #endif
  }

  /// Always false: `AssignedVersions` must be kept, so that an update marks as seen only the
  /// interval since the key's previous version.
  var forgetsGiven: Bool {
    #if PlantedFaults
      return plantedFault == .claimCoversUnseen
    #else
      return false
    #endif
  }

  /// Always empty: a hint does not count as a copy of the write.
  func countedAsCopies(_ owed: [ReplicaID]) -> [ReplicaID] {
    #if PlantedFaults
      if plantedFault == .hintCountedAsCopy { return owed }
    #endif
    return []
  }

  /// Stops counting an update as in flight to a node that did not acknowledge it in time.
  mutating func gaveUp(_ bytes: Int, by node: NodeID) {
    #if PlantedFaults
      if plantedFault == .updateCountedForever { return }
    #endif
    answered(bytes, by: node)
  }

  /// Returns the context unchanged: a write supersedes only the versions that its client has seen.
  func claimed(_ context: VersionContext) -> VersionContext {
    #if PlantedFaults
      if plantedFault == .contextCoversUnseen {
        return VersionContext(live: context.live, seen: context.seen, floor: clock.time)
      }
    #endif
    return context
  }

  // MARK: Write fences, low-water marks and stable times

  /// Always true: a replica adopts a sender's higher stable time before it processes the message.
  var takesCommitsFirst: Bool {
    #if PlantedFaults
      return plantedFault != .commitNotTakenFirst
    #else
      return true
    #endif
  }

  /// Returns the write fence unchanged: updates from coordinators at or below it are rejected.
  func heeded(_ fence: HybridTime) -> HybridTime {
    #if PlantedFaults
      if plantedFault == .fenceIgnored { return .zero }
    #endif
    return fence
  }

  /// Defers the confirmation of a write fence until the fence is durable and applied.
  func kept(_ promise: QuorumLog.Promise, _ log: inout QuorumLog) -> QuorumLog.Promise? {
    #if PlantedFaults
      if plantedFault == .fencedBeforeDurable { return promise }
    #endif
    return log.whenApplied(promise)
  }

  /// Returns the timestamp of the earliest unfinished write unchanged: the replica's low-water mark
  /// must be below it.
  func held(_ earliestUnsettled: HybridTime?) -> HybridTime? {
    #if PlantedFaults
      if plantedFault == .markAboveOpenWrite { return nil }
    #endif
    return earliestUnsettled
  }

  /// Returns the joined epoch unchanged: requests with an older epoch are ignored.
  func heeded(_ joined: Epoch) -> Epoch {
    #if PlantedFaults
      if plantedFault == .epochIgnored { return Epoch(0) }
    #endif
    return joined
  }

  // MARK: Merges

  /// Returns the entry that merges whole records from a replica whose stable time is `floor`.
  func merge(_ records: [KeyedRecord], floor: HybridTime) -> QuorumEntry {
    #if PlantedFaults
      if plantedFault == .floorNotSeen { return .merge(records, floor: .zero) }
      if plantedFault == .pieceMergedAsWhole {
        let pieces = records.map { keyed in
          var piece = keyed
          piece.record.live = Array(piece.record.live.suffix(1))
          return piece
        }
        return .merge(pieces, floor: floor)
      }
    #endif
    return .merge(records, floor: floor)
  }

  /// Returns the anti-entropy driver's actions unchanged: the commit is sent only after every
  /// replica has durably stored the records that it was sent.
  func exchanged(
    _ orders: [RoundDriver.Order], through fence: HybridTime, _ set: QuorumSet
  ) -> [RoundDriver.Order] {
    #if PlantedFaults
      let gives = orders.contains { if case .give = $0 { true } else { false } }
      if plantedFault == .committedBeforeExchange, gives {
        return [.ask(.commit(through: fence), set.replicas)] + orders
      }
    #endif
    return orders
  }

  /// Returns the stable time to send with an anti-entropy message. This is the last committed
  /// stable time, not the new write fence, so that the exchange never deletes data.
  func floor(_ body: QuorumMessage.Body, _ log: borrowing QuorumLog) -> HybridTime {
    #if PlantedFaults
      if plantedFault == .exchangeDeletes, case .merge = body { return log.fence }
    #endif
    return log.stable
  }

  // MARK: Reads

  /// Returns the actions unchanged: read repair must complete before the client gets a response.
  func writtenBack(
    _ orders: [ReplicaOrder], of read: UInt64, _ reads: inout QuorumReads, _ set: QuorumSet
  ) -> [ReplicaOrder] {
    #if PlantedFaults
      if plantedFault == .readWithoutWriteBack {
        for replica in set.replicas { reads.holds(read, replica) }
        return orders.filter { if case .send(.merge, _, _) = $0 { false } else { true } }
      }
    #endif
    return orders
  }

  /// Defers a read until all previously acknowledged writes are applied.
  func readable(_ promise: QuorumLog.Promise, _ log: inout QuorumLog) -> QuorumLog.Promise? {
    #if PlantedFaults
      if plantedFault == .readBeforeApplied { return promise }
    #endif
    return log.whenReadable(promise)
  }
}
