internal import KVBase
internal import KVCommand
internal import KVWire

/// Composite calls: multi-gets, scans, and ending the client's sessions. Each is split into
/// sub-calls, called parts, that go to one Raft group each.
extension ClientCore {
  private mutating func addPart(_ slot: Int32, _ work: Work) {
    var part = Call()
    part.parent = calls.ref(slot)
    part.work = work
    part.options = calls[slot].options
    part.keyspace = calls[slot].keyspace
    part.began = calls[slot].began
    part.deadline = calls[slot].deadline
    composites.add(calls.insert(part), to: calls[slot].composite)
  }

  /// Discards the parts and results of a multi-get or a scan, and resolves its keyspace again.
  /// Returns `false` for a later page of a scan, whose earlier pages were of the old keyspace.
  mutating func startOver(_ slot: Int32) -> Bool {
    if case .scan(let query) = calls[slot].work, query.token != nil || query.readAhead != nil {
      return false
    }
    for part in composites.end(calls[slot].composite) where calls.isLive(part) {
      calls.remove(part.slot)
    }
    calls[slot].composite = -1
    calls.makeReady(slot)
    return true
  }

  // MARK: Sessions

  mutating func beginEndSessions(_ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs) {
    let left = sessions.endAll(now: now)
    guard !left.isEmpty else { return finish(slot, .sessionsEnded, now, &outputs) }
    calls.waitForParts(slot)
    calls[slot].composite = composites.beginEndSessions()
    for (group, client) in left { addPart(slot, .endSession(client, group: group)) }
  }

  /// Handles a finished request to end the client's session in one Raft group. A failure is ignored
  /// because the group evicts the session when it needs the space.
  mutating func sessionEnded(
    _ part: CallRef, of parent: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    let composite = calls[parent].composite
    composites.remove(part, from: composite)
    if let outcome = composites.outcome(composite) { finish(parent, outcome, now, &outputs) }
  }

  // MARK: Multi-get

  mutating func beginMultiGet(
    _ slot: Int32, _ keys: [Bytes], in keyspace: KeyspaceDescriptor, _ now: Now,
    _ outputs: inout ClientOutputs
  ) {
    let mode = calls[slot].mode
    calls[slot].composite = composites.beginMultiGet(keys: keys.count, mode: mode)
    if keys.isEmpty, let outcome = composites.outcome(calls[slot].composite) {
      finish(slot, outcome, now, &outputs)
      return
    }
    calls.waitForParts(slot)
    // A session read in an ap keyspace carries the version last seen for its key, so each key needs
    // its own request.
    let isByKey = mode == .ap && calls[slot].options.consistency == .session
    let limit = isByKey ? 1 : Limits.multiGetKeys
    var byGroup: [[Int32]] = Array(repeating: [], count: routes.partitions + 1)
    for (position, key) in keys.enumerated() {
      byGroup[routes.group(of: key, in: keyspace)].append(Int32(position))
    }
    for positions in byGroup where !positions.isEmpty {
      var start = 0
      while start < positions.count {
        let end = min(start + limit, positions.count)
        let part = Array(positions[start..<end])
        addPart(slot, .gets(keys: part.map { keys[Int($0)] }, positions: part))
        start = end
      }
    }
  }

  /// Replaces one request of a multi-get by two requests with half the keys each, because the
  /// response would be too large. Returns `false` if the request cannot be split.
  mutating func splitMultiGet(_ slot: Int32) -> Bool {
    guard case .gets(let keys, let positions) = calls[slot].work, keys.count > 1,
      let parent = calls[slot].parent, calls.isLive(parent)
    else { return false }
    let half = keys.count / 2
    composites.remove(calls.ref(slot), from: calls[parent.slot].composite)
    calls.remove(slot)
    addPart(
      parent.slot, .gets(keys: Array(keys[..<half]), positions: Array(positions[..<half])))
    addPart(
      parent.slot, .gets(keys: Array(keys[half...]), positions: Array(positions[half...])))
    return true
  }

  // MARK: Scan

  mutating func beginScan(
    _ slot: Int32, _ query: ScanQuery, in keyspace: KeyspaceDescriptor, _ now: Now,
    _ outputs: inout ClientOutputs
  ) {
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
        let failure = Failure(
          .invalidArgument, .malformed, notStarted: true,
          "the page token is not valid for this scan: \(problem)")
        finish(slot, .rejected(failure), now, &outputs)
        return
      }
    }
    calls.waitForParts(slot)
    calls[slot].composite = composites.beginScan(
      keyspace: keyspace.id, mode: keyspace.mode, query,
      partitions: routes.partitions(of: keyspace), after: after)
    if query.readAhead == nil, keyspace.mode == .cp, keyspace.pinnedPartition == nil,
      !keyspace.id.isInternal, calls[slot].options.consistency != .session,
      !calls[slot].options.includesPending
    {
      requestOncePerLeader(slot)
    }
    continueScan(slot, now, &outputs)
  }

  private mutating func requestOncePerLeader(_ slot: Int32) {
    for partitions in routes.partitionsByLeader(limit: ScanCommand.maximumOtherPartitions + 1) {
      guard partitions.count > 1,
        let command = composites.firstRequest(of: partitions, calls[slot].composite)
      else { continue }
      addPart(slot, .page(command, partition: partitions[0]))
    }
  }

  /// Finishes the scan call if its page of results is complete. Otherwise requests more records
  /// from the partitions.
  private mutating func continueScan(
    _ slot: Int32, _ now: Now, _ outputs: inout ClientOutputs
  ) {
    if let outcome = composites.outcome(calls[slot].composite) {
      finish(slot, outcome, now, &outputs)
      return
    }
    while let (partition, command) = composites.nextRequest(calls[slot].composite) {
      addPart(slot, .page(command, partition: partition))
    }
  }

  /// Merges the pages of one response into the scan that requested them. The partitions that the
  /// response omits are requested again, one by one.
  mutating func pagesArrived(
    _ slot: Int32, _ pages: [(partition: Int, page: PartitionPage, more: Bool)], by peer: Int,
    _ now: Now, _ outputs: inout ClientOutputs
  ) {
    guard let parent = calls[slot].parent, calls.isLive(parent),
      case .page(let scan, let first) = calls[slot].work
    else {
      calls.remove(slot)
      return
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
        return finish(slot, .rejected(failure), now, &outputs)
      }
      missing.remove(at: at)
    }
    composites.requestAgain(missing, for: composite)
    composites.remove(calls.ref(slot), from: composite)
    calls.remove(slot)
    continueScan(parent.slot, now, &outputs)
  }
}
