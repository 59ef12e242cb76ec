import KVBase
import KVCommand
import KVState
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// The rules of Sources/Node/KVCPEngine/AtomicReads/README.md#expiry. Every message to the
/// partition of `b` waits until the test delivers it, while the coordinator checks `a` at once.
@Suite struct AtomicReadExpiryTests {
  private let pair: TwoPhaseCluster
  private var cluster: TestCluster { pair.cluster }

  init() throws {
    pair = try TwoPhaseCluster()
    pair.alsoHolds = { post in
      guard post.kind == .atomicRead else { return false }
      return switch try AtomicReadMessage(decoding: post.entry).step {
      case .read, .check: true
      default: false
      }
    }
  }

  private func put(_ key: Bytes, _ value: Bytes, _ lifetime: Lifetime = .standard) throws {
    let request = cluster.write(.mutate(key, .put(value: value), lifetime))
    let reply = try pair.send(request, to: cluster.leader(of: cluster.group(of: key)))
    try #require(reply()?.transactionResult != nil)
  }

  private func expire(_ key: Bytes, in milliseconds: UInt64, isAbsolute: Bool = false) throws {
    let wall: UInt64 = cluster.now.wallMilliseconds + milliseconds
    try put(
      key, "1",
      isAbsolute ? .until(wallMilliseconds: wall) : .timeToLive(milliseconds: milliseconds))
  }

  private func read(_ transaction: Transaction? = nil) throws -> () -> Reply? {
    let whole: Transaction = transaction ?? Transaction(then: [.get(pair.a), .get(pair.b)])
    return try pair.send(Request(.read(.transaction(whole))), to: pair.coordinator)
  }

  /// Completes one round after a delay.
  private func round(after milliseconds: UInt64 = 0) throws {
    try cluster.run(milliseconds: milliseconds)
    try pair.deliver(exchange(&pair.held, with: []))
    try cluster.run(milliseconds: 10)
  }

  private func values(_ reply: () -> Reply?) -> [String]? {
    reply()?.transactionResult?.results?.flatMap { result -> [String] in
      if case .page(let records, _) = result { return records.compactMap(\.key.text) }
      if case .record(let record?) = result { return [record.value.text ?? ""] }
      return ["absent"]
    }
  }

  /// A key expires during every round.
  @Test(arguments: [false, true], [3, 100])
  func aScanFinishesWhileKeysExpire(isAbsolute: Bool, limit: Int) throws {
    let keys: [Bytes] = (10..<70).map { Bytes("s/\($0)") }
    for (at, key) in keys.enumerated() {
      try expire(key, in: 50 * UInt64(at + 1), isAbsolute: isAbsolute)
    }
    let page: TransactionOperation = .range(
      KeyRange(prefix: "s/"), limit: limit, descending: false, keysOnly: true)
    let reply = try read(Transaction(then: [page]))
    for _ in 0..<20 where reply() == nil { try round(after: 80) }
    let found: [String] = try #require(values(reply))
    let remaining: [String] = keys.compactMap(\.text).drop { $0 != found.first }.map { $0 }
    #expect(found == Array(remaining.prefix(limit)) && (20..<59).contains(remaining.count))
  }

  /// A key of each partition expires during every round, and one leader's clock is 5 s ahead.
  @Test(arguments: [false, true])
  func aSkewedClockDoesNotReorderExpiries(isCoordinatorAhead: Bool) throws {
    cluster.nodes[isCoordinatorAhead ? pair.coordinator : pair.participant].wallAhead = 5_000
    let keys: [Bytes] = (10..<70).map { Bytes("s/\($0){\([pair.a, pair.b][$0 % 2].text ?? "")}") }
    try #require(cluster.group(of: keys[0]) != cluster.group(of: keys[1]))
    for (at, key) in keys.enumerated() { try expire(key, in: 40 * UInt64(at + 1)) }
    let page: TransactionOperation = .range(
      KeyRange(prefix: "s/"), limit: 100, descending: false, keysOnly: true)
    let reply = try read(Transaction(then: [page]))
    for _ in 0..<20 where reply() == nil { try round(after: 80) }
    let found: [String] = try #require(values(reply))
    #expect(found == keys.suffix(found.count).compactMap(\.text) && found.count > 30)
  }

  @Test func aRecordThatIsStillAliveNeedsNoFurtherRound() throws {
    try expire(pair.b, in: 800)
    let reply = try read()
    for _ in 0..<2 { try round() }
    #expect(values(reply) == ["1", "1"])
  }

