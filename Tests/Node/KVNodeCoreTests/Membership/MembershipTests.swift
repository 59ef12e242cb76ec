import KVBase
import KVCommand
import KVWire
import Testing

@testable import KVHost
@testable import KVNodeContract
@testable import KVNodeCore
@testable import KVQuorumAndSagaTests

/// Tests which peers a node accepts.
@Suite struct MembershipTests {
  private static let own = TestCluster.configuration(1, of: 3, partitions: 4)

  private func membership(clusterID: UInt64, adjust: (inout ClusterMap) -> Void = { _ in })
    -> Membership
  {
    guard clusterID != 0 else { return Membership(Self.own, isBlank: true, map: .empty) }
    var map = Bootstrap.map(Self.own, clusterID: clusterID) { UInt64($0.rawValue) * 1000 }
    adjust(&map)
    return Membership(Self.own, isBlank: false, map: map)
  }

  private func hello(
    clusterID: UInt64 = 0, digest: UInt64? = nil, node: UInt32 = 2, directoryID: UInt64 = 2000
  ) -> Hello {
    Hello(
      role: .node, clusterID: clusterID, creationDigest: digest ?? Self.own.creationDigest,
      node: NodeID(node), directoryID: directoryID, isEmptyNode: clusterID == 0, software: "test",
      address: "127.0.0.1:7402")
  }

  /// Until both sides know their cluster ID, their creation digests must match. After that, the IDs
  /// must.
  @Test(arguments: [UInt64(0), 7], [UInt64(0), 7, 8])
  func digestsMustMatchUntilBothSidesHaveAClusterID(_ own: UInt64, _ other: UInt64) {
    let membership = membership(clusterID: own)
    for digest in [nil, 99] as [UInt64?] {
      let hello = hello(clusterID: other, digest: digest)
      let expected: Goaway.Reason? =
        if own == 0 || other == 0 {
          digest == nil ? nil : .creationDiffers
        } else {
          own == other ? nil : .wrongCluster
        }
      #expect(membership.problem(withDialing: hello, canJudge: true)?.reason == expected)
      #expect(membership.problem(withDialed: hello, expected: NodeID(2))?.reason == expected)
    }
  }

  /// The digest comes from the flags that created the directory, not from those of the current
  /// start.
  @Test func theDigestIsThatOfTheDataDirectory() {
    var later = Self.own
    later.recordedDigest = later.creationDigest
    later.partitions = 64
    later.members = [later.members[0]]
    #expect(later.creationDigest == Self.own.creationDigest)
    later.recordedDigest = nil
    #expect(later.creationDigest != Self.own.creationDigest)
  }

  @Test func theMapDefinesTheMembers() {
    let formed = membership(clusterID: 7) { map in
      map.members.removeAll { $0.node == NodeID(3) }
      map.members.append(MemberRecord(node: NodeID(9), directoryID: 0, address: "h:9"))
    }
    let reasons = [UInt32(2), 3, 9].map {
      formed.problem(
        withDialing: hello(clusterID: 7, node: $0, directoryID: UInt64($0) * 1000), canJudge: true
      )?.reason
    }
    #expect(reasons == [nil, .notAMember, nil])
    // A node of another cluster is refused for its cluster ID, before its membership is checked.
    let stranger = hello(clusterID: 8, node: 3, directoryID: 3000)
    #expect(formed.problem(withDialing: stranger, canJudge: true)?.reason == .wrongCluster)
    #expect(formed.others.map(\.address) == ["127.0.0.1:7402", "h:9"])
    let unformed = membership(clusterID: 0)
    #expect(unformed.others.map(\.address) == ["127.0.0.1:7402", "127.0.0.1:7403"])
    #expect(
      unformed.problem(withDialing: hello(node: 9), canJudge: true)?.reason == .creationDiffers)
  }

  @Test func aDifferentDirectoryIDMeansAWipedDisk() {
    let hello = hello(clusterID: 0, directoryID: 2001)
    #expect(
      membership(clusterID: 7).problem(withDialing: hello, canJudge: true)?.reason == .wipedDisk)
    // The message includes the remedy and fits the size limit.
    let advice = membership(clusterID: 7).problem(withDialing: hello, canJudge: true)?.message
    #expect(advice?.contains("\(DirectoryAdvice.lostDisk)") == true)
    #expect(advice?.contains("kvctl members replace") == true)
    #expect((advice ?? "").utf8.count < WireLimits.errorMessageBytes)
    let unmet = membership(clusterID: 7) { $0.members[1].directoryID = 0 }
    #expect(unmet.problem(withDialing: hello, canJudge: true) == nil)
    #expect(unmet.problem(withDialing: hello, canJudge: false)?.reason == .cannotValidateYet)
  }

  /// After all nodes crash, the local map may predate a node's join, and only that node may have a
  /// newer map.
  @Test func anUnknownActiveNodeIsUnverifiedUntilTheMapIsCurrent() throws {
    var membership = membership(clusterID: 7) { $0.members.removeLast() }
    var joined = hello(clusterID: 7, node: 3, directoryID: 3000)
    joined.bootstrapState = .active
    let came = Instant(nanoseconds: 5)
    let later = Instant(nanoseconds: 9)
    #expect(membership.problem(withDialed: joined, expected: NodeID(3))?.reason == .notAMember)
    #expect(membership.problem(withDialing: joined, mapAsOf: nil, now: came) == nil)
    #expect(membership.problem(withDialed: joined, expected: NodeID(3)) == nil)
    #expect(membership.unverifiedPeers.takeChange(mapAsOf: nil) == [])
    #expect(membership.unverifiedPeers.takeChange(mapAsOf: Instant(nanoseconds: 4)) == nil)
    #expect(membership.others.map(\.node) == [NodeID(2), NodeID(3)])
    // The map is now as recent as the HELLO and lacks the node, which must repeat its handshake.
    #expect(membership.unverifiedPeers.takeChange(mapAsOf: came) == [NodeID(3)])
    #expect(membership.others.map(\.node) == [NodeID(2)])
    let again = membership.problem(withDialing: joined, mapAsOf: came, now: later)
    #expect(again?.reason == .notAMember)
  }

  /// A disk that was declared lost stays fenced, however old the local map is.
  @Test func aReplacedDiskIsNeverAcceptedAsUnverified() {
    var membership = membership(clusterID: 7) { map in
      map.members[1].declareDiskLost(firstMove: 1)
      map.members[1].directoryID = 2001
    }
    var old = hello(clusterID: 7)
    old.bootstrapState = .active
    let problem = membership.problem(withDialing: old, mapAsOf: nil, now: .zero)
    #expect(problem?.reason == .notAMember)
    #expect(problem?.message.contains("\(DirectoryAdvice.replaced)") == true)
  }
}

extension Membership {
  /// `canJudge` means that the map is as recent as the HELLO.
  func problem(withDialing hello: Hello, canJudge: Bool) -> Goaway? {
    var membership = self
    let now = Instant(nanoseconds: 1_000)
    return membership.problem(withDialing: hello, mapAsOf: canJudge ? now : nil, now: now)
  }
}
