internal import KVBase
internal import KVQuorum
internal import KVWire

/// A page of a scan that this replica coordinates: pages of several replicas, merged key by key as
/// far as all of them reach.
struct ScanOperation: Sendable {
  struct Page: Sendable {
    var replica: ReplicaID
    var records: [KeyedRecord]
    /// There are records after the last one.
    var more: Bool
    var stable: HybridTime
  }

  let request: QuorumRequest
  let range: RecordRange
  let keysOnly: Bool
  let needed: Int
  /// Of the set that it asks.
  let era: Epoch
  let caller: Caller
  let began: Instant
  private var pages: [Page] = []
  /// A page takes longer than a record.
  private var asked = AskedReplicas(patience: .seconds(1))
  /// Bytes of records that wait here for the pages of others.
  private(set) var heldBytes = 0

  init(
    request: QuorumRequest, range: RecordRange, keysOnly: Bool, needed: Int, era: Epoch,
    caller: Caller, began: Instant
  ) {
    self.request = request
    self.range = range
    self.keysOnly = keysOnly
    self.needed = needed
    self.era = era
    self.caller = caller
    self.began = began
  }

  var answered: [ReplicaID] { pages.map(\.replica) }

  mutating func add(_ page: Page) {
    guard !pages.contains(where: { $0.replica == page.replica }) else { return }
    pages.append(page)
    if needed > 1 { heldBytes += page.records.reduce(0) { $0 + $1.size } }
  }

  /// Those that have to answer beside this replica.
  mutating func askOthers(
    _ number: UInt64, _ set: QuorumSet, _ peers: borrowing PeerTable
  ) -> [(QuorumMessage.Body, ReplicaID)] {
    ask(set.isJoint ? set.count : needed - 1, number, set, peers)
  }

  mutating func ask(
    _ count: Int, _ number: UInt64, _ set: QuorumSet, _ peers: borrowing PeerTable
  ) -> [(QuorumMessage.Body, ReplicaID)] {
    guard needed > 1 else { return [] }
    return asked.next(count, of: set, peers).map { (.page(operation: number, range), $0) }
  }

  /// The same question for those that have not answered: it may have been lost.
  mutating func repeatQuestions(_ number: UInt64, now: Instant) -> [(QuorumMessage.Body, ReplicaID)]
  {
    asked.again(answered, now: now).map { (.page(operation: number, range), $0) }
  }

  /// The page, once enough replicas have answered. Where more follows and its last key has no value
  /// to show, that key stands at the end without any: the next page begins after it.
  func result(at time: HybridTime, _ set: QuorumSet) -> (found: [FoundKey], more: Bool)? {
    guard needed == 1 ? !pages.isEmpty : set.isMet(request.level, by: answered) else { return nil }
    let bound = pages.filter(\.more).compactMap { $0.records.last?.name }.min(by: isBefore)
    var names = pages.flatMap { $0.records.map(\.name) }.sorted(by: isBefore)
    if let bound { names.removeAll { isBefore(bound, $0) } }
    var found: [FoundKey] = []
    var last: KeyName?
    var more = bound != nil
    var bytes = 0
    // By page: its first record that has not been merged.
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
      // Each replica answers with a page at most, and may lack what the others hold.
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

  private func merged(_ name: KeyName, _ next: inout [Int]) -> ReadAnswer {
    var answers: [ReadAnswer] = []
    for (at, page) in pages.enumerated() {
      var record = QuorumRecord(request.settings.conflict)
      if next[at] < page.records.count, page.records[next[at]].name == name {
        record = page.records[next[at]].record
        next[at] += 1
      }
      answers.append(ReadAnswer(replica: page.replica, record: record, stable: page.stable))
    }
    return ReadAnswer.merged(answers)
  }
}
