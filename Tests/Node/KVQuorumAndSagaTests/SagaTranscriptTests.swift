import GoldenBytes
import KVBase
import KVCPEngine
import KVCommand
import KVNodeCore
import KVSaga
import KVWire
import Testing

/// Transfers from Alice, who has 100, to Bob, who has nothing and may hold at most 50. The saga and
/// the two accounts are in three partitions with different leaders, so that every saga message
/// crosses the network. Each test asserts the outcome and the balances in addition to comparing its
/// transcript, so that recording the transcript again cannot hide a bug.
@Suite struct SagaTranscriptTests {
  private let cluster: TestCluster
  private let script: TranscribedCluster
  private let saga: Bytes
  private let alice: Bytes
  private let bob: Bytes

  init() throws {
    let cluster = try TestCluster(partitions: 4)
    try cluster.run(milliseconds: 1490)
    func key(_ name: String, ledBy node: Int) throws -> Bytes {
      try #require((0..<100).map { Bytes("\(name)\($0)") }.first { cluster.leader(of: $0) == node })
    }
    saga = try key("transfer", ledBy: 0)
    alice = try key("alice", ledBy: 1)
    bob = try key("bob", ledBy: 2)
    _ = try cluster.roundTrip(1, cluster.put(alice, "100"), timeout: 500)
    _ = try cluster.roundTrip(2, cluster.put(bob, "0"), timeout: 500)
    self.cluster = cluster
    script = TranscribedCluster(cluster)
    script.step("n1 leads \(cluster.group(of: saga)), the coordinator partition.")
    script.step("n2 leads \(cluster.group(of: alice)), in which Alice has 100.")
    script.step("n3 leads \(cluster.group(of: bob)), in which Bob has 0 and may hold at most 50.")
  }

  private func transfer(_ amount: Int64) throws {
    var steps = [
      SagaOperation(.default, alice, .add(delta: -amount, minimum: 0), role: .compensatable),
      SagaOperation(.default, bob, .add(delta: amount, maximum: 50), role: .compensatable),
    ]
    steps[0].name = "debit Alice"
    steps[1].name = "credit Bob"
    let plan = SagaPlan(
      createdMilliseconds: cluster.now.wallMilliseconds, title: "transfer", steps: steps)
    let start = KeyMutation.put(value: SagaRequest.start(plan).encoded)
    try script.roundTrip(
      0, "start a transfer of \(amount)",
      cluster.mutation(.mutate(keyspace: .sagas, key: saga, start)))
  }

  private func read(_ name: String, _ key: Bytes, in keyspace: KeyspaceID) throws -> Bytes? {
    let leader = try #require(cluster.leader(of: key, seenBy: 1))
    let request = Request(.read(.get(keyspace: keyspace, key: key)))
    let reply = try script.roundTrip(leader, "get \(name)", request)
    return if case .read(.record(let record), _) = reply { record?.value } else { nil }
  }

  private func expect(_ outcome: SagaRecord.Outcome, balances: [Bytes], _ name: String) throws {
    script.step("The client reads the outcome and the balances.")
    let record = try SagaRecord(decoding: try #require(try read("the saga", saga, in: .sagas)))
    #expect(record.outcome == outcome)
    #expect(try [read("Alice", alice, in: .default), read("Bob", bob, in: .default)] == balances)
    try script.transcript.check(against: name)
    #expect(sum(\.completedSagas) == (outcome == .completed ? 1 : 0))
    #expect(sum(\.compensatedSagas) == (outcome == .compensated ? 1 : 0))
  }

  private func sum<Value: Numeric>(_ metric: (CPStatistics) -> Value) -> Value {
    cluster.nodes.reduce(0) { $0 + metric($1.core.measurements(now: cluster.now).cp) }
  }

  @Test func completedTransfer() throws {
    script.step("Both steps succeed. The coordinator then releases their keys.")
    try transfer(30)
    try expect(.completed, balances: ["70", "30"], "saga-completed")
  }

  @Test func compensatedTransfer() throws {
    script.step("The credit exceeds Bob's limit, so the debit is compensated.")
    try transfer(80)
    try expect(.compensated, balances: ["100", "0"], "saga-compensated")
  }

  @Test func coordinatorFailover() throws {
    script.step("The debit takes effect, but its response does not reach the coordinator.")
    script.loses = { $0.contains("step 1 applied") }
    try transfer(30)
    #expect(sum(\.runningSagas) == 1 && sum(\.stuckSagas) == 0)
    script.step("n1 fails. The new leader resends the debit, which takes effect only once.")
    script.loses = { _ in false }
    try cluster.setDown(0)
    try script.run { ![nil, 0].contains(cluster.leader(of: saga, seenBy: 1)) }
    try cluster.run(milliseconds: 500)
    try expect(.completed, balances: ["70", "30"], "saga-failover")
  }
}
