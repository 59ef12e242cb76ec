internal import KVBase
internal import KVCommand
internal import KVWire

/// Splits multi-gets, scans and the ending of the client's sessions into sub-calls, called parts,
/// that go to one Raft group each. A method that returns an outcome has completed the whole call.
///
/// The parts of a read follow its `CutSearch`, which can postpone them, ask for rounds of requests
/// without records, and have the read start over.
struct CallSplitter: Sendable {
  private var composites = Composites()
  /// The source of `CutRequest.reader`.
  private var random: SeededRandom
  private(set) var lostCuts: Int = 0

  init(random: SeededRandom) { self.random = random }

  private mutating func addPart(
    _ work: Work, to slot: Int32, on holder: NodeID? = nil, _ routes: RouteTable,
    _ calls: inout CallTable
  ) {
    var part = Call(
      parent: calls.ref(slot), work: work, options: calls[slot].options, began: calls[slot].began,
      deadline: calls[slot].deadline, keyspace: calls[slot].keyspace)
    let composite = calls[slot].composite
    part.cut = composites.cutRequest(for: work, routes, composite)
    if let holder { part.direct(to: holder) }
    if CutFault.unconfirmedPosition.isPlanted, part.cut != nil { part.options.consistency = .stale }
    if CutFault.positionNotReached.isPlanted, part.cut?.value.step == .read {
      part.options.consistency = .stale
    }
    composites.add(calls.insert(part), to: composite)
  }

  /// Discards the parts and the results of a call.
  mutating func end(_ composite: Int32, _ calls: inout CallTable) {
    for part in composites.end(composite) where calls.isLive(part) { calls.remove(part.slot) }
  }

  private mutating func discard(partsOf slot: Int32, _ calls: inout CallTable) {
    end(calls[slot].composite, &calls)
    calls[slot].composite = -1
  }

  /// Discards the parts of a multi-get or a scan, and resolves its keyspace again. Returns `false`
  /// for a later page of a scan, whose earlier pages were of the old keyspace.
  mutating func startOver(_ slot: Int32, _ calls: inout CallTable) -> Bool {
    if case .scan(let query) = calls[slot].work, query.token != nil || query.readAhead != nil {
      return false
    }
    discard(partsOf: slot, &calls)
    calls.makeReady(slot)
    return true
  }

  /// `found` is the search of a call that must read again, because it has found another cut.
  mutating func split(
    _ slot: Int32, in keyspace: KeyspaceDescriptor, at found: CutSearch? = nil,
    _ routes: RouteTable, _ calls: inout CallTable
  ) -> Outcome? {
    calls.waitForParts(slot)
    let start = ReadStart(
      keyspace: keyspace, request: calls[slot].cutRequest(reader: random.next() | 1),
      cut: calls[slot].options.cut, found: found)
    switch calls[slot].work {
    case .multiGet(let keys): return beginMultiGet(slot, keys, start, routes, &calls)
    case .scan(let query): return beginScan(slot, query, start, routes, &calls)
    case .cut(.open(let keys)): return beginCut(slot, keys, start, routes, &calls)
    case .cut(.notify(let step, let cut)):
      notify(step, cut, for: slot, &calls)
      return .page(ScanPage(records: [], next: nil))
    default: preconditionFailure("a \(calls[slot].work.name) cannot be split")
    }
  }

  mutating func endSessions(
    _ sessions: [(group: Int, client: ClientID)], for slot: Int32, _ routes: RouteTable,
    _ calls: inout CallTable
  ) -> Outcome? {
    calls.waitForParts(slot)
    calls[slot].composite = composites.beginEndSessions()
    for (group, client) in sessions {
      addPart(.endSession(client, group: group), to: slot, routes, &calls)
    }
    return composites.outcome(calls[slot].composite)
  }

