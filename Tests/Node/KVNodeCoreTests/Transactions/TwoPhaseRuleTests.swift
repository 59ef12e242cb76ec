import KVBase
import KVCommand
import KVRaft
import KVSaga
import KVState
import KVWire
import Testing

@testable import KVCPEngine
@testable import KVLink
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Three nodes that can hold back the messages of transactions. The keys `a` and `b` start at 1 and
/// have different leaders. The partition of `a` coordinates.
final class TwoPhaseCluster {
  enum Kind { case prepare, finish, inquiry, response }

  let cluster: TestCluster
  let a: Bytes
  let b: Bytes
  let participant: Int
  private(set) var coordinator: Int
  var holds: [Kind] = []
  var held: [LeaderEnvelope] = []
  private(set) var delivered: [LeaderEnvelope] = []
  /// The node that exchanges nothing but the messages of transactions.
  private var isolated: Int?

  init() throws {
    let cluster = try TestCluster(partitions: 2)
    try cluster.run(milliseconds: 2_000)
    self.cluster = cluster
    a = try cluster.key(in: GroupID(1))
    b = try cluster.key(in: GroupID(2))
    coordinator = try #require(cluster.leader(of: GroupID(1)))
    participant = try #require(cluster.leader(of: GroupID(2)))
    try #require(coordinator != participant)
    for key in [a, b] { try cluster.store(key, "1") }
    cluster.loses = { [unowned self] from, to, frame in
      do { return try intercepts(frame, from: from, to: to) } catch { Issue.record(error) }
      return false
    }
  }

  private func intercepts(_ frame: Frame, from: Int, to: Int) throws -> Bool {
    // The parts of a large payload always pass.
    guard frame.type == .peer, frame.stream == 0 else { return false }
    var reader = ByteReader(frame.payload)
    var envelope: PeerEnvelope?
    var all: [PeerPayload] = []
    while !reader.isAtEnd { all.append(try PeerPayload(from: &reader, after: &envelope)) }
    let passing = try all.filter { payload in
      if case .saga(let post) = payload, post.kind == .transaction {
        let isHeld = holds.contains(try Self.kind(of: post))
        if isHeld { held.append(post) } else { delivered.append(post) }
        return !isHeld
      }
      // Messages between the two partitions use the network only while their leaders differ.
      if case .group(let message) = payload, case .raft(.voteRequest) = message.body,
        message.group == GroupID(1), from == participant
      {
        return false
      }
      return from != isolated && to != isolated
    }
    guard passing.count < all.count else { return false }
    for payload in passing { try cluster.feed(payload) }
    return true
  }

  static func kind(of post: LeaderEnvelope) throws -> Kind {
    switch try TwoPhaseMessage(decoding: post.entry).step {
    case .prepare: .prepare
    case .finish: .finish
    case .inquiry: .inquiry
    default: .response
    }
  }

  func deliver(_ posts: [LeaderEnvelope]) throws {
    for post in posts {
      try cluster.feed(.saga(post))
      try cluster.deliver()
    }
  }

  /// Delivers the held messages, and leaves time for one repetition of lost ones.
  func release() throws {
    holds = []
    try deliver(exchange(&held, with: []))
    try cluster.run(milliseconds: 600)
  }

  /// Pauses the coordinator's leader, which therefore does not learn of its successor.
  func replaceCoordinator() throws {
    isolated = coordinator
    cluster.isDown[coordinator] = true
    coordinator = 3 - coordinator - participant
    for _ in 0..<50 where cluster.leader(of: a, seenBy: participant) != coordinator {
      try cluster.run(milliseconds: 100)
    }
    try #require(cluster.leader(of: a, seenBy: participant) == coordinator)
    held = []
  }

  var addition: Transaction {
    Transaction(then: [a, b].map { .mutate($0, .add(delta: 1), .standard) })
  }

  /// Sends a request, by default to the participant. The result looks for the reply.
  @discardableResult func send(_ request: Request, to node: Int? = nil) throws -> () -> Reply? {
    let at = node ?? participant
    let streams = try cluster.send([request], at: at)
    try cluster.deliver()
    return { [cluster] in cluster.replies(streams, at: at).first }
  }

  @discardableResult
  func begin(_ transaction: Transaction? = nil, sequence: UInt64? = nil, holding kinds: Kind...)
    throws -> () -> Reply?
  {
    holds = kinds
    let request = cluster.mutation(.transaction(transaction ?? addition), sequence: sequence)
    return try send(request, to: coordinator)
  }

