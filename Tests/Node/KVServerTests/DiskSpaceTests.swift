import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import Testing

@testable import KVServer

@Suite struct DiskSpaceTests {
  @Test(arguments: [false, true])
  func whatMovedAwayIsCompactedOnceWhenTheNodeIsIdleOrItsDiskIsShort(isShort: Bool) {
    let sets = [1, 1, 2].map { ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID($0))]) }
    let map = ClusterMap(forming: 1, members: [], replicaSets: sets, defaultMode: .cp)
    var space = DiskSpace()
    space.usage.partitionBytes = [1 << 30, 1 << 30]
    (space.usage.stateBytes, space.usage.freeBytes) = (2 << 30, 9 << 30)
    #expect(space.nextToReclaim(map, own: NodeID(1), load: 300) == nil)
    if isShort { space.usage.freeBytes = 1 << 30 }
    #expect(space.nextToReclaim(map, own: NodeID(1), load: isShort ? 300 : 20) == PartitionID(1))
    space.isReclaiming = false
    #expect(space.nextToReclaim(map, own: NodeID(1), load: 20) == nil)
  }

  @Test func whatIsArrivingIsNotCompacted() {
    var sets = [1, 2, 2].map { ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID($0))]) }
    sets[1].move = ReplicaMove(number: 1, voters: [ReplicaID(node: NodeID(1))], learners: [])
    let map = ClusterMap(forming: 1, members: [], replicaSets: sets, defaultMode: .cp)
    var space = DiskSpace()
    space.usage.partitionBytes = [1 << 30, 1 << 30]
    (space.usage.stateBytes, space.usage.freeBytes) = (2 << 30, 1 << 30)
    #expect(space.nextToReclaim(map, own: NodeID(1), load: 20) == PartitionID(1))
  }
}
