internal import KVBase
internal import KVCommand
internal import KVWire

/// Collects the results of composite calls. A composite call is split into sub-calls, called parts,
/// each of which is a request to one Raft group. Each composite call has a slot, which is a
/// reusable index into an array.
///
/// A multi-get has at least one part for each group that holds some of its keys, and is complete
/// when no part is left. A scan merges pages from all partitions and adds parts as it needs more
/// records. Ending sessions has no results to collect.
struct Composites: Sendable {
  /// The results of a multi-get, in the order of its keys.
  private struct MultiGetResults<Answer: Sendable, Receipt: Sendable>: Sendable {
    var results: [Answer]
    var receipts: [Receipt] = []

    mutating func add(_ some: [Answer], at positions: [Int32], _ receipts: [Receipt]) {
      for (answer, position) in zip(some, positions) { results[Int(position)] = answer }
      self.receipts += receipts
    }
  }

  private enum Progress: Sendable {
    case free
    case gets(MultiGetResults<Record?, Receipt>)
    case scan(ScanMerge<ScannedRecord>)
    case endSessions
    /// The call only looks for a cut.
    case cut
    /// The equivalents of `gets` and `scan` for ap keyspaces.
    case apGets(MultiGetResults<FoundValues, APReceipt>)
    case apScan(ScanMerge<FoundKey>)
  }

  private struct Composite: Sendable {
    var progress: Progress
    /// The sub-calls that are still in progress.
    var parts: [CallRef] = []
    var cut: CutSearch?
  }

  private var slots: [Composite] = []
  private var free: [Int32] = []

  // MARK: Starting and ending

  mutating func beginMultiGet(keys: Int, mode: KeyspaceMode) -> Int32 {
    switch mode {
    case .cp: begin(.gets(MultiGetResults(results: Array(repeating: nil, count: keys))))
    case .ap:
      begin(
        .apGets(
          MultiGetResults(
            results: Array(repeating: FoundValues(values: [], context: Bytes()), count: keys))))
    }
  }

  /// Starts merging one page of a scan. `after` is the last key of the previous page.
  mutating func beginScan(
    keyspace: KeyspaceID, mode: KeyspaceMode, _ query: ScanQuery, partitions: Range<Int>,
    after: Bytes?
  ) -> Int32 {
    switch (query.readAhead, mode) {
    case (.records(let merge), _): begin(.scan(merge.resumed(limit: query.limit)))
    case (.keys(let merge), _): begin(.apScan(merge.resumed(limit: query.limit)))
    case (nil, .cp):
      begin(
        .scan(
          ScanMerge(keyspace: keyspace, query: query, partitions: partitions, after: after)))
    case (nil, .ap):
      begin(
        .apScan(
          ScanMerge(keyspace: keyspace, query: query, partitions: partitions, after: after)))
    }
  }

  mutating func beginEndSessions() -> Int32 { begin(.endSessions) }
  mutating func beginCut() -> Int32 { begin(.cut) }

  private mutating func begin(_ progress: Progress) -> Int32 {
    if let slot = free.popLast() {
      slots[Int(slot)] = Composite(progress: progress)
      return slot
    }
    slots.append(Composite(progress: progress))
    return Int32(slots.count - 1)
  }

  /// Frees the state of a finished multi-get, scan or `endSessions` call. Returns its sub-calls
  /// that are still in progress, which the caller discards.
  mutating func end(_ slot: Int32) -> [CallRef] {
    let parts = slots[Int(slot)].parts
    slots[Int(slot)] = Composite(progress: .free)
    free.append(slot)
    return parts
  }

  // MARK: Parts

  mutating func add(_ part: CallRef, to slot: Int32) { slots[Int(slot)].parts.append(part) }

  mutating func remove(_ part: CallRef, from slot: Int32) {
    slots[Int(slot)].parts.removeAll { $0 == part }
  }

  func isIdle(_ slot: Int32) -> Bool { slots[Int(slot)].parts.isEmpty }

  // MARK: Cuts

  subscript(cutOf slot: Int32) -> CutSearch? {
    _read { yield slots[Int(slot)].cut }
    _modify { yield &slots[Int(slot)].cut }
  }

  mutating func cutRequest(for work: Work, _ routes: RouteTable, _ slot: Int32)
    -> CutRequest.Shared?
  {
    slots[Int(slot)].cut?.request { keyspace in
      guard case .gets(let keys, _) = work else { return work.pagePartitions.sorted() }
      return [routes.group(of: keys[0], in: keyspace) - 1]
    }
  }

  /// Returns the call's cut if it has views that no further page will need.
  mutating func cutToRelease(after outcome: Outcome, _ slot: Int32) -> ReadCut? {
    guard slots[Int(slot)].cut?.awaitsRelease == true else { return nil }
    if case .page(let page) = outcome, page.cut != nil { return nil }
    return slots[Int(slot)].cut?.cut.flatMap { $0.needsRelease ? $0 : nil }
  }