  /// Records the outcome of a part of the call in `slot`. If the part failed, the whole call fails
  /// too, unless the part was only ending a client session. The group evicts that session when it
  /// needs the space.
  mutating func finished(
    _ part: CallRef, _ work: Work, _ outcome: Outcome, of slot: Int32, _ routes: RouteTable,
    _ calls: inout CallTable
  ) -> Outcome? {
    let composite = calls[slot].composite
    switch work {
    case .endSession: break
    case .gets(_, let positions):
      guard composites.receive(outcome, at: positions, for: composite) else { return outcome }
      composites[cutOf: composite]?.noteUncutResponse()
    default: return outcome
    }
    composites.remove(part, from: composite)
    return advance(slot, routes, &calls)
  }

  /// Returns the call's outcome if it is complete. Otherwise sends the requests that are due.
  private mutating func advance(_ slot: Int32, _ routes: RouteTable, _ calls: inout CallTable)
    -> Outcome?
  {
    let composite = calls[slot].composite
    switch composites.isIdle(composite) ? composites[cutOf: composite]?.endRound() : nil {
    case .proceed, nil: break
    case .sendRound: sendRound(for: slot, routes, &calls)
    case .readAgain: return restart(slot, keepingCut: true, routes, &calls)
    case .startOver: return restart(slot, keepingCut: false, routes, &calls)
    }
    switch composites[cutOf: composite]?.phase {
    case .recording, .listing: return nil
    case .uncut, .fixed: resumePostponed(of: slot, routes, &calls)
    case .opening, nil: break
    }
    if let outcome = composites.outcome(composite) {
      if let cut = composites.cutToRelease(after: outcome, composite),
        calls[slot].options.cut == nil
      {
        notify(.release, cut, for: slot, &calls)
      }
      return outcome
    }
    while let (partition, command) = composites.nextRequest(composite) {
      addPart(.page(command, partition: partition), to: slot, routes, &calls)
    }
    return nil
  }

  /// Merges the pages with which `peer` has answered the part in `slot`. The partitions that the
  /// response omits are requested again, one by one. Returns the call to finish, if any.
  mutating func merge(
    _ pages: [ReceivedPage], of slot: Int32, from peer: Int, _ peers: PeerTable,
    _ routes: RouteTable, _ calls: inout CallTable, now: Instant
  ) -> (slot: Int32, outcome: Outcome)? {
    let part = calls.ref(slot)
    let work = calls[slot].work
    let readsRecords = calls[slot].cut?.value.step.readsRecords ?? true
    let parent = calls[slot].parent
    calls.remove(slot)
    guard let parent, calls.isLive(parent) else { return nil }
    let composite = calls[parent.slot].composite
    composites.remove(part, from: composite)
    var missing = if case .gets = work { pages.map(\.partition) } else { work.pagePartitions }
    for var page in pages {
      page.convertDeadlines(at: now)
      guard let at = missing.firstIndex(of: page.partition) else {
        return (parent.slot, .rejected(page.failure(of: peers.name(of: peer))))
      }
      missing.remove(at: at)
      switch composites[cutOf: composite]?.note(page) ?? .use {
      case .use:
        guard readsRecords, !composites.receive(page, for: work, composite) else { continue }
        return (parent.slot, .rejected(page.failure(of: peers.name(of: peer))))
      case .postpone:
        composites[cutOf: composite]?.postponed.append(work.restricted(to: page.partition))
      case .ask(let holder):
        addPart(work.restricted(to: page.partition), to: parent.slot, on: holder, routes, &calls)
      case .lost:
        return restart(parent.slot, keepingCut: false, routes, &calls).map { (parent.slot, $0) }
      }
    }
    if readsRecords { composites.requestAgain(missing, for: composite) }
    for partition in missing where !readsRecords {
      addPart(work.restricted(to: partition), to: parent.slot, routes, &calls)
    }
    return advance(parent.slot, routes, &calls).map { (parent.slot, $0) }
  }

  // MARK: Multi-get

