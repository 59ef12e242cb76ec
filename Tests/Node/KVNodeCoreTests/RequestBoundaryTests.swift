import KVBase
import KVCommand
import KVLeaderless
import KVWire
import TestSupport
import Testing

@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Typed requests, cancellation and unknown methods.
@Suite struct RequestBoundaryTests {
  private static let client = ConnectionID(1)

  private func cancellation(of caller: Caller) -> NodeInput {
    .frame(caller.connection, Frame(type: .cancel, stream: caller.stream, payload: Bytes()))
  }

  private func cancel(_ cluster: TestCluster, _ stream: UInt32, at node: Int) throws {
    let caller = Caller(connection: Self.client, stream: stream)
    try cluster.nodes[node].feed(cancellation(of: caller), cluster.now)
  }

  private func expectCancelled(_ replies: [Reply]) throws {
    #expect(replies.count == 1)
    let failure = try TestCluster.failure(replies.first)
    #expect(failure.code == .cancelled && failure.notStarted)
  }

  private func cpCluster() throws -> (TestCluster, leader: Int) {
    let cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 1500)
    return (cluster, try #require(cluster.leader(of: "a")))
  }

  @Test func aCancellationAppliesOnlyToItsOwnConnection() throws {
    let (cluster, leader) = try cpCluster()
    let first = Caller(connection: ConnectionID(500), stream: 1)
    let second = Caller(connection: ConnectionID(501), stream: 1)
    for caller in [first, second] { try cluster.greet(leader, from: caller.connection) }
    var core = cluster.nodes[leader].core
    var outputs = NodeOutputs()
    core.step(.request(cluster.get("a"), from: first), now: cluster.now, into: &outputs)
    core.step(.request(Request(.health), from: second), now: cluster.now, into: &outputs)
    // The same stream number on another connection is another request.
    core.step(cancellation(of: second), now: cluster.now, into: &outputs)
    core.finishTurn(now: cluster.now, into: &outputs)
    #expect(outputs.replies.map(\.caller) == [second])
    core.step(cancellation(of: first), now: cluster.now, into: &outputs)
    core.finishTurn(now: cluster.now, into: &outputs)
    #expect(outputs.replies.map(\.caller) == [second, first])
    try expectCancelled(outputs.replies.dropFirst().map(\.reply))
  }

  @Test func aLateCancellationSparesTheNextRequestOnItsStream() throws {
    let (cluster, leader) = try cpCluster()
    let caller = Caller(connection: ConnectionID(500), stream: 1)
    try cluster.greet(leader, from: caller.connection)
    var core = cluster.nodes[leader].core
    var outputs = NodeOutputs()
    core.step(cancellation(of: caller), now: cluster.now, into: &outputs)
    core.step(.request(cluster.get("a"), from: caller), now: cluster.now, into: &outputs)
    core.finishTurn(now: cluster.now, into: &outputs)
    #expect(outputs.replies.isEmpty)
  }

  @Test func cancellingAReadThatWaitsForAMajorityKeepsTheOthersInOrder() throws {
    let (cluster, leader) = try cpCluster()
    cluster.loses = { _, _, _ in true }
    let sent = try cluster.send(
      Array(repeating: cluster.get("a"), count: 4), at: leader)
    try cancel(cluster, sent[2], at: leader)
    try cancel(cluster, sent[2], at: leader)
    try cluster.run(milliseconds: 10)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 300)
    try expectCancelled(cluster.replies([sent[2]], at: leader))
    let served = cluster.nodes[leader].replies.filter {
      if case .read = $0.reply { true } else { false }
    }
    #expect(served.map(\.stream) == [sent[0], sent[1], sent[3]])
  }

  @Test func cancellingAReadThatWaitsForAnIndexFreesItsBudget() throws {
    let (cluster, leader) = try cpCluster()
    let follower = (leader + 1) % 3
    var read = cluster.get(Bytes([UInt8](repeating: 65, count: Limits.keyBytes)), .session)
    read.after = LogIndex(1_000_000)
    // Together these reads exceed the connection's budget.
    for _ in 0...MemoryLimits().connectionReadBytes / Limits.keyBytes {
      let sent = try cluster.send([read], at: follower)
      try cancel(cluster, sent[0], at: follower)
      try expectCancelled(cluster.replies(sent, at: follower))
      cluster.nodes[follower].replies = []
    }
    try cluster.run(milliseconds: 2000)
    #expect(cluster.nodes[follower].replies.isEmpty)
  }

  @Test(.fullOnly, arguments: 0..<3) func cancellingAnAPReadFreesItsValues(kind: Int) throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(partitions: 1)
    let keys = cluster.keys(of: 0, 40)
    _ = try TestCluster.receipt(
      try cluster.apPut(carts, "milk", at: 0, .all, key: keys[0]))
    let scan = ScanCommand(
      keyspace: carts, from: Bytes(), to: nil, descending: false, keysOnly: false, limit: 10)
    let commands: [ReadCommand] = [
      .get(keyspace: carts, key: keys[0]), .multiGet(keyspace: carts, keys: keys), .scan(scan),
    ]
    let read = Request(.read(commands[kind]), consistency: .quorum, group: GroupID(1))
    cluster.loses = { _, _, _ in true }
    let sent = try cluster.send([read, read], at: 0)
    let held = cluster.nodes[0].heldReadBytes
    try cancel(cluster, sent[0], at: 0)
    #expect(held > 0 && cluster.nodes[0].heldReadBytes == held / 2)
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 3000)
    try expectCancelled(cluster.replies([sent[0]], at: 0))
    let other = try #require(cluster.replies([sent[1]], at: 0).first)
    if case .failed(let failure) = other { Issue.record("the other read failed: \(failure)") }
    #expect(cluster.nodes[0].core.heldAPResources == nil)
  }

  @Test func aWriteIsNotCancelledAndOtherStreamsAreIgnored() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace()
    let leader = try #require(cluster.leader(of: "a"))
    let apPut = cluster.mutation(.mutate(keyspace: carts, key: "a", .put(value: "1")))
    let sent = try cluster.send([cluster.put("a", "1"), apPut], at: leader)
    #expect(cluster.replies(sent, at: leader).isEmpty)
    // The streams are cancelled once in progress and once finished. Stream 999 was never used.
    for _ in 0..<2 {
      for stream in sent + [999] { try cancel(cluster, stream, at: leader) }
      try cluster.run(milliseconds: 100)
    }
    let replies = cluster.replies(sent + [999], at: leader)
    #expect(replies.count == 2)
    for case .failed(let failure) in replies { Issue.record("a write failed: \(failure)") }
  }

  @Test(
    arguments: [
      ([0x77, 0x77, 0], StatusCode.unimplemented), ([0x01, 0x01, 0], .invalidArgument),
      ([0x77], .invalidArgument),
    ] as [([UInt8], StatusCode)])
  func onlyAnUnknownMethodIsUnimplemented(payload: [UInt8], code: StatusCode) throws {
    let cluster = try TestCluster(nodes: 1)
    try cluster.send(0, stream: 99, Bytes(payload))
    let failure = try TestCluster.failure(cluster.replies([99], at: 0).first)
    #expect(failure.code == code && failure.notStarted)
    #expect(try cluster.roundTrip(0, Request(.health)) != nil)
  }
}
