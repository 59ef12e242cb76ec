import KVBase
import KVClientCore
import KVCommand
import KVWire
import TestSupport
import Testing

@testable import kvnode

@Suite(.ownProcess) struct JoinClusterTests {
  private let joiner = MemberRecord(node: NodeID(2), directoryID: 0, address: "n2:1")

  /// A map in which the move `number` added the joiner. The number is also the epoch.
  private func map(_ number: UInt32) -> ClusterMap {
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: joiner.node, ordinal: number)])
    var map = ClusterMap(forming: 7, members: [joiner], replicaSets: [set, set], defaultMode: .cp)
    map.members[0].firstMove = number
    map.epoch = Epoch(UInt64(number))
    return map
  }

  private func status(epoch: UInt64, applied: UInt64) -> Outcome {
    let meta = NodeReport.Group(
      group: .meta, role: .follower, term: Term(1), leader: NodeID(1), commit: LogIndex(20),
      applied: LogIndex(applied), last: LogIndex(20), base: .zero, digest: 0)
    return .status(
      NodeReport(
        node: NodeID(3), directoryID: 3, clusterID: 7, epoch: Epoch(epoch), version: "",
        uptimeMilliseconds: 0, logBytes: 0, stateBytes: 0, clientConnections: 0, groups: [meta],
        peers: []))
  }

  @Test(arguments: [CommandResult.done, .memberRefused(.exists)])
  func aMapFromBeforeTheRequestIsIgnored(_ result: CommandResult) async throws {
    let receipt = Receipt(
      served: .commit, node: NodeID(1), group: .meta, term: Term(1), index: LogIndex(20),
      replicas: 2)
    // A lagging node answers the first requests of each kind. The second status comes from the
    // iteration that applies the entry.
    var staleStatuses = [status(epoch: 3, applied: 10), status(epoch: 3, applied: 20)][...]
    var staleMaps = [map(3), map(3)][...]
    let join = JoinCluster(contacts: [], member: joiner, overrides: [], token: nil)
    let found = await join.map { operation in
      switch operation {
      case .changeMembers: .applied(result, receipt)
      case .map: .map(ClusterView(map: staleMaps.popFirst() ?? map(8), leaders: []))
      default: staleStatuses.popFirst() ?? status(epoch: 8, applied: 20)
      }
    }
    #expect(try found.get() == map(8))
  }

  @Test(arguments: [false, true]) func aJoinKeepsTryingOnlyIfANodeIsReachable(_ isReachable: Bool)
    async
  {
    let receipt = Receipt(
      served: .commit, node: NodeID(1), group: .meta, term: Term(1), index: LogIndex(20),
      replicas: 2)
    let slow: [Outcome] = [
      .unknown(Failure(.deadlineExceeded, .none, notStarted: false, "no response")),
      .rejected(Failure(.resourceExhausted, .overloaded, notStarted: true, "overloaded")),
    ]
    let absent = Outcome.rejected(Failure(.unavailable, .none, notStarted: true, "no node"))
    var failures = (isReachable ? slow : [absent])[...]
    var join = JoinCluster(contacts: [], member: joiner, overrides: [], token: nil)
    join.firstContactTime = .zero
    let found = await join.map { operation in
      switch operation {
      case .changeMembers: failures.popFirst() ?? .applied(.memberRefused(.exists), receipt)
      case .map: .map(ClusterView(map: map(8), leaders: []))
      default: status(epoch: 8, applied: 20)
      }
    }
    #expect((try? found.get()) == (isReachable ? map(8) : nil))
  }
}
