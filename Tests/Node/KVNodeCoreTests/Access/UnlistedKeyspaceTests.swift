import KVBase
import KVCommand
import KVNodeContract
import KVNodeCore
import KVWire
import Testing

@testable import KVQuorumAndSagaTests

/// A user's client must learn that its keyspace is gone, although the grant has gone with it.
@Suite struct UnlistedKeyspaceTests {
  @Test func aDropNeitherDeniesNorDismissesTheUser() throws {
    let cluster = try TestCluster.secured()
    let admin = try cluster.admin()
    let orders = cluster.nodes[0].map.nextKeyspace
    _ = try admin.result(cluster.mutation(.meta(.createKeyspace(name: "orders", mode: .cp))))
    try admin.addUser("app", Grant(.read, orders), Grant(.write, orders))
    let app = try TestConnection(cluster, token: "token-app")
    _ = try admin.result(cluster.mutation(.meta(.dropKeyspace(name: "orders"))))
    try cluster.run(milliseconds: 300)
    #expect(app.goaway == nil)
    let future = KeyspaceID(orders.rawValue + 1)
    let expected: [(KeyspaceID, StatusCode)] = [
      (orders, .notFound), (future, .unavailable), (.default, .permissionDenied),
    ]
    for (keyspace, code) in expected {
      let put = cluster.mutation(.mutate(keyspace: keyspace, key: "k", .put(value: "v")))
      for request in [put, Request(.read(.get(keyspace: keyspace, key: "k")))] {
        #expect(try app.roundTrip(request)?.refusal?.code == code)
      }
    }
  }
}
