import KVBase
import KVCommand
import KVLeaderless
import KVNodeContract
import KVSaga
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// A restore into three nodes with one partition. The test sends the steps as `Restorer` does.
@Suite struct RestoreTests {
  private let cluster: TestCluster
  private let attempt: Epoch
  private let group = GroupID(1)
  private let base: UInt64 = 5_000_000
  private let carts = KeyspaceDescriptor(id: KeyspaceID(3), name: "carts", mode: .ap)
  /// The backup's stable time, a minute before the cluster's clock.
  private let stable = HybridTime(milliseconds: 1_699_999_940_000)
  private var reserved: Version { version(stable.adding(milliseconds: 500)) }

  init() throws {
    cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1_500)
    attempt = cluster.nodes[0].core.map.epoch
  }

  private func version(_ time: HybridTime) -> Version {
    Version(time: time, replica: ReplicaID(node: NodeID(1)))
  }

  /// Tries the nodes in turn until one gives a final reply.
  private func roundTrip(_ request: Request, on nodes: [Int] = [0, 1, 2]) throws -> Reply? {
    for _ in 0..<50 {
      for at in nodes where !cluster.isDown[at] {
        let reply = try cluster.roundTrip(at, request, timeout: 500)
        if case .failed(let failure)? = reply, failure.code == .unavailable { continue }
        if reply != nil { return reply }
      }
      try cluster.run(milliseconds: 100)
    }
    return nil
  }

  private func result(_ request: Request, on nodes: [Int] = [0, 1, 2]) throws -> CommandResult? {
    if case .applied(let result, _)? = try roundTrip(request, on: nodes) { result } else { nil }
  }

  private func request(_ step: RestoreEntry.Step) -> Request {
    let entry = RestoreEntry(attempt, step)
    return Request(.restore(.entry(entry)), group: entry.partitionStage == nil ? .meta : group)
  }

  private func send(_ steps: RestoreEntry.Step...) throws {
    for step in steps { try #require(try result(request(step)) == .done, "\(step)") }
    try cluster.run(milliseconds: 200)
  }

  private func page(_ keyspace: KeyspaceID, _ key: Bytes, _ encode: (inout ByteWriter) -> Void)
    -> Bytes
  {
    var page = BackupPage()
    var writer = ByteWriter()
    encode(&writer)
    page.append(.init(keyspace: keyspace, key: key, value: writer.take()))
    return page.encoded
  }

  /// A saga that has reserved a version for its ap step, and has a cp step after that.
  private var sagaRow: Bytes {
    var write = SagaOperation(carts.id, "cart", .put(value: "new"), role: .retriable)
    write.isAP = true
    let add = KeyMutation.add(delta: 1, minimum: .min, maximum: .max)
    var saga = SagaRecord(
      SagaID(createdMilliseconds: 1, name: "s"), digest: 1,
      [write, SagaOperation(.default, "count", add, role: .retriable)],
      run: SagaRun(coordinator: group, index: LogIndex(900)), milliseconds: 1)
    saga.handleVersion(0, reserved)
    return page(.sagas, "s") {
      RecordFormat.appendHeader(version: LogIndex(901), to: &$0)
      saga.encode(into: &$0)
    }
  }

  private func apRow(_ policy: ConflictPolicy = .lastWriteWins) -> Request {
    let record = APRecord(policy, live: [VersionedValue(version(stable), "kept")])
    let rows = page(carts.id, "old") { record.encode(into: &$0) }
    return Request(.restore(.apRows(attempt: attempt, rows)), group: group)
  }

  private func startLoading(_ conflict: ConflictPolicy = .lastWriteWins) throws {
    var carts = carts
    carts.apSettings.conflict = conflict
    let keyspaces = cluster.nodes[0].core.map.keyspaces + [carts]
    try send(
      .start(backup: 9, versionBase: base), .lock,
      .install(keyspaces, dropped: [KeyspaceID(2)], next: KeyspaceID(4)))
  }

  private func load(clock: HybridTime) throws {
    try send(.rows(sagaRow))
    let end = RestoreRequest.apEnd(attempt: attempt, stable: stable, clock: clock, PurgePoints())
    for at in 0..<3 {
      #expect(try result(apRow(), on: [at]) == .done)
      #expect(try result(Request(.restore(end), group: group), on: [at]) == .done)
    }
  }

  private func activate() throws {
    try send(
      .activate(
        .init(
          versionBase: base, logTimeMilliseconds: 1, elapsedMilliseconds: 0,
          dropped: [KeyspaceID(2)])))
  }

  private func cart(_ key: Bytes, on at: Int) throws -> VersionedValue? {
    let get = Request(.read(.get(keyspace: carts.id, key: key)), consistency: .one)
    guard case .values(let found, _)? = try roundTrip(get, on: [at]) else { return nil }
    return found.values.last
  }

  private func expectRefusal(_ request: Request) throws {
    for at in 0..<3 {
      guard case .failed(let failure)? = try cluster.roundTrip(at, request) else {
        Issue.record("node \(at + 1) served \(request.body)")
        continue
      }
      #expect(failure.notStarted && failure.message == RestoreRefusal.inProgress.text)
    }
  }

  @Test(.fullOnly) func aRepeatedRestoreSurvivesRestartsAndResumesItsSagas() throws {
    let clock = HybridTime(milliseconds: cluster.now.wallMilliseconds + 3_600_000)
    try startLoading()
    try load(clock: clock)
    let leader = try #require(cluster.leader(of: group))
    try cluster.setDown(leader)
    try send(.rows(sagaRow))
    try cluster.restart(leader, losingPower: true)
    try load(clock: clock)
    for at in 0..<3 { try cluster.restart(at, losingPower: true) }
    try send(.resume)
    // Anti-entropy would pass the reserved version in this time.
    try cluster.run(milliseconds: 5_000)
    #expect(cluster.nodes.allSatisfy { $0.rounds.isEmpty && !$0.core.health.isReady })
    try expectRefusal(cluster.get("count", .stale))
    try expectRefusal(cluster.put("k", "v"))
    try expectRefusal(cluster.mutation(.meta(.dropKeyspace(name: "carts"))))
    try activate()
    try send(.finish)

    #expect(cluster.nodes.allSatisfy { $0.core.health.isReady })
    for at in 0..<3 {
      #expect(try cart("old", on: at) == VersionedValue(version(stable), "kept"))
      #expect(try cart("cart", on: at) == VersionedValue(reserved, "new"))
    }
    guard case .read(.record(let count?), _)? = try roundTrip(cluster.get("count")) else {
      Issue.record("the saga did not continue")
      return
    }
    #expect(count.value == "1" && count.version > LogIndex(base))
    let put = cluster.mutation(.mutate(keyspace: carts.id, key: "old", .put(value: "later")))
    guard case .stored(let receipt)? = try roundTrip(put) else {
      Issue.record("the ap write failed")
      return
    }
    #expect(receipt.version.time > clock)

    // The step rows are deleted once a watermark has passed the restored run.
    try cluster.run(milliseconds: 3_000)
    let steps = ScanCommand(
      keyspace: .sagaState, from: Bytes([2]), to: Bytes([3]), descending: false, keysOnly: true,
      limit: 1)
    let left = try cluster.nodes[0].machines.read(group, .scan(steps), tier: .all)
    #expect(left == .page([], more: false))

    // Delayed duplicates change nothing.
    #expect(try result(request(.start(backup: 9, versionBase: base))) == .restoreRefused(.outdated))
    for late in [apRow(), request(.rows(sagaRow)), request(.lock)] {
      guard case .failed(let failure)? = try roundTrip(late) else {
        Issue.record("a late step was accepted")
        continue
      }
      #expect(failure.code == .failedPrecondition)
    }
  }

  @Test func aWriteKeepsTheSiblingsOfASourceReplicaWithTheSameID() throws {
    try startLoading(.siblings)
    var record = APRecord(.siblings, live: [VersionedValue(reserved, "restored")])
    record.seen = SeenVersions(reserved.replica, after: stable, through: reserved.time)
    let steps: [RestoreRequest] = [
      .apRows(attempt: attempt, page(carts.id, "cart") { record.encode(into: &$0) }),
      .apEnd(attempt: attempt, stable: stable, clock: reserved.time, PurgePoints()),
    ]
    for at in 0..<3 {
      for step in steps {
        #expect(try result(Request(.restore(step), group: group), on: [at]) == .done)
      }
    }
    try send(.resume)
    try activate()
    // No round may run first, because it would raise the stable time above the restored sibling.
    try cluster.setDown(2)
    try send(.finish)
    _ = try roundTrip(
      cluster.mutation(.mutate(keyspace: carts.id, key: "cart", .put(value: "new"))))
    let reply = try roundTrip(Request(.read(.get(keyspace: carts.id, key: "cart"))))
    guard case .values(let found, _)? = reply else {
      Issue.record("the read failed")
      return
    }
    #expect(found.values.map(\.value) == ["restored", "new"])
  }

  @Test func aWriteAtTheLastMomentIsFoundAndKept() throws {
    #expect(try result(cluster.put("k", "v"))?.conclusion != nil)
    try send(.start(backup: 9, versionBase: base), .lock)
    try expectRefusal(cluster.put("k", "w"))
    guard case .read(.record(let record), _)? = try roundTrip(cluster.get("k")) else {
      Issue.record("the check could not read")
      return
    }
    #expect(record?.value == "v")
    try send(.cancel, .unlock, .finish)
    guard case .written(let version)? = try result(cluster.put("k", "w")) else {
      Issue.record("the cluster stayed locked")
      return
    }
    #expect(version < LogIndex(base))
  }

  /// The scan for data follows the barrier, and would miss a write that is stored later.
  @Test func theCheckWaitsForAnAPWriteInFlight() throws {
    let cluster = try TestCluster(partitions: 1) { $0.defaultMode = .ap }
    try cluster.run(milliseconds: 1_500)
    let attempt = cluster.nodes[0].core.map.epoch
    let start = RestoreEntry(attempt, .start(backup: 9, versionBase: base))
    let barrier = Request(.restore(.apWrites(attempt: attempt, Bytes())), group: group)
    let leader = try #require(cluster.leader(of: .meta))
    // The write needs the clocks of all replicas, and one of them does not receive the query.
    let writer = (leader + 1) % 3
    let deaf = (leader + 2) % 3
    cluster.loses = { from, to, _ in from == writer && to == deaf }
    var put = cluster.put("k", "v")
    put.consistency = .all
    #expect(try cluster.roundTrip(writer, put) == nil)
    _ = try cluster.roundTrip(leader, Request(.restore(.entry(start)), group: .meta), timeout: 100)
    try cluster.run(milliseconds: 200)
    #expect(try cluster.roundTrip(leader, barrier, timeout: 50)?.refusal == nil)
    #expect(try cluster.roundTrip(writer, barrier, timeout: 50)?.refusal?.code == .unavailable)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 6_000)
    guard case .applied(.done, _)? = try cluster.roundTrip(writer, barrier, timeout: 50) else {
      Issue.record("the barrier outlasted the write")
      return
    }
  }

  @Test(.fullOnly) func aStagedAPKeyspaceTakesOnlyVersionsAboveTheFence() throws {
    let staged = KeyspaceDescriptor(id: KeyspaceID(2), name: "carts", mode: .ap)
    try send(.stage(staged))
    func write(at time: HybridTime) throws -> [StatusCode] {
      let record = APRecord(.lastWriteWins, live: [VersionedValue(version(time), "v")])
      let rows = page(staged.id, "k") { record.encode(into: &$0) }
      return try (0..<3).map {
        try code(of: Request(.restore(.apWrites(attempt: attempt, rows)), group: group), on: [$0])
      }
    }
    let now = HybridTime(milliseconds: cluster.now.wallMilliseconds)
    #expect(try write(at: now) == [.ok, .ok, .ok])
    try cluster.run(milliseconds: 8_000)
    #expect(try write(at: now.next) == [.outOfRange, .outOfRange, .outOfRange])

    // These steps would damage the keyspaces that serve.
    let end = RestoreRequest.apEnd(attempt: attempt, stable: stable, clock: stable, PurgePoints())
    for step in [request(.clear), request(.lock), Request(.restore(end), group: group)] {
      #expect(try code(of: step) == .failedPrecondition)
    }
    let get = Request(.read(.get(keyspace: staged.id, key: "k")))
    #expect(try roundTrip(get) == nil)
    try send(.publish(staged.id))
    #expect(try code(of: get) == .ok)
  }

  private func code(of request: Request, on nodes: [Int] = [0, 1, 2]) throws -> StatusCode {
    if case .failed(let failure) = try #require(try roundTrip(request, on: nodes)) {
      return failure.code
    }
    return .ok
  }

  @Test func stepsThatReachTheInternalKeyspacesAreRejected() throws {
    func expectRejection(_ step: RestoreEntry.Step) throws {
      let reason: Reason? =
        if case .failed(let failure)? = try roundTrip(request(step)) { failure.reason } else { nil }
      #expect(reason == .malformed, "\(step)")
    }
    let exposed = KeyspaceDescriptor(id: .sagaState, name: "state", mode: .cp)
    try send(.start(backup: 9, versionBase: base), .lock)
    try expectRejection(.install([exposed], dropped: [], next: KeyspaceID(4)))
    try expectRejection(.install([carts, carts], dropped: [], next: KeyspaceID(4)))
    try expectRejection(.install([carts], dropped: [.sagas], next: KeyspaceID(4)))
    try expectRejection(.install([carts], dropped: [], next: .sagas))
    let token = TokenRecord(hash: Bytes([UInt8](repeating: 1, count: TokenRecord.hashBytes)))
    let defects: [(inout AccessTable) -> Void] = [
      { $0.users[0].grants = [Grant(.write, .sagas)] }, { $0.users[0].name = "kvnode-1" },
      { $0.users += $0.users }, { $0.roles = [Role(name: Role.monitor)] },
      { $0.users[0].roles.append("missing") }, { $0.users[0].roles = [] },
      { $0.users[0].tokens = [token, token] },
    ]
    for defect in defects {
      var table = AccessTable.secure
      defect(&table)
      try expectRejection(.install([carts], dropped: [], next: KeyspaceID(4), access: table))
    }
    try startLoading()
    try send(.resume)
    try expectRejection(
      .activate(
        .init(versionBase: base, logTimeMilliseconds: 1, elapsedMilliseconds: 0, dropped: [.sagas]))
    )
  }

  @Test func anAPRowOfAnotherPolicyIsRejected() throws {
    try startLoading()
    guard case .failed(let failure)? = try roundTrip(apRow(.siblings)) else {
      Issue.record("the row was accepted")
      return
    }
    #expect(failure.reason == .malformed)
  }
}
