internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// One page of a scan that this replica coordinates. The pages returned by several replicas are
/// merged key by key, up to the last key that all of them cover.
struct ScanOperation: Sendable {
  struct Page: Sendable {
    var replica: ReplicaID
    var records: [KeyedRecord]
    /// Whether the replica has more records after this page.
    var more: Bool
    var stable: HybridTime
  }

  let request: APRequest
  let range: RecordRange
  let keysOnly: Bool
  let needed: Int
  /// The epoch of the quorum requirements when the scan started. See `QuorumSet.quorumEpoch`.
  let quorumEpoch: Epoch
  let caller: Requester
  let startedAt: Instant
  private var pages: [Page] = []
  /// The other replicas that were queried. The timeout is longer than for a single-key read,
  /// because a page takes longer to read.
  private var queried = QueriedReplicas(timeout: .seconds(1))
  /// Bytes of records held in memory while the scan waits for other replicas' pages.
  private(set) var heldBytes = 0

  init(
    request: APRequest, range: RecordRange, keysOnly: Bool, needed: Int, quorumEpoch: Epoch,
    caller: Requester, startedAt: Instant
  ) {
    self.request = request
    self.range = range
    self.keysOnly = keysOnly
    self.needed = needed
    self.quorumEpoch = quorumEpoch
    self.caller = caller
    self.startedAt = startedAt
  }

  var responders: [ReplicaID] { pages.map(\.replica) }

  mutating func add(_ page: Page) {
    guard !pages.contains(where: { $0.replica == page.replica }) else { return }
    pages.append(page)
    if needed > 1 { heldBytes += page.records.reduce(0) { $0 + $1.size } }
  }

  /// Returns the requests for the other replicas that the consistency level requires. In the joint
  /// phase of a replica move, a scan that needs other replicas queries all reachable ones.
  mutating func queryOthers(
    _ number: UInt64, _ set: QuorumSet, _ peers: borrowing PeerTable
  ) -> [(APMessage.Body, ReplicaID)] {
    queryMore(set.isJoint ? set.count : needed - 1, number, set, peers)
  }

  mutating func queryMore(
    _ count: Int, _ number: UInt64, _ set: QuorumSet, _ peers: borrowing PeerTable
  ) -> [(APMessage.Body, ReplicaID)] {
    guard needed > 1 else { return [] }
    return queried.next(count, of: set, peers).map { (.page(operation: number, range), $0) }
  }

  /// Returns retransmissions for the replicas that have not responded, in case a message was lost.
  mutating func retransmit(_ number: UInt64, now: Instant) -> [(APMessage.Body, ReplicaID)] {
    queried.dueForRetry(responders, now: now).map { (.page(operation: number, range), $0) }
  }

  /// Returns the merged page once enough replicas have responded. If more records follow and the
  /// last merged key has no visible value, that key is appended without values, so that the next
  /// page starts after it.
  func result(at time: HybridTime, _ set: QuorumSet) -> (found: [FoundKey], more: Bool)? {
    guard needed == 1 ? !pages.isEmpty : set.isMet(request.level, by: responders) else {
      return nil
    }
    let bound = pages.filter(\.more).compactMap { $0.records.last?.name }.min(by: isBefore)
    var names = pages.flatMap { $0.records.map(\.name) }.sorted(by: isBefore)
    if let bound { names.removeAll { isBefore(bound, $0) } }
    var found: [FoundKey] = []
    var last: KeyName?
    var more = bound != nil
    var bytes = 0
    // For each page, the index of its first record that has not been merged.
    var next = Array(repeating: 0, count: pages.count)
    for name in names where name != last {
      guard found.count < range.limit else {
        more = true
        break
      }
      var values = merged(name, &next).found(of: name, at: time)
      if keysOnly {
        values.values = values.values.map { VersionedValue($0.version, Bytes(), expiry: $0.expiry) }
        values.context = Bytes()
      }
      // Enforce the page size again, because the union of the replicas' pages can exceed it.
      bytes += name.key.count + values.values.reduce(0) { $0 + ($1.value?.count ?? 0) }
      guard last == nil || bytes <= Limits.pageBytes else {
        more = true
        break
      }
      last = name
      if !values.values.isEmpty { found.append(FoundKey(key: name.key, found: values)) }
    }
    if more, let last, found.last?.key != last.key {
      found.append(FoundKey(key: last.key, found: FoundValues(values: [], context: Bytes())))
    }
    return (found, more)
  }

  private func isBefore(_ a: KeyName, _ b: KeyName) -> Bool {
    range.descending ? b < a : a < b
  }

  private func merged(_ name: KeyName, _ next: inout [Int]) -> ReadResponse {
    var answers: [ReadResponse] = []
    for (at, page) in pages.enumerated() {
      var record = APRecord(request.settings.conflict)
      if next[at] < page.records.count, page.records[next[at]].name == name {
        record = page.records[next[at]].record
        next[at] += 1
      }
      answers.append(ReadResponse(replica: page.replica, record: record, stable: page.stable))
    }
    return ReadResponse.merged(answers)
  }
}