  /// The values of both keys on their leaders. A star marks a partition with a run or a part.
  func stored() throws -> String {
    try [(a, coordinator), (b, participant)].map { key, node in
      let machines = cluster.nodes[node].machines
      let group = cluster.group(of: key)
      let table = try #require(machines.transactions(of: group))
      let read = try #require(try machines.readInMemory(group, .get(keyspace: .default, key: key)))
      return Self.describe(read.result) + (table.parts.isEmpty && table.runs.isEmpty ? "" : "*")
    }.joined(separator: " ")
  }

  private static func describe(_ result: ReadResult) -> String {
    switch result {
    case .record(let record): record?.value.text ?? "absent"
    case .records(let records): records.compactMap { $0?.value.text }.joined()
    case .page(let records, _): records.compactMap(\.record.value.text).joined()
    default: "\(result)"
    }
  }

  /// The values that were read, or "retry" for an error after which every client repeats.
  static func describe(_ reply: Reply?) -> String {
    guard let reply else { return "waiting" }
    if case .read(let result, _) = reply { return describe(result) }
    if let failure = reply.refusal {
      return failure.notStarted && failure.reason == .overloaded ? "retry" : failure.message
    }
    let results = reply.transactionResult?.results ?? []
    return results.compactMap { if case .record(let found) = $0 { found?.value.text } else { nil } }
      .joined(separator: " ")
  }

  var scan: Request {
    let all = ScanCommand(
      keyspace: .default, from: "", to: nil, descending: false, keysOnly: false, limit: 9)
    return Request(.read(.scan(all)), group: GroupID(2))
  }
}

/// One fixed schedule for each rule of docs/internals/two-phase-commit.md.
@Suite struct TwoPhaseRuleTests {
  typealias Schedule = (run: () throws -> String, correct: String, faulty: String)

  private let pair: TwoPhaseCluster
  private var cluster: TestCluster { pair.cluster }

  init() throws { pair = try TwoPhaseCluster() }

  @Test(arguments: TwoPhaseFault.allCases)
  func theRuleHolds(against fault: TwoPhaseFault) throws {
    let schedule = schedule(for: fault)
    let outcome = try schedule.run()
    #expect(outcome == schedule.correct)
  }

  /// The participant reports in its PINGs that its data waits for 1 s.
  @Test func aVoteGetsTheTimeThatASlowLinkNeeds() throws {
    let test = try TwoPhaseCluster()
    let ping = Frame(type: .ping, stream: 0, payload: QueueDelays(data: .seconds(1)).pingPayload)
    func wait(seconds: Int) throws {
      for _ in 0..<seconds {
        try test.cluster.feed(ping, from: test.participant, to: test.coordinator)
        try test.cluster.run(milliseconds: 1000)
      }
    }
    try wait(seconds: 1)
    let reply = try test.begin(holding: .prepare)
    try wait(seconds: 2)
    #expect(test.held.count == 1)
    try wait(seconds: 1)
    #expect(reply() == nil)
    try test.release()
    #expect(try test.stored() == "2 2")
  }

  func schedule(for fault: TwoPhaseFault) -> Schedule {
    switch fault {
    case .readIgnoresLocks: (readsBeforeFinish, "2222", "1111")
    case .locksCheckedBeforeView: (queuedScan, "retry", "1")
    case .comparedKeysUnlocked: ({ try comparison(expires: false) }, "1* 1*", "1* 7*")
    case .lockedKeyExpires: ({ try comparison(expires: true) }, "1* 1*", "1* absent*")
    case .lockedKeyWritten: (plainWrite, "2 12", "2 2")
    case .sagaIgnoresLocks: (sagaStep, "2 12", "2 2")
    case .redisIgnoresLocks: (redisCommand, "2 12", "2 2")
    case .laterDecisionWins: ({ try beforeFinish(pair.replaceCoordinator) }, "2 2", "2 1")
    case .participantTimesOut:
      ({ try beforeFinish { try cluster.run(milliseconds: 2_500) } }, "2 2", "2 1")
    case .finishNeedsSpace:
      ({ try beforeFinish { try cluster.fill([0, 1, 2], to: .full) } }, "2 2", "2* 1*")
    case .latePartKept: (prepareAfterAbort, "1 1", "1 1*")
    case .duplicatePartCommitted: (repeatedMessages, "2 2", "2 3")
    case .inquiryAnsweredLocally: (inquiryAtDeposedLeader, "2 2", "2 1")
    case .retryStartsSecondRun: (retryAtNewLeader, "2 2", "3 3")
    case .cutSplitsTransaction: (stateAtCut, "2 2", "2 1")
    }
  }

  /// Runs `event` while only `a` has the transaction's write.
  @discardableResult private func beforeFinish(_ event: () throws -> Void) throws -> String {
    try pair.begin(sequence: 50, holding: .finish)
    try #require(try pair.stored() == "2* 1*")
    try event()
    try pair.release()
    return try pair.stored()
  }

