import KVBase
import KVCommand
import KVNodeContract
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct UnknownPeersTests {
  /// Returns the nodes that the alarm of node 1 names. If `founders` is `nil`, node 1 joined later.
  /// `removed` is the number of data directories of removed members.
  private func named(
    peers: [UInt32], founders: [UInt32]?, members: [UInt32], removed: Int = 0,
    version: ClusterVersion = .third
  ) -> String? {
    func flags(_ ids: [UInt32]) -> NodeConfiguration {
      NodeConfiguration(
        node: NodeID(1), members: ids.map { .init(node: NodeID($0), address: "h:\($0)") },
        directoryID: 1)
    }
    var configuration = flags(peers)
    configuration.recordedDigest = founders.map { flags($0).creationDigest } ?? 7
    var map = ClusterMap(
      forming: 7, members: members.map { .init(node: NodeID($0), directoryID: 1, address: "h:1") },
      replicaSets: Array(repeating: ReplicaSet(epoch: Epoch(1), voters: []), count: 33),
      defaultMode: .cp)
    map.version = version
    map.lastMove = founders == members && removed == 0 ? 0 : 1
    map.removedDirectoryIDs = Array(repeating: 9, count: removed)
    var peers = UnknownPeers(configuration)
    peers.update(map)
    #expect((peers.takeWarning() == nil) == peers.alarms.isEmpty)
    #expect(peers.takeWarning() == nil)
    return peers.alarms.first.map {
      String($0.message.drop { $0 != ":" }.dropFirst(2).prefix { $0 != "." })
    }
  }

  @Test func nodesThatNeverJoinedAreNamed() {
    #expect(named(peers: [1, 2, 3], founders: [1], members: [1]) == "n2, n3")
    #expect(named(peers: [1, 2, 3], founders: [1], members: [1, 2]) == "n3")
    #expect(named(peers: [1, 2, 3], founders: [1], members: [1, 2, 3]) == nil)
    #expect(named(peers: [1, 2, 3], founders: nil, members: [1, 2]) == "n3")
    #expect(named(peers: [1, 2, 3, 9], founders: [1, 2, 3], members: [1, 2], removed: 1) == "n9")
  }

  @Test func removedMembersAreNotNamed() {
    #expect(named(peers: [1, 2, 3], founders: [1, 2, 3], members: [1, 2], removed: 1) == nil)
    #expect(named(peers: [1, 2, 3], founders: [1, 2], members: [1, 2], removed: 1) == nil)
    #expect(named(peers: [1, 2, 3], founders: nil, members: [1, 2], removed: 1) == nil)
    // Founder 4 never started, so its removal left no directory in the map.
    let four: [UInt32] = [1, 2, 3, 4]
    #expect(named(peers: four, founders: four, members: [1, 2, 3]) == nil)
    #expect(named(peers: four + [5], founders: four, members: [1, 2, 3], removed: 1) == nil)
    // The first cluster version records no removed directories.
    #expect(named(peers: [1, 2, 3], founders: [1], members: [1, 2], version: .first) == nil)
  }
}
