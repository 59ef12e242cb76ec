import KVBase
import KVCommand
import KVSaga
import KVState
import KVWire
import Testing

@testable import KVNodeContract
@testable import KVQuorumAndSagaTests

/// The entries with which a leader deletes receipts and idempotency keys.
@Suite struct IDExpiryTests {
  private let cluster: TestCluster
  private let group = GroupID(1)
  private let leader: Int

  init() throws {
    cluster = try TestCluster(partitions: 1) {
      $0.replicaLimits.keptSagas = 0
      $0.replicaLimits.keptSagaMilliseconds = 4000
    }
    try cluster.run(milliseconds: 2000)
    leader = try #require(cluster.leader(of: group))
  }

  private func sweeps() throws -> Int {
    try cluster.nodes[leader].commands(of: group).count {
      if case .sweep = $0.body { true } else { false }
    }
  }

  private func rows(of keyspace: KeyspaceID) throws -> Int? {
    try cluster.nodes[leader].machines.beginBackup(of: group)?.page(from: nil).0.rows
      .count { $0.keyspace == keyspace }
  }

  private func start(_ id: Bytes) -> Request {
    let step = SagaOperation(.default, "n", .add(delta: 1), role: .pivot)
    let plan = SagaPlan(createdMilliseconds: cluster.now.wallMilliseconds, title: "", steps: [step])
    let start: KeyMutation = .put(value: SagaRequest.start(plan).encoded)
    return cluster.mutation(.mutate(keyspace: .sagas, key: id, start))
  }

  private func claim(_ key: Bytes, milliseconds: UInt64) -> Request {
    var claim = Transaction(then: [])
    claim.idempotencyKey = IdempotencyKey(
      user: "", key: key, fingerprint: 0, milliseconds: milliseconds)
    return cluster.mutation(.transaction(claim))
  }

  @Test func aFullDiskRefusesNewIDsAndKeepsTheOldOnesUntilTheyExpire() throws {
    for request in [start("old"), claim("old", milliseconds: 4000)] {
      _ = try cluster.askLeader(request)
    }
    try cluster.run(milliseconds: 100)
    try cluster.fill([0, 1, 2], to: .critical)
    for request in [start("new"), claim("new", milliseconds: 4000)] {
      #expect(try cluster.askLeader(request)?.diskFullReason != nil)
    }
    try cluster.run(milliseconds: 2000)
    #expect(try rows(of: .sagaArchive) == 1 && rows(of: .idempotencyKeys) == 1)
    try cluster.run(milliseconds: 4000)
    #expect(try rows(of: .sagaArchive) == 0 && rows(of: .idempotencyKeys) == 0)
  }

  @Test func anIdleLeaderDeletesItsReceiptsWithOneEntry() throws {
    for id: Bytes in ["a", "b", "c"] {
      _ = try cluster.askLeader(start(id))
      try cluster.run(milliseconds: 100)
    }
    try cluster.run(milliseconds: 4200)
    #expect(try rows(of: .sagaArchive) == 3 && sweeps() == 0)
    try cluster.run(milliseconds: 3000)
    #expect(try rows(of: .sagaArchive) == 0 && sweeps() == 1)
  }

  @Test func oneEntryDeletesTheKeysOfASecond() throws {
    for number in 0..<20 {
      _ = try cluster.askLeader(claim(Bytes("k\(number)"), milliseconds: 10))
      try cluster.run(milliseconds: 20)
    }
    #expect(try rows(of: .idempotencyKeys) == 20)
    try cluster.run(milliseconds: 3000)
    #expect(try rows(of: .idempotencyKeys) == 0 && sweeps() == 1)
  }
}