  private func readsBeforeFinish() throws -> String {
    let reads = [
      cluster.get(pair.b), pair.scan, cluster.read(.get(pair.b)),
      Request(.read(.multiGet(keyspace: .default, keys: [pair.b])), consistency: .quorum),
    ]
    var replies: [() -> Reply?] = []
    try beforeFinish { replies = try reads.map { try pair.send($0) } }
    return replies.map { TwoPhaseCluster.describe($0()) }.joined()
  }

  /// The earlier scans occupy all threads.
  private func queuedScan() throws -> String {
    let node = cluster.nodes[pair.participant]
    node.holdsScans = true
    let replies = try (0..<20).map { _ in try pair.send(pair.scan) }
    try beforeFinish { try node.releaseScans(cluster.now) }
    return TwoPhaseCluster.describe(replies[19]())
  }

  /// Returns the state between the vote on `b` and the decision.
  private func comparison(expires: Bool) throws -> String {
    if expires { try pair.send(cluster.write(.setLifetime(pair.b, .timeToLive(milliseconds: 50)))) }
    let guarded = Transaction(
      comparisons: [Comparison(pair.b, .equal, .value("1"))], then: [pair.addition.then[0]])
    try pair.begin(guarded, holding: .response)
    if !expires { try pair.send(cluster.put(pair.b, "7")) }
    try cluster.run(milliseconds: 250)
    let undecided = try pair.stored()
    try pair.release()
    #expect(try pair.stored() == (expires ? "2 absent" : "2 7"))
    return undecided
  }

  private func plainWrite() throws -> String {
    try beforeFinish {
      try pair.send(cluster.mutation(.mutate(keyspace: .default, key: pair.b, .add(delta: 10))))
    }
  }

  private func sagaStep() throws -> String {
    let step = SagaOperation(.default, pair.b, .add(delta: 10), role: .compensatable)
    let start = SagaRequest.start(SagaPlan(createdMilliseconds: 1, title: "", steps: [step]))
    return try beforeFinish {
      try pair.send(
        cluster.mutation(.mutate(keyspace: .sagas, key: pair.b, .put(value: start.encoded))))
      try cluster.run(milliseconds: 100)
    }
  }

  private func redisCommand() throws -> String {
    let call = cluster.redisCall(["incrby \(pair.b.text ?? "") 10"], in: 2)
    return try beforeFinish { _ = try cluster.roundTrip(pair.participant, call, timeout: 100) }
  }

  /// The late vote is lost too, so only the participant's inquiry can release the lock.
  private func prepareAfterAbort() throws -> String {
    let reply = try pair.begin(holding: .prepare, .response)
    try cluster.run(milliseconds: 2_400)
    #expect(TwoPhaseCluster.describe(reply()) == "retry")
    try pair.deliver(pair.held)
    try #require(try pair.stored() == "1 1*")
    try cluster.run(milliseconds: 600)
    return try pair.stored()
  }

  private func repeatedMessages() throws -> String {
    try pair.begin()
    pair.holds = [.response]
    try pair.deliver(pair.delivered.filter { $0.group == GroupID(2) })
    try pair.release()
    return try pair.stored()
  }

  private func inquiryAtDeposedLeader() throws -> String {
    let deposed = pair.coordinator
    try pair.replaceCoordinator()
    return try beforeFinish {
      pair.holds.append(.inquiry)
      try cluster.run(milliseconds: 520)
      var inquiry = try #require(
        try pair.held.first { try TwoPhaseCluster.kind(of: $0) == .inquiry })
      inquiry.to = ReplicaID(node: cluster.nodes[deposed].configuration.node)
      pair.holds = []
      cluster.isDown[deposed] = false
      try pair.deliver([inquiry])
    }
  }

  private func retryAtNewLeader() throws -> String {
    try beforeFinish {
      try pair.replaceCoordinator()
      try pair.begin(sequence: 50, holding: .finish)
    }
    #expect(try pair.begin(sequence: 50)()?.transactionResult?.succeeded == true)
    return try pair.stored()
  }

  /// Returns the values at the time when the coordinator confirms its hold.
  private func stateAtCut() throws -> String {
    try pair.begin(holding: .finish)
    let hold = Request(.backup(BackupRequest(attempt: 1, .hold(GroupID(1)))))
    let reply = try pair.send(hold, to: pair.coordinator)
    if reply() == nil { try pair.release() }
    #expect(reply()?.commandResult == .done)
    return try pair.stored().filter { $0 != "*" }
  }
}
