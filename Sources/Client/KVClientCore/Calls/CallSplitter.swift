internal import KVBase
internal import KVCommand
internal import KVWire

/// Splits multi-gets, scans and the ending of the client's sessions into sub-calls, called parts,
/// that go to one Raft group each. A method that returns an outcome has completed the whole call.
struct CallSplitter: Sendable {
  private var composites = Composites()

  private mutating func addPart(_ work: Work, to slot: Int32, _ calls: inout CallTable) {
    let part = Call(
      parent: calls.ref(slot), work: work, options: calls[slot].options, began: calls[slot].began,
      deadline: calls[slot].deadline, keyspace: calls[slot].keyspace)
    let composite = calls[slot].composite
    composites.add(calls.insert(part), to: composite)
  }

  /// Discards the parts and the results of a call.
  mutating func end(_ composite: Int32, _ calls: inout CallTable) {
    for part in composites.end(composite) where calls.isLive(part) { calls.remove(part.slot) }
  }

  /// Discards the parts of a multi-get or a scan, and resolves its keyspace again. Returns `false`
  /// for a later page of a scan, whose earlier pages were of the old keyspace.
  mutating func startOver(_ slot: Int32, _ calls: inout CallTable) -> Bool {
    if case .scan(let query) = calls[slot].work, query.token != nil || query.readAhead != nil {
      return false
    }
    end(calls[slot].composite, &calls)
    calls[slot].composite = -1
    calls.makeReady(slot)
    return true
  }

  mutating func split(
    _ slot: Int32, in keyspace: KeyspaceDescriptor, _ routes: RouteTable, _ calls: inout CallTable
  ) -> Outcome? {
    calls.waitForParts(slot)
    switch calls[slot].work {
    case .multiGet(let keys): return beginMultiGet(slot, keys, in: keyspace, routes, &calls)
    case .scan(let query): return beginScan(slot, query, in: keyspace, routes, &calls)
    default: preconditionFailure("a \(calls[slot].work.name) cannot be split")
    }
  }

  mutating func endSessions(
    _ sessions: [(group: Int, client: ClientID)], for slot: Int32, _ calls: inout CallTable
  ) -> Outcome? {
    calls.waitForParts(slot)
    calls[slot].composite = composites.beginEndSessions()
    for (group, client) in sessions { addPart(.endSession(client, group: group), to: slot, &calls) }
    return composites.outcome(calls[slot].composite)
  }

  /// Records the outcome of a part. If the part failed, the whole call fails too, unless the part
  /// was only ending a client session. The group evicts that session when it needs the space.
  mutating func finished(_ part: CallRef, _ work: Work, _ outcome: Outcome, of composite: Int32)
    -> Outcome?
  {
    switch work {
    case .endSession: break
    case .gets(_, let positions):
      guard composites.receive(outcome, at: positions, for: composite) else { return outcome }
    default: return outcome
    }
    composites.remove(part, from: composite)
    return composites.outcome(composite)
  }

  // MARK: Multi-get

  private mutating func beginMultiGet(
    _ slot: Int32, _ keys: [Bytes], in keyspace: KeyspaceDescriptor, _ routes: RouteTable,
    _ calls: inout CallTable
  ) -> Outcome? {
    calls[slot].composite = composites.beginMultiGet(keys: keys.count, mode: keyspace.mode)
    // A session read in an ap keyspace carries the version last seen for its key, so each key needs
    // its own request.
    let isByKey = keyspace.mode == .ap && calls[slot].options.consistency == .session
    let limit = isByKey ? 1 : Limits.multiGetKeys
    var byGroup: [[Int32]] = Array(repeating: [], count: routes.partitions + 1)
    for (position, key) in keys.enumerated() {
      byGroup[routes.group(of: key, in: keyspace)].append(Int32(position))
    }
    for positions in byGroup {
      for start in stride(from: 0, to: positions.count, by: limit) {
        let part = Array(positions[start...].prefix(limit))
        addPart(.gets(keys: part.map { keys[Int($0)] }, positions: part), to: slot, &calls)
      }
    }
    return composites.outcome(calls[slot].composite)
  }

