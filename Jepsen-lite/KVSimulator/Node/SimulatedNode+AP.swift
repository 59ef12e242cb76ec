import KVBase
import KVCommand
import KVLeaderless
import KVLog
internal import KVNodeContract
import KVNodeCore
import KVState

/// Checks of a node's ap replicas.
extension SimulatedNode {
  func didApply(_ requests: [APApplyRequest], _ results: [APStatus]) throws(StorageError) {
    for request in requests {
      applied(request.batches.flatMap(\.entries), request.partition)
      if let batch = request.batches.last(where: { $0.entries.contains(.clear) }) {
        process.pendingClears[request.partition] = batch.sequence
      }
    }
    let results = results.filter { $0.partition != .holder }
    for status in results { world.observer.apLogs.finishedApply(status, by: index) }
    try check(results)
  }

  private func applied(
    _ entries: [APEntry], _ partition: PartitionID
  ) {
    guard partition != .holder else { return world.observer.holders.applied(entries, by: index) }
    world.observer.ap.applied(entries, partition, by: index)
    world.observer.apLogs.applied(entries, partition, by: index)
    world.observer.scrubs.applied(entries, partition)
  }

  /// Passes the node's ap log writes to the checks. Must run before the writes are executed.
  func observeAPWrites(_ carried: NodeOutputs, now: Now) {
    guard world.options.profile.apSettings != nil else { return }
    if world.options.profile.changesMembers, let map = process.map {
      world.observer.jointQuorums.recordMap(map, node: index, at: world.time)
    }
    if world.options.profile.isMergeable || world.options.profile.delaysLostRecords {
      for case .note(.error, let text) in carried.events where text.contains("data loss") {
        world.violate(.mergeable, "\(id) raised a false alarm: \(text)")
      }
    }
    guard !carried.persists.isEmpty else {
      return world.observer.apLogs.observeClock(wallMilliseconds: now.wallMilliseconds)
    }
    var written: [WrittenAPEntries] = []
    for persist in carried.persists {
      for case .data(.ap, let partition, let payload) in persist.records {
        let batch: APEntries?
        do throws(WireError) {
          batch = try apDataRecords[partition, default: APDataRecords()].decode(payload)
        } catch {
          return world.violate(
            .nodeStopped, "\(id) wrote undecodable ap entries for \(partition)")
        }
        guard let entries = batch?.entries else { continue }
        world.observer.ap.written(
          entries, by: index, trueMilliseconds: SimulatedClock.wallStart + world.time / 1_000_000)
        written.append(
          WrittenAPEntries(number: persist.number, partition: partition, entries: entries))
      }
    }
    for batch in written where world.options.profile.holdsWrites {
      let replicas = world.observer.ap
      world.observer.holders.written(batch, by: index, process.map, replicas)
    }
    for batch in written where world.options.profile.isMergeable && batch.partition != .holder {
      let stable: HybridTime = world.observer.ap.highestStable(of: batch.partition)
      world.observer.mergeable.written(
        batch.entries, by: index, highestStable: stable, now: world.time)
    }
    for batch in written where world.options.profile.delaysLostRecords {
      guard let problem = world.lateRecords.problem(with: batch, by: index) else { continue }
      world.violate(.admission, problem)
    }
    world.observer.apLogs.written(
      written, wallMilliseconds: now.wallMilliseconds, by: index)
    world.collectFindings()
  }

  /// Checks the ap replicas after a restart has replayed the log into their state.
  func recovered(
    _ replayed: [(partition: PartitionID, entries: [APEntry])], _ recovery: NodeRecovery
  ) throws(StorageError) {
    guard world.options.profile.apSettings != nil else { return }
    let statuses = recovery.partitions
    world.observer.apLogs.recovered(statuses + [recovery.holder], by: index)
    for (partition, entries) in replayed { applied(entries, partition) }
    world.observer.holders.recovered(recovery.held.writes, by: index)
    if lostDisk == nil { try checkReplay(statuses) }
    try check(statuses)
  }

  /// Checks that a restarted node can serve level `one` before it has reached any other node. An ap
  /// replica serves nothing while the cluster map is older than the epoch that it has joined.
  func checkServesInIsolation(_ recovery: NodeRecovery) {
    let map = recovery.groups.first { $0.group == .meta }?.status.meta ?? .empty
    for status in recovery.partitions where !status.isBlank {
      let set = map.replicaSet(of: GroupID(partition: status.partition))
      guard max(set?.epoch ?? Epoch(0), set?.move?.epoch ?? Epoch(0)) < status.joined else {
        continue
      }
      world.violate(
        .liveness,
        "\(id) cannot serve \(status.partition) at level 'one' after its restart: the replica has "
          + "joined epoch \(status.joined), but the recovered cluster map has epoch \(map.epoch)")
    }
  }

  /// Saves the ap replicas' records when the process ends, for `checkReplay`.
  func saveRecordsBeforeStop() {
    guard world.options.profile.apSettings != nil, lostDisk == nil else { return }
    do throws(StorageError) {
      for status in world.observer.ap.lastStatuses(of: index) {
        recordsBeforeStop.append((status, try records(of: status.partition)))
      }
    } catch {
      world.violate(.durability, "cannot read the state of \(id): \(error)")
    }
  }

