import KVBase
import KVCommand
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Node 1 has a link to each of the nodes 2 and 3.
@Suite struct LinkAdmissionTests {
  private let set = ReplicaSet(
    epoch: Epoch(1), voters: (1...3).map { ReplicaID(node: NodeID($0), ordinal: 0) })

  /// A wait of `nil` stands for a node that is down.
  private func status(_ waits: [UInt64?]) throws -> NodeStatus {
    var status = NodeStatus(try TestCluster(partitions: 1).nodes[0].configuration)
    for (node, wait) in zip([NodeID(2), NodeID(3)], waits) {
      guard let wait else { continue }
      status.peers.set(node, ConnectionID(UInt64(node.rawValue)), isRefusing: false, now: .zero)
      guard wait > 0 else { continue }
      status.peers.network.congestedLinks.append(.init(to: node, .milliseconds(wait)))
    }
    return status
  }

  private func isRefused(
    _ waits: [UInt64?], _ level: Consistency = .quorum, seconds: UInt64? = 1,
    _ body: CommandBody = .mutate(keyspace: .default, key: "k", .put(value: "v"))
  ) throws -> Bool {
    let command = Command(session: .none, body: body)
    let request = Request(
      .mutate(command, encoded: Bytes()), deadline: seconds.map { .seconds($0) })
    return LinkAdmission.refusal(of: request, in: set, at: level, given: try status(waits)) != nil
  }

  @Test func onlyTheLinksThatAWriteNeedsCount() throws {
    #expect(try isRefused([500, 900]) && isRefused([500, nil]) && isRefused([0, 500], .all))
    #expect(try !isRefused([400, 900]) && !isRefused([0, 9000]) && !isRefused([900, 900], .one))
  }

  @Test func patientWritesAndRenewalsPass() throws {
    #expect(try !isRefused([900, 900], seconds: 5) && !isRefused([900, 900], seconds: nil))
    #expect(try !isRefused([900, 900], .quorum, .history(.default, .renew([]))))
  }

  @Test func aCongestedReplicaGetsAHintUnlessTheLevelNeedsIt() throws {
    var random = SeededRandom(seed: 1)
    var shared = APSharedState(at: try TestCluster(partitions: 1).now, random: &random)
    let members = (1...3).map { MemberRecord(node: NodeID($0), directoryID: 0, address: "") }
    let quorum = try #require(QuorumSet(set, members: members, own: NodeID(1)))
    func skipped(_ waits: [UInt64?], _ level: Consistency) throws -> [UInt32] {
      WriteReadiness.skippedReplicas(
        at: level, in: quorum, using: &shared, given: try status(waits)
      ).map(\.node.rawValue)
    }
    #expect(try skipped([100, 100], .one) == [2, 3] && skipped([0, 1100], .quorum) == [3])
    #expect(try skipped([0, 900], .quorum) == [] && skipped([nil, 1100], .quorum) == [])
  }
}
