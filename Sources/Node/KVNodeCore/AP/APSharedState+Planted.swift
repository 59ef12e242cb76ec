internal import KVBase
internal import KVLeaderless

/// Hooks for planted faults. Each comment describes the correct behavior, which applies unless the
/// corresponding fault is planted.
extension APSharedState {
  // MARK: Writes

  /// Always true: a write at `quorum` first queries the clocks of a majority.
  var queriesClocks: Bool {
    #if PlantedFaults
      return plantedFault != .writeWithoutClocks
    #else
      return true
    #endif
  }

  /// Always false: `AssignedVersions` must be kept, so that an update marks as seen only the
  /// interval since the key's previous version.
  var forgetsAssignedVersions: Bool {
    #if PlantedFaults
      return plantedFault == .claimCoversUnseen
    #else
      return false
    #endif
  }

  /// Always empty: a hint does not count as a copy of the write.
  func countedAsCopies(_ hinted: [ReplicaID]) -> [ReplicaID] {
    #if PlantedFaults
      if plantedFault == .hintCountedAsCopy { return hinted }
    #endif
    return []
  }

  /// Stops counting an update as in flight to a node that did not acknowledge it in time.
  mutating func abandonUpdate(_ bytes: Int, by node: NodeID) {
    #if PlantedFaults
      if plantedFault == .updateCountedForever { return }
    #endif
    acknowledged(bytes, by: node)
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
  var adoptsStableTimeFirst: Bool {
    #if PlantedFaults
      return plantedFault != .commitNotTakenFirst
    #else
      return true
    #endif
  }

  /// Returns the write fence unchanged: updates from coordinators at or below it are rejected.
  func enforced(_ fence: HybridTime) -> HybridTime {
    #if PlantedFaults
      if plantedFault == .fenceIgnored { return .zero }
    #endif
    return fence
  }

  /// Defers the confirmation of a write fence until the fence is durable and applied.
  func deferUntilApplied(_ deferredAction: APLog.DeferredAction, _ log: inout APLog) -> APLog
    .DeferredAction?
  {
    #if PlantedFaults
      if plantedFault == .fencedBeforeDurable { return deferredAction }
    #endif
    return log.whenApplied(deferredAction)
  }

  /// Returns the timestamp of the earliest unfinished write unchanged: the replica's low-water mark
  /// must be below it.
  func markBound(_ earliestInFlight: HybridTime?) -> HybridTime? {
    #if PlantedFaults
      if plantedFault == .markAboveOpenWrite { return nil }
    #endif
    return earliestInFlight
  }

  /// Returns the joined epoch unchanged: requests with an older epoch are ignored.
  func enforced(_ joined: Epoch) -> Epoch {
    #if PlantedFaults
      if plantedFault == .epochIgnored { return Epoch(0) }
    #endif
    return joined
  }

  // MARK: Merges

  /// Returns the entry that merges whole records from a replica whose stable time is `floor`.
  func merge(_ records: [KeyedRecord], floor: HybridTime) -> APEntry {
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
  func exchangeActions(
    _ actions: [AntiEntropyDriver.Action], through fence: HybridTime, _ set: QuorumSet
  ) -> [AntiEntropyDriver.Action] {
    #if PlantedFaults
      let gives = actions.contains { if case .transfer = $0 { true } else { false } }
      if plantedFault == .committedBeforeExchange, gives {
        return [.request(.commit(through: fence), set.replicas)] + actions
      }
    #endif
    return actions
  }

  /// Returns the stable time to send with an anti-entropy message. This is the last committed
  /// stable time, not the new write fence, so that the exchange never deletes data.
  func floor(_ body: APMessage.Body, _ log: borrowing APLog) -> HybridTime {
    #if PlantedFaults
      if plantedFault == .exchangeDeletes, case .merge = body { return log.fence }
    #endif
    return log.stable
  }

  // MARK: Reads

  /// Returns the actions unchanged: read repair must complete before the client gets a response.
  func withReadRepair(
    _ actions: [ReplicaAction], of read: UInt64, _ reads: inout APReads, _ set: QuorumSet
  ) -> [ReplicaAction] {
    #if PlantedFaults
      if plantedFault == .readWithoutWriteBack {
        for replica in set.replicas { reads.repairAcknowledged(read, replica) }
        return actions.filter { if case .send(.merge, _, _) = $0 { false } else { true } }
      }
    #endif
    return actions
  }

  /// Defers a read until all previously acknowledged writes are applied.
  func deferUntilReadable(_ deferredAction: APLog.DeferredAction, _ log: inout APLog) -> APLog
    .DeferredAction?
  {
    #if PlantedFaults
      if plantedFault == .readBeforeApplied { return deferredAction }
    #endif
    return log.whenReadable(deferredAction)
  }
}