  /// Replaces one request of a multi-get by two requests with half the keys each.
  mutating func halve(_ slot: Int32, _ calls: inout CallTable) {
    guard case .gets(let keys, let positions) = calls[slot].work, let parent = calls[slot].parent
    else { preconditionFailure("a \(calls[slot].work.name) is not a part of a multi-get") }
    composites.remove(calls.ref(slot), from: calls[parent.slot].composite)
    calls.remove(slot)
    for half in [0..<keys.count / 2, keys.count / 2..<keys.count] {
      let work = Work.gets(keys: Array(keys[half]), positions: Array(positions[half]))
      addPart(work, to: parent.slot, &calls)
    }
  }

  // MARK: Scan

  private mutating func beginScan(
    _ slot: Int32, _ query: ScanQuery, in keyspace: KeyspaceDescriptor, _ routes: RouteTable,
    _ calls: inout CallTable
  ) -> Outcome? {
    var after: Bytes?
    if let token = query.token {
      var problem: String?
      do {
        let decoded = try PageToken(decoding: token)
        problem = decoded.problem(keyspace: keyspace.id, query: query)
        after = decoded.lastKey
      } catch {
        problem = "\(error)"
      }
      if let problem {
        let message = "the page token is not valid for this scan: \(problem)"
        return .rejected(Failure(.invalidArgument, .malformed, notStarted: true, message))
      }
    }
    let composite = composites.beginScan(
      keyspace: keyspace.id, mode: keyspace.mode, query,
      partitions: routes.partitions(of: keyspace), after: after)
    calls[slot].composite = composite
    if query.readAhead == nil, keyspace.mode == .cp, keyspace.pinnedPartition == nil,
      !keyspace.id.isInternal, calls[slot].options.consistency != .session,
      !calls[slot].options.includesPending
    {
      // Each leader gets one request for all its partitions.
      for partitions in routes.partitionsByLeader(limit: ScanCommand.maximumOtherPartitions + 1) {
        guard partitions.count > 1, let command = composites.firstRequest(of: partitions, composite)
        else { continue }
        addPart(.page(command, partition: partitions[0]), to: slot, &calls)
      }
    }
    return continueScan(slot, &calls)
  }

  /// Returns the scan's page if it is complete. Otherwise requests more records.
  private mutating func continueScan(_ slot: Int32, _ calls: inout CallTable) -> Outcome? {
    if let outcome = composites.outcome(calls[slot].composite) { return outcome }
    while let (partition, command) = composites.nextRequest(calls[slot].composite) {
      addPart(.page(command, partition: partition), to: slot, &calls)
    }
    return nil
  }

  /// Merges the pages with which `peer` has answered the part in `slot`. The partitions that the
  /// response omits are requested again, one by one. Returns the call to finish, if any.
  mutating func merge(
    _ pages: [(partition: Int, page: PartitionPage, more: Bool)], of slot: Int32, from peer: Int,
    _ peers: PeerTable, _ calls: inout CallTable
  ) -> (slot: Int32, outcome: Outcome)? {
    guard let parent = calls[slot].parent, calls.isLive(parent),
      case .page(let scan, let first) = calls[slot].work
    else {
      calls.remove(slot)
      return nil
    }
    let composite = calls[parent.slot].composite
    var missing = [first] + scan.otherPartitions.map { Int($0.rawValue) }
    for (partition, page, more) in pages {
      guard let at = missing.firstIndex(of: partition),
        composites.receive(page, more: more, of: partition, for: composite)
      else {
        let failure = Failure(
          .internal, .none, notStarted: true,
          "\(peers.name(of: peer)) returned out-of-order keys in a scan of partition \(partition)")
        return (slot, .rejected(failure))
      }
      missing.remove(at: at)
    }
    composites.requestAgain(missing, for: composite)
    composites.remove(calls.ref(slot), from: composite)
    calls.remove(slot)
    return continueScan(parent.slot, &calls).map { (parent.slot, $0) }
  }
}
