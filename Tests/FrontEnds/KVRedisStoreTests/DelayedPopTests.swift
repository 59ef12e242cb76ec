import KVBase
import KVClient
import KVClientCore
import KVCommand
import KVFrontEnd
import KVLoop
import KVRESP
import KVRedisCommands
import KVWire
import Testing

@testable import KVRedisStore

/// A leader that gives prepared answers to calls. After those, every command returns `a`.
private final class PreparedLeader: ClusterAccess {
  enum Answer { case done, late, lateAfterDeadline, otherClock, refused, unknown, replaced }

  private let keyspaceID = Locked<UInt32>(100)
  let answers = Locked<[Answer]>([])
  let calls = Locked<[(commands: String, options: CallOptions)]>([])

  func createPinnedKeyspace(_ name: String, for user: FrontEndUser) async throws(KVError) {}

  func perform(_ operation: ClientOperation, _ options: CallOptions, as user: FrontEndUser) async
    -> Outcome
  {
    guard case .redis(let call, _) = operation else { return map }
    var reader = ByteReader(call.commands)
    var commands: [String] = []
    while let arguments = try? RedisCall.arguments(from: &reader) {
      commands.append(arguments.map { $0.text ?? "" }.joined(separator: " "))
    }
    calls.withLock { $0.append((commands.joined(separator: ", "), options)) }
    let failure = Failure(.unavailable, .none, notStarted: true, "no leader")
    var arrival = SystemClock.wallMilliseconds()
    var writer = ByteWriter()
    switch answers.withLock({ $0.isEmpty ? .done : $0.removeFirst() }) {
    case .refused: return .rejected(failure)
    case .unknown: return .unknown(failure)
    case .replaced:
      keyspaceID.withLock { $0 += 1 }
      return .rejected(Failure(.notFound, .unknownKeyspace, notStarted: true, "dropped"))
    case .done:
      for _ in commands { writer.append(sized: "$1\r\na\r\n" as Bytes) }
      return Self.outcome(RedisResult(.done, replies: writer.take()))
    case .late: break
    case .otherClock: arrival += 3_600_000
    case .lateAfterDeadline:
      try? await Task.sleep(for: .nanoseconds(options.timeout.nanoseconds) + .milliseconds(10))
    }
    writer.append(UInt32(8))
    writer.append(arrival)
    return Self.outcome(RedisResult(.late, replies: writer.take()))
  }

  private var map: Outcome {
    let id = KeyspaceID(keyspaceID.withLock { $0 })
    var keyspace = KeyspaceDescriptor(id: id, name: "redis", mode: .cp)
    keyspace.pinnedPartition = PartitionID(0)
    var map = ClusterMap.empty
    map.version = .fourth
    map.keyspaces = [keyspace]
    map.replicaSets = Array(repeating: ReplicaSet(epoch: Epoch(1), voters: []), count: 2)
    return .map(ClusterView(map: map, leaders: []))
  }

  private static func outcome(_ result: RedisResult) -> Outcome {
    let receipt = KVWire.Receipt(
      served: .commit, node: NodeID(1), group: GroupID(1), term: Term(1), index: LogIndex(1),
      replicas: 1)
    return .applied(.redis(result), receipt)
  }
}

/// The calls that a store makes for pops that are late, or whose client has left.
@Suite struct DelayedPopTests {
  private let leader = PreparedLeader()
  private let fixture: Fixture
  private let store: RedisStore

  init() throws {
    fixture = try Fixture()
    store = RedisStore(leader, keyspace: "redis", loop: fixture.store.loop)
  }

  private var calls: [String] { leader.calls.withLock { $0.map(\.commands) } }

  private func caller(_ answers: [PreparedLeader.Answer], hasLeft: Bool, age: Int = 60) -> Caller {
    leader.answers.withLock { $0 = answers }
    var caller = fixture.caller(age: .seconds(age))
    caller.timeLimit = .seconds(120)
    if hasLeft { caller.order.clientLeft() }
    return caller
  }

  @discardableResult private func run(_ lines: String..., for caller: Caller) async throws
    -> [String]
  {
    await store.run(try lines.map(Fixture.parse)[...], for: caller).map(\.summary)
  }

  // MARK: Time limits