  /// Checks that log replay is deterministic. A replica that recovers to the same log position as
  /// before the crash must hold the same records, even if some entries had to be applied again.
  private func checkReplay(
    _ statuses: [APStatus]
  ) throws(StorageError) {
    for (before, held) in recordsBeforeStop {
      guard let after = statuses.first(where: { $0.partition == before.partition }),
        after.sequence == before.sequence
      else { continue }
      let records = try records(of: after.partition)
      guard records != held else { continue }
      let lost = held.filter { !records.contains($0) }
      world.violate(
        .durability,
        "the records of \(after.partition) on \(id) differ after a restart and log replay "
          + "(\(held.count) records before, \(records.count) after); changed or missing keys: "
          + "\(lost.map(\.name.key))")
    }
    recordsBeforeStop = []
  }

  private func check(
    _ statuses: [APStatus]
  ) throws(StorageError) {
    for status in statuses {
      checkPurgePoint(status)
      // The checks have already discarded the replica's state, although the store has not.
      guard status.sequence >= (process.pendingClears[status.partition] ?? 0) else { continue }
      process.pendingClears[status.partition] = nil
      guard world.observer.ap.reported(status, by: index, "\(id)") else { continue }
      let records: [KeyedRecord] = try records(of: status.partition)
      world.observer.ap.compare(records, status.partition, stable: status.stable, "\(id)")
      checkMergeable(records, status, isFinal: false)
    }
    world.collectFindings()
  }

  /// Checks each counter or member of a set in a replica's `records`, including the absent ones.
  private func checkMergeable(_ records: [KeyedRecord], _ status: APStatus, isFinal: Bool) {
    let profile: SimulationProfile = world.options.profile
    guard let policy: ConflictPolicy = profile.apSettings?.conflict, policy.isMergeable else {
      return
    }
    for name in world.observer.ap.names
    where name.partition(of: profile.partitions) == status.partition {
      let record: APRecord = records.first { $0.name == name }?.record ?? APRecord(policy)
      let updates: [ObservedUpdate] = world.observer.ap.updates[name] ?? []
      world.observer.mergeable.check(
        record, of: name, on: id, stable: status.stable, updates: updates)
      if isFinal { world.observer.mergeable.checkPurged(record, of: name, on: id) }
    }
  }

  /// Checks that the replica purges no value that has not expired yet by the true time.
  private func checkPurgePoint(_ status: APStatus) {
    let time = SimulatedClock.wallStart + world.time / 1_000_000
    let purged = status.purge.last.wallTime.milliseconds
    // Clocks have small offsets, and a small step is not detected.
    let limit =
      time + WallClockSteps.toleranceMilliseconds + LeaderlessLimits.clockAheadMilliseconds
    guard purged > limit else { return }
    let point = status.purge.last
    // Nodes without older data trust a clock that was wrong from their start. That shortens no
    // time to live if every write that the point covers had a clock that was at least as far ahead.
    let writes = world.observer.ap.leads[status.partition] ?? []
    if writes.allSatisfy({ $0.time > point.stable || $0.lead >= purged - limit }) { return }
    world.violate(
      .acknowledgedWrite,
      "\(id) purges values of \(status.partition) \(purged - time) ms before they expire")
  }

  /// Returns all records of the clients' keyspace in the node's replica of `partition`.
  func records(of partition: PartitionID) throws(StorageError) -> [KeyedRecord] {
    var range = RecordRange(.default, from: Bytes(), to: nil, limit: Limits.pageRecords)
    var records: [KeyedRecord] = []
    // A run may lower the size of a page to a single record.
    while case .page(let page, let more)? = try state.apStates.read(
      partition, .page(range), tier: .all)?.result
    {
      records += page
      guard more, let last = page.last else { break }
      range.from = Bytes(last.name.key.array + [0])
    }
    return records
  }

  /// Checks the node's ap records at the end of a run, after all replicas have converged.
  func checkAPReplicas() {
    let partitions = world.options.profile.partitions
    for at in 0..<partitions {
      let partition = PartitionID(UInt16(at))
      do throws(StorageError) {
        guard process.map?.replicaSets[at + 1].replica(on: id) != nil else {
          let left = try records(of: partition).count
          if left > 0 {
            world.violate(
              .leftOver,
              "leftover records: node \(id) no longer replicates partition \(partition) but still "
                + "holds \(left) records of that partition")
          }
          continue
        }
        let records: [KeyedRecord] = try records(of: partition)
        world.observer.ap.checkEnd(
          records, holds: { $0.partition(of: partitions) == partition }, "\(id)")
        for status in world.observer.ap.lastStatuses(of: index) where status.partition == partition
        {
          checkMergeable(records, status, isFinal: true)
        }
      } catch {
        world.violate(.acknowledgedWrite, "cannot read the state of \(id): \(error)")
      }
    }
    world.collectFindings()
  }
}
