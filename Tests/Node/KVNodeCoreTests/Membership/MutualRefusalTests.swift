import KVBase
import KVCommand
import KVLog
import KVWire
import TestSupport
import Testing

@testable import KVHost
@testable import KVLink
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// The whole cluster was restored from copies, and node 3 then starts on the directory that it had
/// before the restore. Node 3 and the other nodes consider each other rolled back.
@Suite struct MutualRefusalTests {
  private let cluster: TestCluster
  private let abandoned: DirectoryLineage

  init() throws {
    let cluster = try TestCluster(
      partitions: 1, adjust: { $0.lineage.starts.recordStart(nonce: 1, logEnd: .zero) })
    try cluster.run(milliseconds: 1_000)
    let copies = cluster.nodes.map(\.core.lineage)
    func runFromCopies(nonce: UInt64) throws {
      for at in 0..<3 { try cluster.setDown(at) }
      for at in 0..<3 { try Self.start(cluster, at, copies[at], nonce: nonce) }
      try cluster.run(milliseconds: 2_000)
    }
    try runFromCopies(nonce: 2)
    abandoned = cluster.nodes[2].core.lineage
    try runFromCopies(nonce: 3)
    self.cluster = cluster
  }

  private static func start(
    _ cluster: TestCluster, _ at: Int, _ lineage: DirectoryLineage, nonce: UInt64
  ) throws {
    let end = cluster.nodes[at].log.end
    try cluster.restart(at) {
      $0.lineage = lineage
      $0.lineage.starts.recordStart(nonce: nonce, logEnd: end)
    }
  }

  private var fenced: [Bool] { cluster.nodes.map { $0.core.lineage.fencedBecause != nil } }

  /// Node 3 receives no refusal at first, so it runs long enough to refuse both other nodes.
  @Test(.fullOnly, arguments: [FrameType.goaway, .hello])
  func theMajorityKeepsRunningAndTheOtherNodeIsFenced(lost: FrameType) throws {
    var refusals = 0
    cluster.loses = { from, to, frame in
      if from == 2, frame.type == .goaway { refusals += 1 }
      return frame.type == lost && (lost == .hello ? from : to) == 2
    }
    try Self.start(cluster, 2, abandoned, nonce: 4)
    try cluster.run(milliseconds: 3_000)
    #expect(refusals >= 2)
    #expect(fenced == [false, false, false])
    cluster.loses = { _, _, _ in false }
    try cluster.run(milliseconds: 10_000)
    #expect(fenced == [false, false, true])
    #expect(cluster.nodes[2].fatal?.contains("older copy") == true)
    let leader = try #require(cluster.leader(of: "a"))
    let reply = try #require(try cluster.roundTrip(leader, cluster.put("a", "1")))
    if case .failed = reply { Issue.record("\(reply)") }
  }

  @Test(.fullOnly) func withoutAMajorityBothWaitForTheNodeThatDecides() throws {
    let second = cluster.nodes[1].core.lineage
    try cluster.setDown(1)
    try Self.start(cluster, 2, abandoned, nonce: 4)
    try cluster.run(milliseconds: 5_000)
    #expect(fenced == [false, false, false])
    try Self.start(cluster, 1, second, nonce: 4)
    try cluster.run(milliseconds: 5_000)
    #expect(fenced == [false, false, true])
  }

  /// One witness is enough against a plain copy, even if that witness is alone.
  @Test func aRefusalThatIsNotMutualNeedsNoMajority() throws {
    var copy = DirectoryLineage()
    copy.starts.recordStart(nonce: 1, logEnd: .zero)
    try cluster.setDown(1)
    try Self.start(cluster, 2, copy, nonce: 4)
    try cluster.run(milliseconds: 100)
    #expect(fenced == [false, false, true])
  }

  private func hello(of node: UInt32, directoryID: UInt64) -> Hello {
    Hello(
      role: .node, clusterID: cluster.nodes[0].core.map.clusterID, creationDigest: 0,
      node: NodeID(node), directoryID: directoryID, isEmptyNode: false, software: "")
  }

  private func stops(
    _ membership: Membership, for reason: Goaway.Reason, from sender: Hello
  ) -> Bool {
    var refusal = Goaway(reason, "")
    refusal.unconfirmedSender = sender
    let end = LinkEnd(cause: .goaway(refusal), transport: .close, wasReady: false, reopens: false)
    return end
      == MutualRefusal.resolve(
        end, from: sender.node, membership,
        RollbackDetector(DirectoryLineage()))
  }

  @Test(.fullOnly, arguments: [Goaway.Reason.rolledBack, .notAMember, .wipedDisk])
  func aDirectoryThatWasDeclaredLostStopsNoMember(_ reason: Goaway.Reason) {
    var map = cluster.nodes[0].core.map
    map.members[2].directoryID = 77
    map.members[2].declareDiskLost(firstMove: 1)
    map.members[2].directoryID = 3000
    let membership = Membership(cluster.nodes[0].configuration, isBlank: false, map: map)
    let lost = hello(of: 3, directoryID: 77)
    let current = hello(of: 3, directoryID: 3000)
    #expect(!stops(membership, for: reason, from: lost))
    #expect(stops(membership, for: reason, from: current))
  }

  /// The cluster map of a copy does not list a node that joined after the copy was taken.
  @Test func aNodeThatJoinedAfterTheCopyStopsIt() {
    let node = cluster.nodes[0]
    var membership = Membership(node.configuration, isBlank: false, map: node.core.map)
    let joined = hello(of: 4, directoryID: 4000)
    #expect(membership.problem(withDialing: joined, mapAsOf: nil, now: .zero) == nil)
    #expect(
      stops(membership, for: .rolledBack, from: joined))
  }

  /// Earlier releases ignore the bytes after the message.
  @Test(.fullOnly) func theSenderFollowsAnUnchangedRefusal() throws {
    var refusal = Goaway(.rolledBack, "x")
    refusal.unconfirmedSender = hello(of: 3, directoryID: 3000)
    var whole = ByteWriter()
    var sender = ByteWriter()
    refusal.encode(into: &whole)
    refusal.unconfirmedSender?.encode(into: &sender)
    #expect(whole.bytes == [9, 12, 0, 1, UInt8(ascii: "x")] + sender.bytes)
    #expect(try Goaway(decoding: whole.take()) == refusal)
  }
}