  private mutating func beginMultiGet(
    _ slot: Int32, _ keys: [Bytes], _ start: ReadStart, _ routes: RouteTable,
    _ calls: inout CallTable
  ) -> Outcome? {
    let keyspace = start.keyspace
    var byPartition: [[Int32]] = Array(repeating: [], count: routes.partitions)
    for (position, key) in keys.enumerated() {
      byPartition[routes.group(of: key, in: keyspace) - 1].append(Int32(position))
    }
    let partitions = byPartition.indices.lazy.filter { [byPartition] in !byPartition[$0].isEmpty }
    guard let search = start.search(KeyRange(key: keys.first ?? Bytes()), in: partitions) else {
      return .rejected(.scanExpired)
    }
    // A session read in an ap keyspace carries the version last seen for its key, so each key needs
    // its own request.
    let isByKey = keyspace.mode == .ap && calls[slot].options.consistency == .session
    if let most = calls[slot].options.replyLimit, (isByKey ? keys.count : partitions.count) > most {
      return .rejected(Failure(.resourceExhausted, .none, notStarted: true, "too many replies"))
    }
    calls[slot].composite = composites.beginMultiGet(keys: keys.count, mode: keyspace.mode)
    composites[cutOf: calls[slot].composite] = search
    let limit = isByKey ? 1 : Limits.multiGetKeys
    for positions in byPartition {
      for start in stride(from: 0, to: positions.count, by: limit) {
        let part = Array(positions[start...].prefix(limit))
        addPart(.gets(keys: part.map { keys[Int($0)] }, positions: part), to: slot, routes, &calls)
      }
    }
    return advance(slot, routes, &calls)
  }

  /// Replaces one request of a multi-get by two requests with half the keys each.
  mutating func halve(_ slot: Int32, _ routes: RouteTable, _ calls: inout CallTable) {
    guard case .gets(let keys, let positions) = calls[slot].work, let parent = calls[slot].parent
    else { preconditionFailure("a \(calls[slot].work.name) is not a part of a multi-get") }
    composites.remove(calls.ref(slot), from: calls[parent.slot].composite)
    calls.remove(slot)
    for half in [0..<keys.count / 2, keys.count / 2..<keys.count] {
      let work = Work.gets(keys: Array(keys[half]), positions: Array(positions[half]))
      addPart(work, to: parent.slot, routes, &calls)
    }
  }

  // MARK: Scan

  private mutating func beginScan(
    _ slot: Int32, _ query: ScanQuery, _ start: ReadStart, _ routes: RouteTable,
    _ calls: inout CallTable
  ) -> Outcome? {
    let keyspace = start.keyspace
    var query: ScanQuery = query
    query.hasSetRows = keyspace.apSettings.conflict == .set
    var start = start
    var after: Bytes?
    if let token = query.token {
      var problem: String?
      do {
        let decoded = try PageToken(decoding: token)
        problem = decoded.problem(keyspace: keyspace.id, query: query)
        after = decoded.lastKey
        start.cut = query.cut ?? decoded.cut ?? start.cut
      } catch {
        problem = "\(error)"
      }
      if let problem {
        let message = "the page token is not valid for this scan: \(problem)"
        return .rejected(Failure(.invalidArgument, .malformed, notStarted: true, message))
      }
    }
    let range = KeyRange(from: query.from, to: query.to)
    let partitions: Range<Int> = routes.partitions(of: range, in: keyspace)
    guard let search = start.search(range, in: partitions) else { return .rejected(.scanExpired) }
    calls[slot].composite = composites.beginScan(
      keyspace: keyspace.id, mode: keyspace.mode, query, partitions: partitions, after: after)
    composites[cutOf: calls[slot].composite] = search
    if query.readAhead == nil, keyspace.mode == .cp, partitions.count > 1, !keyspace.id.isInternal,
      calls[slot].options.consistency != .session, !calls[slot].options.includesPending
    {
      requestFirstPages(of: Self.byLeader(routes), for: slot, routes, &calls)
    }
    return advance(slot, routes, &calls)
  }

  private static func byLeader(_ routes: RouteTable) -> [[Int]] {
    routes.partitionsByLeader(limit: ScanCommand.maximumOtherPartitions + 1)
  }

  /// Each leader gets one request for all its partitions.
  private mutating func requestFirstPages(
    of lists: [[Int]], for slot: Int32, _ routes: RouteTable, _ calls: inout CallTable
  ) {
    for partitions in lists where partitions.count > 1 {
      guard let command = composites.firstRequest(of: partitions, calls[slot].composite) else {
        continue
      }
      addPart(.page(command, partition: partitions[0]), to: slot, routes, &calls)
    }
  }

