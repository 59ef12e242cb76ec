internal import KVAPEngine
import KVBase
import KVCPEngine
import KVCommand
import KVLeaderless
import KVLog
internal import KVNodeContract
import KVNodeCore
import KVState

/// Checks that inspect a node's state directly instead of through client responses.
extension SimulatedNode {
  /// Checks that each key changed by `request` has the value expected from the log after the
  /// request's last entry. This finds a lost put even if a later request overwrites the key before
  /// any client reads it.
  func checkEffects(of request: ApplyRequest) throws(StorageError) {
    guard let last = request.entries.last?.index else { return }
    for entry in request.entries {
      guard
        let expected = world.observer.effects.expected(
          after: entry.index, request.group, through: last)
      else { continue }
      let command = ReadCommand.get(keyspace: expected.keyspace, key: expected.key)
      guard case .record(let record) = try state.machines.read(request.group, command, tier: .all)
      else { continue }
      world.observer.states.compare(record, with: expected, request.group, "\(id)")
    }
  }

  /// Examines the state of a group when the receiver has installed a snapshot. It must be identical
  /// to the sender's state at the time when the snapshot was taken.
  func didExecute(_ action: NodeOutputs.Snapshot) throws(StorageError) {
    switch action {
    case .read: world.observer.counts.snapshotChunks += 1
    case .beginInstall(_, let group, _):
      let problem = process.running?.io.catchUps.beganSnapshot(of: group, world)
      if let problem { world.violate(.cost, "\(id) \(problem)") }
      if world.options.profile.reportedReplicaBytes > 0 { try checkState(of: group, isRead: false) }
    case .discardState where world.time < world.loadEnds && random.chance(1, in: 4):
      if random.chance(2, in: 3) { try state.machines.store.flush() }
      world.schedule(.powerLoss(life), at: world.time)
    case .saveRows(_, _, let cursor) where cursor.isEmpty: world.observer.counts.quarantines += 1
    case .activate(let group, _):
      world.observer.counts.snapshotsInstalled += 1
      try checkState(of: group, isRead: true)
    default: break
    }
  }

  /// Checks the state of one group. If `isRead` is true, also compares it with the state that a
  /// restart would load from the store.
  func checkState(
    of group: GroupID, isRead: Bool
  ) throws(StorageError) {
    guard let status = state.machines(of: group).status(of: group), !status.isDiscarded,
      !status.isQuarantined, let snapshot = try state.machines(of: group).stateSnapshot(of: group)
    else { return }
    var undamaged = snapshot
    if world.options.profile.damagesReplicas { ReplicaDamage.remove(from: &undamaged) }
    world.observer.states.compare(undamaged, group, "\(id)", world.observer.effects)
    if world.options.profile.workload.hasTransactions {
      world.observer.transactions.compare(snapshot, group, on: id)
    }
    if let (check, what) = world.observer.redis.check(snapshot, of: group) {
      world.violate(check, "\(id) at entry \(snapshot.index): \(what)")
    }
    if isRead {
      world.observer.states.compare(
        snapshot, stored: try state.machines(of: group).storedSnapshot(of: group), group, "\(id)")
    }
    world.collectFindings()
  }

  /// Compares the state of every group byte by byte. Called at the end of a run.
  func checkStates() {
    do throws(StorageError) {
      for (group, _) in state.machines.publishedIndexes() {
        try checkState(of: group, isRead: true)
      }
    } catch {
      world.violate(.equalState, "cannot read the state of \(id): \(error)")
    }
  }
}

extension SimulatedNode {
  /// Describes an unfinished saga on this node, or state such as a write intent that a saga left on
  /// a key. `nil` if there is neither.
  var sagaInProgress: String? {
    for (group, _) in state.machines.publishedIndexes() {
      if let found = state.machines(of: group).sagaInProgress(of: group) {
        return "leftover saga state in group \(group): \(found)"
      }
    }
    return nil
  }

  /// Checks the final results of all sagas, using this node's state.
  func checkSagas() { Self.checkSagas(of: [self], world) }

  /// Checks the final results of all sagas when no single node has every group. Each group is read
  /// from the first of `nodes` that replicates it.
  static func checkSagas(of nodes: [SimulatedNode], _ world: World) {
    var checks = SagaChecks()
    var seen: [GroupID] = []
    do {
      for node in nodes {
        for (group, _) in node.state.machines.publishedIndexes() where !seen.contains(group) {
          // Skip a replica that has moved away but has not been deleted yet.
          let set = node.process.map?.replicaSet(of: group)
          guard set?.replica(on: node.id) != nil else { continue }
          seen.append(group)
          if let snapshot = try node.state.machines(of: group).stateSnapshot(of: group) {
            try checks.add(snapshot)
          }
        }
      }
    } catch {
      return world.violate(.sagas, "cannot read the saga records of \(nodes[0].id): \(error)")
    }
    checks.addPurged(of: world.observer.finishedSagas, isAllowed: world.limits.purgesSagas)
    checks.checkJournals(of: world.observer.finishedSagas)
    for note in checks.apWrites {
      let name = KeyName(.default, note.key)
      guard let problem = world.observer.ap.problem(withOnlyWrite: name, at: note.time) else {
        continue
      }
      world.violate(.sagas, problem)
    }
    for problem in checks.problems { world.violate(.sagas, "\(nodes[0].id): \(problem)") }
    world.observer.counts.sagas = checks.counts
    world.observer.sagaRecords = checks.records
  }

