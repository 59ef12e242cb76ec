import GoldenBytes
import KVBase
import KVCommand
import KVWire
import Testing

/// Transfers between two partitions with different leaders. The test asserts the balances in
/// addition to comparing its transcript, so that recording the transcript again cannot hide a bug.
@Suite struct TwoPhaseTranscriptTests {
  private let cluster: TestCluster
  private let script: TranscribedCluster
  private let alice: Bytes
  private let bob: Bytes

  init() throws {
    let cluster = try TestCluster(partitions: 2)
    try cluster.run(milliseconds: 1990)
    func account(_ name: String, in group: GroupID, balance: Bytes) throws -> Bytes {
      let keys = (0..<100).map { Bytes("\(name)\($0)") }
      let key = try #require(keys.first { cluster.group(of: $0) == group })
      _ = try cluster.askLeader(cluster.put(key, balance), of: group)
      return key
    }
    alice = try account("alice", in: GroupID(1), balance: "100")
    bob = try account("bob", in: GroupID(2), balance: "0")
    self.cluster = cluster
    script = TranscribedCluster(cluster)
  }

  private func leader(of key: Bytes) throws -> Int {
    try #require(cluster.leader(of: key, seenBy: cluster.isDown.firstIndex(of: false) ?? 0))
  }

  private func transfer(_ amount: Int64) -> Request {
    cluster.write(
      .mutate(alice, .add(delta: -amount, minimum: 0), .standard),
      .mutate(bob, .add(delta: amount, maximum: 50), .standard))
  }

  private func balances() throws -> [Bytes?] {
    try [("Alice", alice), ("Bob", bob)].map { name, key in
      let reply = try script.roundTrip(leader(of: key), "get \(name)", cluster.get(key))
      return if case .read(.record(let record), _) = reply { record?.value } else { nil }
    }
  }

  @Test func commitAbortAndFailover() throws {
    let coordinator = try leader(of: alice)
    script.step("Alice has 100 in g1, which coordinates. Bob has 0 in g2, and may hold at most 50.")
    script.step("Both parts can be applied, so the transaction commits.")
    let committed = try script.roundTrip(coordinator, "transfer 30", transfer(30))
    #expect(try committed.transactionResult?.succeeded == true && balances() == ["70", "30"])

    script.step("The credit exceeds Bob's limit, so neither part takes effect.")
    let aborted = try script.roundTrip(coordinator, "transfer 40", transfer(40))
    #expect(try aborted.transactionResult == nil && balances() == ["70", "30"])

    script.step("The decision to commit does not reach g2.")
    let request = transfer(10)
    script.loses = { $0.contains("finish: commit") }
    _ = try script.send(coordinator, "transfer 10", request)
    script.step("The leader of g1 fails. Its successor finds the decision in the log.")
    script.loses = { _ in false }
    try cluster.setDown(coordinator)
    try cluster.run(milliseconds: 2000)
    #expect(try balances() == ["60", "40"])

    script.step("The client's retry gets the stored result.")
    let retried = try script.roundTrip(leader(of: alice), "transfer 10", request)
    #expect(try retried.transactionResult?.succeeded == true && balances() == ["60", "40"])
    try script.transcript.check(against: "two-phase-commit")
  }
}
