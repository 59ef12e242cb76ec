package import KVBase
internal import KVLeaderless
package import KVLog
internal import KVNodeContract
package import KVState

extension NodeRecovery {
  /// Opens the state of each ap replica in the log and replays the log records that the state does
  /// not yet contain.
  package mutating func openPartitions<Store>(
    _ log: borrowing some LogStore, _ states: APStates<Store>
  ) throws(StorageError) {
    for recovered in log.recoveredPartitions {
      let partition = recovered.partition
      var status = try states.open(partition)
      var records = APDataRecords()
      var next = recovered.neededFrom
      while let from = next {
        let replay = try log.replay(.ap(partition), from: from, maxBytes: LogLimits.writeBytes)
        next = replay.next
        var batches: [APEntries] = []
        for record in replay.records {
          if let batch = try Self.entries(record, of: partition, &records) { batches.append(batch) }
        }
        // The entries were validated when they were appended and must not be validated again.
        if NodeCoreFault.fenceJudgedAtReplay.isPlanted { batches = Self.revalidated(batches) }
        let request = APApplyRequest(partition: partition, batches: batches, end: next ?? log.end)
        status = try states.apply([request], tier: .all).results.last ?? status
      }
      guard partition != .holder else {
        holder = status
        held = try HolderRows(from: states.store.makeView())
        continue
      }
      status.keyspaces = try states.keyspaces(of: partition)
      partitions.append(status)
    }
  }

  /// Planted fault: drops the updates at or below the highest write fence in the batches.
  private static func revalidated(_ batches: [APEntries]) -> [APEntries] {
    var fence = HybridTime.zero
    for case .fence(let through) in batches.flatMap(\.entries) { fence = max(fence, through) }
    return batches.map { batch in
      var batch = batch
      for at in batch.entries.indices {
        guard case .update(let keyed, _, _) = batch.entries[at], keyed.record.latest <= fence
        else { continue }
        // Replace the update with a no-op, because positions within the batch must not change.
        batch.entries[at] = .fence(.zero)
      }
      return batch
    }
  }

  private static func entries(
    _ record: PositionedRecord, of partition: PartitionID, _ records: inout APDataRecords
  ) throws(StorageError) -> APEntries? {
    do throws(WireError) {
      guard case .data(_, _, let payload) = record.record else {
        throw .invalid("log record: expected a data record of an ap replica")
      }
      return try records.decode(payload)
    } catch {
      throw .damaged(
        "can't decode a log record of partition \(partition) at log position \(record.position): "
          + "\(error)")
    }
  }
}