  // MARK: Results

  /// Returns the combined outcome of a call's sub-calls, or `nil` if more results are needed.
  func outcome(_ slot: Int32) -> Outcome? {
    let isIdle = isIdle(slot)
    switch slots[Int(slot)].progress {
    case .gets(let all) where isIdle: return .records(all.results, all.receipts)
    case .apGets(let all) where isIdle: return .valuesOfKeys(all.results, all.receipts)
    case .scan(let merge) where merge.isDone:
      var page = merge.page(in: slots[Int(slot)].cut?.cut)
      page.keyCounts = slots[Int(slot)].cut?.keyCounts ?? []
      return .page(page)
    case .apScan(let merge) where merge.isDone: return .keyPage(merge.page(in: nil))
    case .endSessions where isIdle: return .sessionsEnded
    case .cut where isIdle:
      var page = ScanPage<ScannedRecord>(records: [], next: nil)
      page.cut = slots[Int(slot)].cut?.cut
      return .page(page)
    case .gets, .apGets, .scan, .apScan, .endSessions, .cut, .free: return nil
    }
  }

  /// Moves the results collected so far out of `slots`, so that mutating their arrays does not
  /// trigger copy-on-write. The caller must store them back.
  private mutating func take(_ slot: Int32) -> Progress {
    exchange(&slots[Int(slot)].progress, with: .free)
  }

  /// Records the results of one request of a multi-get. `positions` holds the index of each result
  /// in the caller's key list. Returns `false` if `outcome` is not a successful multi-get result.
  mutating func receive(_ outcome: Outcome, at positions: [Int32], for slot: Int32) -> Bool {
    switch take(slot) {
    case .gets(var all):
      defer { slots[Int(slot)].progress = .gets(all) }
      guard case .records(let answers, let receipts) = outcome else { return false }
      all.add(answers, at: positions, receipts)
    case .apGets(var all):
      defer { slots[Int(slot)].progress = .apGets(all) }
      guard case .valuesOfKeys(let answers, let receipts) = outcome else { return false }
      all.add(answers, at: positions, receipts)
    case let other:
      slots[Int(slot)].progress = other
      return false
    }
    return true
  }

  /// Returns the scan's next request, or `nil` if it needs none now or already has
  /// `ClientLimits.scanFanOut` requests in flight.
  mutating func nextRequest(_ slot: Int32) -> (partition: Int, command: ScanCommand)? {
    guard slots[Int(slot)].parts.count < ClientLimits.scanFanOut else { return nil }
    switch take(slot) {
    case .scan(var merge):
      defer { slots[Int(slot)].progress = .scan(merge) }
      return merge.nextRequest()
    case .apScan(var merge):
      defer { slots[Int(slot)].progress = .apScan(merge) }
      return merge.nextRequest()
    case let other:
      slots[Int(slot)].progress = other
      return nil
    }
  }

  /// See `ScanMerge.firstRequest`. Also returns `nil` at `ClientLimits.scanFanOut`.
  mutating func firstRequest(of partitions: [Int], _ slot: Int32) -> ScanCommand? {
    guard slots[Int(slot)].parts.count < ClientLimits.scanFanOut else { return nil }
    return withCPScan(slot) { $0.firstRequest(of: partitions) }
  }

  mutating func requestAgain(_ partitions: [Int], for slot: Int32) {
    if !partitions.isEmpty { withCPScan(slot) { $0.requestAgain(partitions) } }
  }

  private mutating func withCPScan<Value>(
    _ slot: Int32, _ body: (inout ScanMerge<ScannedRecord>) -> Value
  ) -> Value {
    guard case .scan(var merge) = take(slot) else {
      preconditionFailure("the call in slot \(slot) is not a cp scan")
    }
    defer { slots[Int(slot)].progress = .scan(merge) }
    return body(&merge)
  }

  /// Merges a page from one partition. Returns `false` if its keys are out of order or out of
  /// bounds.
  mutating func receive(_ page: ReceivedPage, for work: Work, _ slot: Int32) -> Bool {
    let partition = page.partition
    let more = page.more
    switch page.contents {
    case .records(let records, let receipt):
      guard case .gets(_, let positions) = work else {
        return withCPScan(slot) { $0.receive(partition: partition, records, more: more) }
      }
      let found = records.map { $0.isBoundary ? nil : $0.record }
      return found.count == positions.count
        && receive(.records(found, [receipt]), at: positions, for: slot)
    case .keys(let keys):
      guard case .apScan(var merge) = take(slot) else {
        preconditionFailure("unexpected ap page: the call in slot \(slot) is not an ap scan")
      }
      defer { slots[Int(slot)].progress = .apScan(merge) }
      return merge.receive(partition: partition, keys, more: more)
    }
  }
}
