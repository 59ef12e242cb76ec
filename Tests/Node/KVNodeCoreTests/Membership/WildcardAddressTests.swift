import KVBase
import KVCommand
import KVGossip
import Testing

@testable import KVHost
@testable import KVNodeContract
@testable import KVQuorumAndSagaTests

@Suite struct WildcardAddressTests {
  @Test(arguments: [
    (["0.0.0.0:1"], [""]), (["[::]:1", "db2:2"], ["", "db2:2"]),
    (["0.0.0.0:1", "[::]:2", "localhost:3"], ["127.0.0.1:1", "[::1]:2", "localhost:3"]),
  ])
  func theFirstMapHasNoWildcardAddress(_ given: [String], _ expected: [String]) {
    var configuration = TestCluster.configuration(1, of: given.count, partitions: 1)
    for at in given.indices { configuration.members[at].address = given[at] }
    let map = Bootstrap.map(configuration, clusterID: 1) { _ in 1 }
    #expect(map.members.map(\.address) == expected)
  }

  @Test func aMemberWithoutAnAddressIsDialedAtItsConfiguredOne() {
    let configuration = TestCluster.configuration(1, of: 2, partitions: 1)
    var map = Bootstrap.map(configuration, clusterID: 1) { _ in 1 }
    map.members[1].address = ""
    let membership = Membership(configuration, isBlank: false, map: map)
    #expect(membership.others.map(\.address) == ["127.0.0.1:7402"])
    #expect(membership.gossipMembers.map(\.address) == ["127.0.0.1:7402"])
  }
}
