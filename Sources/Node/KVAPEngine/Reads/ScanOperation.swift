internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// One page of a scan that this replica coordinates. The pages returned by several replicas are
/// merged key by key, up to the last key that all of them cover.
///
/// **Read repair.** As in `ReadOperation`, the client gets a reply only when `needed` replicas hold
/// the merged records, including the tombstones that hide keys from the reply. Each replica is sent
/// the records that it lacks in one message, which is at most a page.
///
/// **Expiry.** If the reply hides an expired value, a replica also counts only once its clock is
/// past the expiry time. The repair message advances that clock, even if it has no records.
struct ScanOperation: Sendable {
  struct Page: Sendable {
    var replica: ReplicaID
    var records: [KeyedRecord]
    /// Whether the replica has more records after this page.
    var more: Bool
    var stable: HybridTime
    /// The time by which the replica checks expiry. See `ExpiryClock`.
    var clock = HybridTime.zero
    /// Covers every expired value that the replica had purged.
    var purge = PurgePoints()
  }

  private struct MergedPage: Sendable {
    var found: [FoundKey] = []
    var more: Bool
    /// The merged record of every key that the reply covers, in scan order.
    var records: [KeyedRecord] = []
    /// The highest stable time of the merged pages, which applies to `records`.
    var stable: HybridTime
    /// The union of the pages' purge points.
    var purge = PurgePoints()
    /// The latest expiry time of the values that the reply hides.
    var expiry = HybridTime.zero
  }

  /// A write-back that the replica has not acknowledged.
  private struct Repair: Sendable {
    let replica: ReplicaID
    let records: [KeyedRecord]
    var dueAt = Instant.zero
  }

  /// The fields that decide about timeouts.
  struct Status {
    let keyspace: KeyspaceID
    let quorum: ReadQuorum
    let level: Consistency
    let deadline: Instant
    /// The first page is the coordinator's own, because it asks the others only afterward.
    let hasPage: Bool
  }

  /// Minimum time before a write-back is retransmitted.
  private static let repairTimeout = TimeAmount.milliseconds(100)

  let request: APRequest
  private(set) var range: RecordRange
  let keysOnly: Bool
  let quorum: ReadQuorum
  let caller: Requester
  private var pages: [Page] = []
  private var merged: MergedPage?
  /// The key at which the range was ended early. It usually belongs to another partition.
  private var boundary: Bytes?
  private var holders: [ReplicaID] = []
  private var repairs: [Repair] = []
  /// The other replicas that were queried. The timeout is longer than for a single-key read,
  /// because a page takes longer to read.
  private var queried = QueriedReplicas(timeout: .seconds(1))
  /// Bytes of records held in memory while the scan waits for other replicas. The merged records
  /// share the buffers of the pages.
  private(set) var heldBytes = 0

  init(
    request: APRequest, range: RecordRange, keysOnly: Bool, quorum: ReadQuorum, caller: Requester
  ) {
    self.request = request
    self.range = range
    self.keysOnly = keysOnly
    self.quorum = quorum
    self.caller = caller
  }

  private var needed: Int { quorum.needed }
  var responders: [ReplicaID] { pages.map(\.replica) }
  var hasFirstAskedResponded: Bool { pages.contains { $0.replica == queried.first } }

  /// It is `mutating` only so that the scan is not copied.
  mutating func status() -> Status {
    Status(
      keyspace: range.keyspace, quorum: quorum, level: request.level, deadline: request.deadline,
      hasPage: !pages.isEmpty)
  }

  /// Ends the range with `key`, as the local page does. It must precede that page, so that the
  /// other replicas are asked for no more.
  mutating func end(at key: Bytes) {
    boundary = key
    if range.descending { range.from = key } else { range.to = KeyOrder.successor(of: key) }
  }

  /// Returns the bytes that the page adds to `heldBytes`.
  @discardableResult
  mutating func add(_ page: Page) -> Int {
    guard !pages.contains(where: { $0.replica == page.replica }) else { return 0 }
    let bytes: Int = needed > 1 ? page.records.reduce(0) { $0 + $1.size } : 0
    pages.append(page)
    heldBytes += bytes
    if let merged { planRepair(of: page, merged) }
    return bytes
  }

  /// Returns the requests for the other replicas that the consistency level requires. In the joint
  /// phase of a replica move, a scan that needs other replicas queries all reachable ones.
  mutating func queryOthers(
    for number: UInt64, in set: QuorumSet, peers: borrowing PeerTable
  ) -> [(APMessage.Body, ReplicaID)] {
    queryMore(set.isJoint ? set.count : needed - 1, for: number, in: set, peers: peers)
  }

  private mutating func queryMore(
    _ count: Int, for number: UInt64, in set: QuorumSet, peers: borrowing PeerTable
  ) -> [(APMessage.Body, ReplicaID)] {
    guard needed > 1 else { return [] }
    return queried.next(count, of: set, peers).map { (.page(operation: number, range), $0) }
  }

  /// Returns the messages of a slow scan. It repeats those that may have been lost, and queries
  /// all further replicas.
  mutating func hedge(_ number: UInt64, in set: QuorumSet, peers: borrowing PeerTable, now: Instant)
    -> [ReplicaAction]
  {
    let delay: TimeAmount = peers.network.delay
    var actions: [ReplicaAction] = dueRepairs(number, delay: delay, now: now)
    for replica in queried.dueForRetry(responders, delay: delay, now: now) {
      actions.append(.send(.page(operation: number, range), to: replica))
    }
    for (query, replica) in queryMore(set.count, for: number, in: set, peers: peers) {
      actions.append(.send(query, to: replica))
    }
    return actions
  }

  // MARK: Read repair