  // MARK: Cuts

  private mutating func beginCut(
    _ slot: Int32, _ keys: [Bytes], _ start: ReadStart, _ routes: RouteTable,
    _ calls: inout CallTable
  ) -> Outcome? {
    var isRead = [Bool](repeating: false, count: routes.partitions)
    for key in keys { isRead[routes.group(of: key, in: start.keyspace) - 1] = true }
    let partitions = isRead.indices.filter { isRead[$0] }
    guard let search = start.search(KeyRange(key: keys.first ?? Bytes()), in: partitions) else {
      return .rejected(.scanExpired)
    }
    calls[slot].composite = composites.beginCut()
    composites[cutOf: calls[slot].composite] = search
    if search?.phase == .opening { sendRound(for: slot, routes, &calls) }
    return advance(slot, routes, &calls)
  }

  /// Sends the search's current step, which reads no records, to each of its partitions.
  private mutating func sendRound(for slot: Int32, _ routes: RouteTable, _ calls: inout CallTable) {
    guard let search = composites[cutOf: calls[slot].composite] else { return }
    var isDue = [Bool](repeating: false, count: routes.partitions)
    for partition in search.partitions { isDue[partition] = true }
    // The second kind of list has the partitions whose leaders are unknown.
    for list in Self.byLeader(routes) + search.partitions.map({ [$0] }) {
      let due = list.filter { exchange(&isDue[$0], with: false) }
      guard !due.isEmpty else { continue }
      addPart(.step(on: due, of: search.keyspace.id, search.range), to: slot, routes, &calls)
    }
  }

  /// Repeats the first requests that have met a lock.
  private mutating func resumePostponed(
    of slot: Int32, _ routes: RouteTable, _ calls: inout CallTable
  ) {
    let composite = calls[slot].composite
    guard let works = composites[cutOf: composite]?.takePostponed(), !works.isEmpty else { return }
    guard case .scan = calls[slot].work else {
      for work in works { addPart(work, to: slot, routes, &calls) }
      return
    }
    let partitions = works.flatMap(\.pagePartitions)
    composites.requestAgain(partitions, for: composite)
    let lists = Self.byLeader(routes).map { $0.filter(partitions.contains) }
    requestFirstPages(of: lists, for: slot, routes, &calls)
  }

  /// Discards the results of a read. It fails if earlier calls have returned records of its cut.
  private mutating func restart(
    _ slot: Int32, keepingCut: Bool, _ routes: RouteTable, _ calls: inout CallTable
  ) -> Outcome? {
    if !keepingCut { lostCuts += 1 }
    guard let search = composites[cutOf: calls[slot].composite], search.isOwn else {
      return .rejected(.scanExpired)
    }
    discard(partsOf: slot, &calls)
    return split(slot, in: search.keyspace, at: keepingCut ? search : nil, routes, &calls)
  }

  private func notify(
    _ step: CutRequest.Step, _ cut: ReadCut, for slot: Int32, _ calls: inout CallTable
  ) {
    for notice in calls[slot].notices(step, to: cut, parent: calls.ref(slot)) {
      _ = calls.insert(notice)
    }
  }
}

/// The state with which a multi-get or a page of a scan begins.
private struct ReadStart {
  let keyspace: KeyspaceDescriptor
  /// See `Call.cutRequest`.
  let request: CutRequest?
  /// The cut of earlier calls.
  var cut: ReadCut?
  let found: CutSearch?

  /// Returns `.some(nil)` if the read needs no search, and `.none` if `cut` does not suit it.
  func search(_ range: KeyRange, in partitions: some Sequence<Int>) -> CutSearch?? {
    guard found == nil, let request else { return .some(found) }
    guard let cut, request.step != .uncut else {
      return CutSearch(request, keyspace, range, partitions: partitions)
    }
    return CutSearch(request, keyspace, range, partitions: partitions, in: cut).map { $0 }
  }
}
