internal import KVBase
internal import KVLeaderless

/// Hooks for planted faults (deliberate bugs that test the simulator's checks). Each comment
/// describes the correct behavior, which applies unless the corresponding fault is planted.
extension APSharedState {
  // MARK: Writes

  /// True unless a fault is planted: a write at `quorum` first queries the clocks of a majority.
  var queriesClocks: Bool {
    #if PlantedFaults
      return plantedFault != .writeWithoutClocks
    #else
      return true
    #endif
  }

  /// False unless a fault is planted. A replica must remember the last version that it assigned to
  /// each key, or an update could supersede versions that its client never saw.
  var forgetsAssignedVersions: Bool {
    #if PlantedFaults
      return plantedFault == .claimCoversUnseen
    #else
      return false
    #endif
  }

  /// Returns the replicas whose hints count as copies of a write. There are none unless a fault is
  /// planted.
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

  /// Returns `context` unchanged unless a fault is planted. A write must supersede only the
  /// versions that its client has seen.
  func claimed(_ context: VersionContext) -> VersionContext {
    #if PlantedFaults
      if plantedFault == .contextCoversUnseen {
        return VersionContext(live: context.live, seen: context.seen, floor: clock.time)
      }
    #endif
    return context
  }

  // MARK: Write fences, low-water marks and stable times

  /// True unless a fault is planted: if a message carries a higher stable time, the replica adopts
  /// that time before it processes the message.
  var adoptsStableTimeFirst: Bool {
    #if PlantedFaults
      return plantedFault != .commitNotTakenFirst
    #else
      return true
    #endif
  }

  /// Returns the time at or below which updates from coordinators are rejected. This is `fence`
  /// unless a fault is planted.
  func enforced(_ fence: HybridTime) -> HybridTime {
    #if PlantedFaults
      if plantedFault == .fenceIgnored { return .zero }
    #endif
    return fence
  }

  /// Defers an anti-entropy response until the log entries before it are durable and applied. The
  /// response confirms a write fence, which must survive a crash.
  func deferUntilApplied(_ deferredAction: APLog.DeferredAction, _ log: inout APLog) -> APLog
    .DeferredAction?
  {
    #if PlantedFaults
      if plantedFault == .fencedBeforeDurable { return deferredAction }
    #endif
    return log.whenApplied(deferredAction)
  }

  /// Returns the timestamp of the earliest unfinished write, or `nil` if a planted fault ignores
  /// it. The low-water mark that the replica reports to anti-entropy must be below this timestamp.
  func markBound(_ earliestInFlight: HybridTime?) -> HybridTime? {
    #if PlantedFaults
      if plantedFault == .markAboveOpenWrite { return nil }
    #endif
    return earliestInFlight
  }

  /// Returns the oldest replica set epoch from which requests are accepted. This is `joined` unless
  /// a fault is planted.
  func enforced(_ joined: Epoch) -> Epoch {
    #if PlantedFaults
      if plantedFault == .epochIgnored { return Epoch(0) }
    #endif
    return joined
  }

  // MARK: Merges

  /// Returns the log entry that merges records from another replica. `floor` is the sender's stable
  /// time. The sender counts every version at or below `floor` as seen.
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

  /// Returns the anti-entropy actions unchanged unless a fault is planted. A round must commit only
  /// after every replica has durably stored the records that it was sent.
  func exchangeActions(
    _ actions: [AntiEntropyDriver.Action], through fence: HybridTime, _ set: QuorumSet
  ) -> [AntiEntropyDriver.Action] {
    #if PlantedFaults
      let hasTransfer = actions.contains { if case .transfer = $0 { true } else { false } }
      if plantedFault == .committedBeforeExchange, hasTransfer {
        return [.request(.commit(through: fence), set.replicas)] + actions
      }
    #endif
    return actions
  }

  /// Returns the stable time to put in an anti-entropy message. Unless a fault is planted, this is
  /// the time that the last completed round committed.
  ///
  /// The receiver deletes its versions at or below this time if the sender's record lacks them. The
  /// planted fault sends the later time that the current round has yet to commit. The receiver then
  /// deletes versions that the sender has simply not received yet.
  func floor(_ body: APMessage.Body, _ log: borrowing APLog) -> HybridTime {
    #if PlantedFaults
      if plantedFault == .exchangeDeletes, case .merge = body { return log.fence }
    #endif
    return log.stable
  }

  // MARK: Reads

  /// Returns the actions unchanged unless a fault is planted. Read repair must complete before the
  /// client gets a response.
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