  /// Counts the page's replica as a holder of the merged page, or plans its repair. A page that
  /// arrives after the merge may end earlier. Its replica is then sent the remaining records too.
  private mutating func planRepair(of page: Page, _ merged: MergedPage) {
    var next = 0
    let lacking = merged.records.filter { wanted in
      let answer = response(of: page, for: wanted.name, &next)
      guard answer.record != wanted.record else { return false }
      let all = ReadResponse(
        replica: page.replica, record: wanted.record, stable: merged.stable, purge: merged.purge)
      return !answer.holds(all, isDamaged: !all.lost(by: answer).isEmpty)
    }
    if lacking.isEmpty && page.clock >= merged.expiry
      || APEngineFault.scanWithoutWriteBack.isPlanted
    {
      holders.append(page.replica)
    } else {
      repairs.append(Repair(replica: page.replica, records: lacking))
    }
  }

  /// Returns the write-backs that are new or due for a retransmission. The interval doubles each
  /// time, for the reason given at `ReadMerge.repairsToRetry`. One may be in flight for `delay`.
  mutating func dueRepairs(_ number: UInt64, delay: TimeAmount, now: Instant) -> [ReplicaAction] {
    let transfer = Transfer.read(operation: number).number
    var actions: [ReplicaAction] = []
    for (at, repair) in repairs.enumerated() where now.earlier(by: delay) >= repair.dueAt {
      repairs[at].dueAt = now + max(now - quorum.startedAt, Self.repairTimeout)
      let body = APMessage.Body.merge(transfer: transfer, repair.records)
      actions.append(.send(body, to: repair.replica, stable: merged?.stable))
    }
    return actions
  }

  mutating func repairAcknowledged(_ replica: ReplicaID, clock: HybridTime) {
    guard let merged, clock >= merged.expiry,
      let at = repairs.firstIndex(where: { $0.replica == replica })
    else { return }
    repairs.remove(at: at)
    holders.append(replica)
  }

  // MARK: Merging

  /// Merges the pages once enough replicas have responded, and returns the result once enough
  /// replicas hold it. Until then, the caller must send `dueRepairs`.
  mutating func result(at time: HybridTime, _ set: QuorumSet) -> (found: [FoundKey], more: Bool)? {
    if merged == nil {
      guard needed == 1 ? !pages.isEmpty : set.isMet(request.level, by: responders) else {
        return nil
      }
      let all = mergePages(at: time)
      merged = all
      if needed > 1 { for page in pages { planRepair(of: page, all) } }
    }
    guard let merged, needed == 1 || set.isMet(request.level, by: holders) else { return nil }
    return (merged.found, merged.more)
  }

  /// If more records follow and the last merged key has no visible value, that key is appended
  /// without values, so that the next page starts after it.
  private func mergePages(at time: HybridTime) -> MergedPage {
    let bound = pages.filter(\.more).compactMap { $0.records.last?.name }.min(by: isBefore)
    // The replicas usually agree. Each record then only has to be trimmed.
    let areEqual: Bool = pages.dropFirst().allSatisfy { $0.records == pages[0].records }
    var names: [KeyName] =
      areEqual
      ? pages[0].records.map(\.name) : pages.flatMap { $0.records.map(\.name) }.sorted(by: isBefore)
    if let bound { names.removeAll { isBefore(bound, $0) } }
    var all = MergedPage(more: bound != nil, stable: pages.map(\.stable).max() ?? .zero)
    for page in pages { all.purge = all.purge.union(page.purge) }
    var last: KeyName?
    var bytes = 0
    // For each page, the index of its first record that has not been merged.
    var next = Array(repeating: 0, count: pages.count)
    for name in names where name != last {
      var merged: ReadResponse = response(of: pages[0], for: name, &next[0])
      for at in pages.indices.dropFirst() {
        if areEqual {
          merged.mergeTimes(stable: pages[at].stable, purge: pages[at].purge)
        } else {
          merged.merge(response(of: pages[at], for: name, &next[at]))
        }
      }
      let keyed = KeyedRecord(name, merged.record)
      // Enforce the page size again, because the union of the replicas' pages can exceed it.
      bytes += keyed.size
      guard all.found.count < range.limit, last == nil || bytes <= Limits.pageBytes else {
        all.more = true
        break
      }
      last = name
      if needed > 1 { all.records.append(keyed) }
      for value in merged.record.live where value.expiry <= time {
        all.expiry = max(all.expiry, value.expiry)
      }
      var values = merged.found(of: name, at: time)
      if keysOnly {
        values.values = values.values.map { VersionedValue($0.version, Bytes(), expiry: $0.expiry) }
        values.context = Bytes()
      }
      if !values.values.isEmpty { all.found.append(FoundKey(key: name.key, found: values)) }
    }
    guard let end: Bytes = all.more ? last?.key : boundary else { return all }
    all.more = true
    if all.found.last?.key != end {
      all.found.append(FoundKey(key: end, found: FoundValues(values: [], context: Bytes())))
    }
    return all
  }

  private func isBefore(_ a: KeyName, _ b: KeyName) -> Bool {
    range.descending ? b < a : a < b
  }

  /// Returns the page's record of `name`, which is empty if the page lacks the key. Keys must be
  /// requested in scan order. `next` is the index of the first record that has not been passed.
  private func response(of page: Page, for name: KeyName, _ next: inout Int) -> ReadResponse {
    while next < page.records.count, isBefore(page.records[next].name, name) { next += 1 }
    let isFound: Bool = next < page.records.count && page.records[next].name == name
    let record: APRecord = isFound ? page.records[next].record : APRecord(request.settings.conflict)
    if isFound { next += 1 }
    return ReadResponse(
      replica: page.replica, record: record, stable: page.stable, purge: page.purge)
  }
}