  /// Checks that every vote and acknowledgement in the outgoing peer frames is already durable.
  func checkDurability(of carried: NodeOutputs) {
    // With workers, a leader can send entries while the host holds back all log writes.
    let readsAll =
      world.options.profile.apSettings != nil || world.options.profile.changesMembers
      || !process.workers.isEmpty || world.options.profile.paths != nil
    var removed: [GroupID] = []
    for persist in carried.persists {
      for case .removed(let group) in persist.records { removed.append(group) }
    }
    guard !carried.peerFrames.isEmpty, readsAll || world.observer.raft.awaitsDisk(index) else {
      return
    }
    carried.peerFrames.forEach { connection, writer, range in
      var reader = ByteReader(Bytes(Array(writer.bytes[range])))
      var envelope: PeerEnvelope?
      while reader.remaining > 0 {
        guard let payload = try? PeerPayload(from: &reader, after: &envelope) else {
          return world.violate(.peerProtocol, "\(id) sent an undecodable peer frame")
        }
        if world.options.profile.paths != nil,
          let (check, what) = world.networkChecks.sends(
            payload, from: life, on: connection, world.options.profile, time: world.time)
        {
          world.violate(check, "\(id) \(what)")
        }
        switch payload {
        case .group(let message):
          world.observer.raft.sends(
            message, from: index, isRemoved: removed.contains(message.group))
          world.observer.votes.sent(message)
        case .partition(let message):
          world.observer.apLogs.sends(message, from: index)
          world.lateRecords.sends(message, from: index)
          if let problem = world.observer.scrubs.problem(with: message, world.limits.replica) {
            world.violate(.needlessScrub, problem)
          }
          guard case .round(.repaired(let round, _)) = message.body else { continue }
          world.observer.holders.repaired(message.partition, in: round, process.map)
        case .holder(let message): world.observer.holders.sends(message, from: index)
        case .verification(let message): world.observer.verification.sent(message)
        case .clock, .saga, .move, .disk, .heartbeat, .port, .catchUp, .vitals: continue
        }
      }
    }
    world.collectFindings()
  }

  /// Passes the log writes and events of one event loop iteration to the checks.
  func observe(_ carried: NodeOutputs) {
    world.observer.raft.turn(
      of: id, persists: carried.persists.map { ($0.number, $0.records) }, events: carried.events)
    for event in carried.events { world.observe(event, by: index) }
    checkVerification(carried.events)
    world.collectFindings()
    observeElections(carried.events)
    guard world.options.profile.changesMembers else { return }
    world.observer.moveSteps.written(carried.persists, by: index, at: world.time)
    for case .role(let group, .leader, let term, _) in carried.events {
      let problem = world.observer.votes.problem(
        withLeader: index, of: group, in: term, world.observer.raft)
      if let problem { world.violate(.electionQuorum, problem) }
    }
  }

  func observeElections(_ events: [NodeEvent]) {
    for case .role(let group, .leader, let term, _) in events {
      world.observer.elapsed.elected(in: group, term: term, at: world.time)
    }
  }

  func replicaID(in group: GroupID) -> ReplicaID? {
    world.observer.raft.groups[Int(group.rawValue)].identities.present[index]
  }

  /// Records a verdict, and sometimes damages the replica that has applied the entries.
  func damage(after result: ApplyResult) throws(StorageError) {
    world.observer.damage.applied(result, by: replicaID(in: result.group))
    let key = StateKey(result.group, result.generation)
    if world.time < world.loadEnds {
      guard random.chance(1, in: result.group == .meta ? 20 : 400) else { return }
    } else {
      // A lost disk can leave two voters that differ. Only an operator can resolve that.
      guard let members = process.map?.members, let set = process.map?.replicaSet(of: key.group),
        members.live(of: set.voters).count.isMultiple(of: 2),
        ReplicaDamage.isDamaged(key, in: state.machines.store)
      else { return }
    }
    try ReplicaDamage.toggle(on: key, in: state.machines.store)
  }

  /// Unless the run damages replicas, any divergence alarm is false.
  private func checkVerification(_ events: [NodeEvent]) {
    for event in events {
      switch event {
      case .note(.error, _) where !world.options.profile.damagesReplicas:
        guard let alarm = process.withCore({ $0.divergenceAlarm }) ?? nil else { continue }
        world.violate(.verification, "\(id) raised an alarm: \(alarm.message)")
      case .configuration(let group, _, let configuration):
        guard world.observer.raft.groups[Int(group.rawValue)].replicas[index].isLeader,
          let problem = world.observer.verification.problem(with: configuration, of: group)
        else { continue }
        world.violate(.verification, problem)
      default: continue
      }
    }
  }

  /// Checks that a tick has handled all expired connection timeouts. Runs on one tick in eight.
  func checkDeadlines(now: Instant) {
    guard isRunning, world.options.checksLinks, world.time / 10_000_000 % 8 == 0,
      let broken = process.withCore({ $0.brokenLinkInvariant(now: now, isAfterTick: true) })
    else { return }
    world.violate(.linkInvariant, "\(id): \(broken)")
  }
}
