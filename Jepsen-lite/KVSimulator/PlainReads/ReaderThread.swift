import KVBase
import KVClientCore
import KVCommand
import KVWire

/// Makes plain multi-gets and scans of the keys of the `TransactionWorkload`, one read at a time,
/// and passes them to `PlainReadCheck`. Without faults, no call may fail or start over.
struct ReaderThread: ClientThread {
  private enum Plan {
    /// The keys of the remaining calls. Several calls share a cut, like the steps of an HTTP batch.
    case multiGets([[Bytes]])
    /// A scan that does not keep its read-ahead continues from the bare token.
    case scan(ScanQuery, keepsReadAhead: Bool)
  }

  private static let otherKeys: [Bytes] = (TransactionKeys.tags + ["untagged"]).flatMap { prefix in
    (0..<3).map { Bytes("\(prefix)/t\($0)") }
  }
  private static let ranges: [KeyRange] = [
    Bank.range, Bank.range, Bank.range, KeyRange(prefix: Bytes(TransactionKeys.tags[0] + "/")),
    KeyRange(from: "untagged/", to: nil),
  ]

  var calls: CheckedCalls
  private var random: SeededRandom
  private var current: (plan: Plan, read: PlainRead)?
  private var options = CallOptions()
  /// Whether the next call opens a cut for the multi-gets.
  private var opensCut: Bool = false
  /// The node that this thread's requests reach late, so that transactions overtake the read.
  private var detour: (node: Int, milliseconds: Int)?
  private var unchecked: [PlainRead] = []

  init(_ calls: CheckedCalls) {
    self.calls = calls
    random = calls.client.random.fork()
  }

  var unfinished: String? {
    current == nil && unchecked.isEmpty ? nil : "a plain read has not ended, or is undecided"
  }

  mutating func wake() {
    checkReads()
    if current == nil, calls.isLoadRunning { begin() }
    switch current?.plan {
    case .multiGets(let steps)? where opensCut:
      _ = calls.start(.openCut(keys: steps.flatMap { $0 }), options)
    case .multiGets(let steps)?: _ = calls.start(.multiGet(keys: steps[0]), options)
    case .scan(let query, _)?: _ = calls.start(.scan(query), options)
    case nil: if !unchecked.isEmpty { calls.wake(after: 100_000_000) }
    }
  }

  mutating func completed(_: CallID, _ outcome: Outcome) {
    guard let plan: Plan = current?.plan else { return }
    if calls.world.options.profile.keepsEveryCut, calls.client.lostCuts > 0 {
      calls.world.violate(.wholeReads, "a plain read has lost its cut without a fault")
    }
    switch (plan, outcome) {
    case (.multiGets, .page(let page)):
      opensCut = false
      options.cut = page.cut
    case (.multiGets(let steps), .records(let records, _)):
      count(.multiGet)
      current?.read.ranges += steps[0].map { KeyRange(key: $0) }
      for (key, record) in zip(steps[0], records) { current?.read.found[key] = record }
      current?.plan = .multiGets(Array(steps.dropFirst()))
      if steps.count == 1 { end() }
    case (.scan(var query, let keepsReadAhead), .page(let page)):
      count(query.token == nil ? .scan : .laterPage)
      add(page, of: query)
      if keepsReadAhead { query.advance(past: outcome) } else { query.token = page.next }
      current?.plan = .scan(query, keepsReadAhead: keepsReadAhead)
      if page.next == nil { end() }
    case (.multiGets, _): failed(outcome, isFirstCall: options.cut == nil)
    case (.scan(let query, _), _): failed(outcome, isFirstCall: query.token == nil)
    }
    // A long pause lets an election or a restart come between two calls of a read.
    let isLong: Bool = current != nil && calls.isLoadRunning && random.chance(1, in: 48)
    calls.wake(after: random.below(isLong ? 1_500_000_000 : 30_000_000))
  }

  // MARK: Reads

  private mutating func begin() {
    let world: World = calls.world
    options = CallOptions(timeout: .seconds(world.options.profile.keepsEveryCut ? 5 : 2))
    let read = PlainRead(
      minimumIndexes: world.observer.effects.minimumIndexes,
      isWhole: world.observer.transactions.hasCuts)
    current = (random.chance(1, in: 2) ? multiGets(mayShareCut: read.isWhole) : scan(), read)
    guard random.chance(1, in: 2) else { return }
    detour = (Int(random.below(UInt64(world.options.profile.nodes))), 10 + Int(random.below(50)))
    delayRequests(sign: 1)
  }

  private mutating func multiGets(mayShareCut: Bool) -> Plan {
    let keys: [Bytes] = (random.chance(2, in: 3) ? Bank.accounts : Self.otherKeys)
      .shuffled(using: &random).dropLast(Int(random.below(4)))
    opensCut = mayShareCut && random.chance(1, in: 4)
    return .multiGets(opensCut ? keys.map { [$0] } : [keys])
  }

  private mutating func scan() -> Plan {
    let range: KeyRange = Self.ranges[Int(random.below(UInt64(Self.ranges.count)))]
    options.savesViews = random.chance(1, in: 8)
    let query = ScanQuery(
      from: range.from, to: range.to, descending: random.chance(1, in: 4),
      limit: random.chance(1, in: 4) ? 100 : 1 + Int(random.below(4)))
    return .scan(query, keepsReadAhead: random.chance(1, in: 2))
  }

  private mutating func add(_ page: ScanPage<ScannedRecord>, of query: ScanQuery) {
    for scanned in page.records where current?.read.found[scanned.key] != nil {
      calls.world.violate(.wholeReads, "a scan has returned key \(scanned.key) twice")
    }
    for scanned in page.records { current?.read.found[scanned.key] = scanned.record }
    var range = KeyRange(from: query.from, to: query.to)
    if page.next != nil {
      guard let last: Bytes = page.records.last?.key else { return }
      if query.descending { range.from = last } else { range.to = KeyOrder.successor(of: last) }
    }
    current?.read.ranges = [range]
  }

  private mutating func failed(_ outcome: Outcome, isFirstCall: Bool) {
    var isLostCut: Bool = false
    if case .rejected(let failure) = outcome { isLostCut = failure.reason == .scanExpired }
    if isLostCut { count(.lostCut) }
    if calls.world.options.profile.keepsEveryCut {
      calls.world.violate(.wholeReads, "a plain read has failed without a fault: \(outcome)")
    } else if isLostCut, isFirstCall {
      calls.world.violate(.wholeReads, "a single call did not restart itself: \(outcome)")
    }
    end()
  }

  /// The calls before a failure are checked too, because the application has seen their results.
  private mutating func end() {
    if let read: PlainRead = current.take()?.read { unchecked.append(read) }
    delayRequests(sign: -1)
    detour = nil
    checkReads()
  }

  private mutating func checkReads() {
    unchecked.removeAll { [world = calls.world] read in
      let verdict: PlainReadCheck.Verdict = PlainReadCheck.verdict(
        on: read, world.observer.transactions.ledgers, world.observer.transactions.commits)
      if case .wrong(let why) = verdict {
        world.violate(.wholeReads, "a plain read is wrong: \(why)")
      }
      return verdict != .undecided
    }
  }

  private func delayRequests(sign: Int) {
    guard let detour else { return }
    calls.world.transports.network.slow(
      from: calls.client.endpoint, to: detour.node, by: sign * detour.milliseconds)
  }

  private func count(_ feature: TwoPhaseFeature) {
    calls.world.observer.transactions.twoPhase.counts[feature, default: 0] += 1
  }
}