  @Test func replacementsShareTheTimeLimit() async throws {
    let caller = caller([.late, .late, .late, .late], hasLeft: false)
    #expect(try await run("lpop q", for: caller) == ["-TRYAGAIN"])
    let timeouts = leader.calls.withLock { $0.map(\.options.timeout) }
    #expect(timeouts.count == 4 && timeouts.allSatisfy { $0 <= .seconds(60) })
    #expect(!caller.order.isRejecting)
  }

  @Test func theTimeLimitStartsAgainOnce() async throws {
    var caller = caller([.lateAfterDeadline, .lateAfterDeadline], hasLeft: false, age: 0)
    caller.timeLimit = .seconds(2)
    #expect(try await run("lpop q", for: caller) == ["-TRYAGAIN"])
    #expect(calls.count == 2)
  }

  // MARK: Clients that send and close

  @Test func aDroppedPopEndsItsPipeline() async throws {
    let caller = caller([.late], hasLeft: true)
    try await run("getdel k", for: caller)
    try await run("incr n", for: caller)
    #expect(calls == ["getdel k"])
  }

  @Test(.enabled(if: FaultPlanting.isAvailable)) func thePlantedFaultIsNoticed() {
    let order = caller([], hasLeft: true).order
    FaultPlanting.with(fault: DepartureFault.droppedPopOvertaken) { order.recordDroppedPop() }
    #expect(!order.isRejecting)
    order.recordDroppedPop()
    #expect(order.isRejecting)
  }

  @Test func anotherClockDropsNoPop() async throws {
    let caller = caller([.otherClock], hasLeft: true)
    try await run("getdel k", for: caller)
    try await run("incr n", for: caller)
    #expect(calls == ["getdel k", "getdel k", "incr n"])
  }

  @Test func theDelayedPopsAtTheEndOfACallAreUndone() async throws {
    let caller = caller([], hasLeft: true)
    try await run("lpop o", "incr n", "lpop p", "rpop q", for: caller)
    try await run("incr n", for: caller)
    #expect(calls.dropFirst() == ["RPUSH q a", "LPUSH p a"])
  }

  /// A negative age makes the call prompt on a machine of any speed.
  @Test(arguments: [("lpop q", true, -60), ("lpop q", false, 60), ("blpop q 0", true, 60)])
  func anyOtherPopStays(line: String, hasLeft: Bool, age: Int) async throws {
    let caller = caller([], hasLeft: hasLeft, age: age)
    try await run(line, for: caller)
    try await run("incr n", for: caller)
    #expect(calls == [line, "incr n"])
  }

  // MARK: Failed put-backs

  @Test func aRefusedPutBackIsRepeated() async throws {
    try await run("lpop q", for: caller([.done, .refused, .refused], hasLeft: true))
    #expect(calls.dropFirst() == ["LPUSH q a", "LPUSH q a", "LPUSH q a"])
    #expect(store.failedPutBacks == 0)
  }

  @Test func onlyItsSessionRepeatsAnUncertainPutBack() async throws {
    try await run("lpop q", for: caller([.done, .unknown], hasLeft: true))
    #expect(calls == ["lpop q", "LPUSH q a"] && store.failedPutBacks == 1)
    #expect(leader.calls.withLock { $0.last?.options.timeoutIfUnknown } == .seconds(60))
  }

  @Test func aPutBackDoesNotFollowTheNameToANewKeyspace() async throws {
    try await run("lpop q", for: caller([.done, .replaced], hasLeft: true))
    #expect(calls == ["lpop q", "LPUSH q a"] && store.failedPutBacks == 0)
  }

  @Test func aFailedConfirmationIsRepeated() async throws {
    let caller = caller([.done, .refused, .unknown], hasLeft: false)
    try await run("lpop q", for: caller)
    let delivery = Delivery(keyspace: KeyspaceID(100), partition: PartitionID(0), number: 1)
    await store.confirm([delivery], for: caller)
    #expect(calls.count == 4)
  }

  @Test func aPutBackEndsAtItsLimit() async throws {
    let caller = caller([.refused], hasLeft: true)
    let push = try Fixture.parse("lpush q a")
    await store.putBack([push], for: caller, within: StoreLimits.putBackPause)
    #expect(store.failedPutBacks == 1)
  }
}
