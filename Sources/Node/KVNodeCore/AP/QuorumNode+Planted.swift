internal import KVBase
internal import KVQuorum

/// What a planted fault changes; in a build without them, what the rules say.
extension QuorumNode {
  // MARK: Writes

  /// A write at `quorum` begins with the clocks of a majority.
  var asksForClocks: Bool {
    #if PlantedFaults
      return plantedFault != .writeWithoutClocks
    #else
      return true
    #endif
  }

  /// An update claims what was given since the last one that its replica remembers.
  var forgetsGiven: Bool {
    #if PlantedFaults
      return plantedFault == .claimCoversUnseen
    #else
      return false
    #endif
  }

  /// Replicas that are owed a write have no copy of it.
  func countedAsCopies(_ owed: [ReplicaID]) -> [ReplicaID] {
    #if PlantedFaults
      if plantedFault == .hintCountedAsCopy { return owed }
    #endif
    return []
  }

  /// A replica that has not answered an update for long is no longer counted as having it on its
  /// way.
  mutating func gaveUp(_ bytes: Int, by node: NodeID) {
    #if PlantedFaults
      if plantedFault == .updateCountedForever { return }
    #endif
    answered(bytes, by: node)
  }

  /// What a write may claim as seen.
  func claimed(_ context: VersionContext) -> VersionContext {
    #if PlantedFaults
      if plantedFault == .contextCoversUnseen {
        return VersionContext(live: context.live, seen: context.seen, floor: clock.time)
      }
    #endif
    return context
  }

  // MARK: Fences, marks and stable times

  /// A higher stable time is taken over before what came with it.
  var takesCommitsFirst: Bool {
    #if PlantedFaults
      return plantedFault != .commitNotTakenFirst
    #else
      return true
    #endif
  }

  /// At or below it nothing is taken first-hand.
  func heeded(_ fence: HybridTime) -> HybridTime {
    #if PlantedFaults
      if plantedFault == .fenceIgnored { return .zero }
    #endif
    return fence
  }

  /// A replica says that it keeps a fence once that is durable and applied.
  func kept(_ promise: QuorumLog.Promise, _ log: inout QuorumLog) -> QuorumLog.Promise? {
    #if PlantedFaults
      if plantedFault == .fencedBeforeDurable { return promise }
    #endif
    return log.whenApplied(promise)
  }

  /// Marks lie below it.
  func held(_ earliestUnsettled: HybridTime?) -> HybridTime? {
    #if PlantedFaults
      if plantedFault == .markAboveOpenWrite { return nil }
    #endif
    return earliestUnsettled
  }

  /// Who knows of less than this version of the replicas is not heeded.
  func heeded(_ joined: Epoch) -> Epoch {
    #if PlantedFaults
      if plantedFault == .epochIgnored { return Epoch(0) }
    #endif
    return joined
  }

  // MARK: Merges

  /// Records as another replica holds them, whose stable time is `floor`.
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

  /// What a round's driver says: a commit only once all hold durably what they were given.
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

  /// What a round gives is as of the last stable time: it deletes nothing.
  func floor(_ body: QuorumMessage.Body, _ log: borrowing QuorumLog) -> HybridTime {
    #if PlantedFaults
      if plantedFault == .exchangeDeletes, case .merge = body { return log.fence }
    #endif
    return log.stable
  }

  // MARK: Reads

  /// What a read found is brought back before it is answered.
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

  /// Reads wait for what was acknowledged before.
  func readable(_ promise: QuorumLog.Promise, _ log: inout QuorumLog) -> QuorumLog.Promise? {
    #if PlantedFaults
      if plantedFault == .readBeforeApplied { return promise }
    #endif
    return log.whenReadable(promise)
  }
}