  /// The first check finds `a` alive, and `b` gone.
  @Test(arguments: [false, true])
  func anEarlierDeadlineIsNotReturnedWithoutALaterOne(isAbsolute: Bool) throws {
    try expire(pair.a, in: 100, isAbsolute: isAbsolute)
    try expire(pair.b, in: 150, isAbsolute: isAbsolute)
    let reply = try read()
    for delay: UInt64 in [0, 200, 0, 0] { try round(after: delay) }
    #expect(values(reply) == ["absent", "absent"])
  }

  /// The first record's deadline is far after those that have passed.
  @Test(arguments: [(2, true), (3, true), (4, false)])
  func wallClocksDecideOnlyAfterThreeExpiries(round: UInt8, isAsked: Bool) {
    let records: [AtomicReadMessage.Expiring] = [9_000, 1, 2, 3].map {
      AtomicReadMessage.Expiring(key: Bytes("\($0)"), wallMilliseconds: $0)
    }
    var result = AtomicReadMessage(RunID(coordinator: PartitionID(0), number: .zero), .forget)
    result.expiring = records
    var expiring = ExpiringRecords(start: Now(instant: .zero, wallMilliseconds: 0))
    expiring.add(result, of: PartitionID(0), now: .zero)
    expiring.beginChecks(of: Footprint(Transaction(then: records.map { .get($0.key) })))
    for at in 1..<Int(round) {
      expiring.noteGone([records[at]])
      _ = expiring.beginNextRound()
    }
    #expect(expiring.round == round)
    #expect(expiring.records(in: PartitionID(0)).contains(records[0]) == isAsked)
  }

  /// The write follows the first check of `a`, and precedes the expiry.
  @Test func anExpiryIsNotReturnedWithoutAnEarlierWrite() throws {
    try expire(pair.b, in: 100)
    let reply = try read()
    try round()
    try put(pair.a, "2")
    try round(after: 150)
    try pair.release()
    #expect(values(reply) == ["2", "absent"])
  }

  @Test func theExpiryOfAComparedKeyRepeatsTheRead() throws {
    try expire(pair.b, in: 100)
    let reply = try read(
      Transaction(
        comparisons: [Comparison(pair.b, .equal, .value("1"))], then: [.get(pair.b)],
        otherwise: [.get(pair.a)]))
    try round()
    try round(after: 150)
    try pair.release()
    #expect(values(reply) == ["1"] && reply()?.transactionResult?.succeeded == false)
  }

  @Test func aDeadlineThatPassedBeforeTheReadIsObeyedDuringAnotherReadsHold() throws {
    try expire(pair.b, in: 100, isAbsolute: true)
    _ = try read()
    try round()
    try put(pair.b, "2", .keep)
    try round()
    try cluster.run(milliseconds: 120)
    let later = try read()
    try pair.release()
    #expect(values(later) == ["1", "absent"])
  }

  /// The record is beyond the horizon, and log time can reach its deadline 1 s before the clock.
  @Test(arguments: [(3_999, true), (4_000, false)])
  func theCheckFailsOnceLogTimeMayHaveHiddenARecord(wall: UInt64, isIntact: Bool) {
    let transaction = Transaction(then: [.get("k")])
    let keys = Footprint(transaction)
    let attempt = RunID(coordinator: PartitionID(0), number: LogIndex(1))
    let state = TransactionResult(
      version: .zero, succeeded: true, elapsedMilliseconds: 0, results: [])
    var found = AppliedRead(.transaction(.transaction(state)), at: .zero)
    found.deadlines = [("k", ExpiryDeadline(wallMilliseconds: 5_000))]
    var tracker = ReadTracker()
    _ = tracker.track(keys, for: attempt, after: .zero, end: .distantFuture)
    func respond(to step: AtomicReadMessage.Step, at wall: UInt64) -> AtomicReadMessage.Step {
      let part = PartReads.Open(message: .init(attempt, step), partition: PartitionID(1))
      return tracker.response(
        to: part, found, applied: .zero, wallMilliseconds: wall, horizon: .seconds(1)
      ).step
    }
    _ = respond(to: .read(transaction, releasing: []), at: 0)
    let view = AtomicReadMessage.View(index: .zero, deadline: .distantFuture)
    let response: AtomicReadMessage.Step = respond(to: .check(view, keys), at: wall)
    #expect(response == .checked(PartitionID(1), isIntact: isIntact, locking: []))
  }

  @Test func aReadThatKeepsConflictingBlamesNoTransaction() throws {
    let reply = try read()
    for delay: UInt64 in [0, 1_100] {
      try round()
      try cluster.run(milliseconds: delay)
      try put(pair.b, "2")
      try round()
    }
    let failure = try #require(reply()?.refusal)
    #expect(failure.cause == nil && failure.message.contains("changed during every attempt"))
  }
}
