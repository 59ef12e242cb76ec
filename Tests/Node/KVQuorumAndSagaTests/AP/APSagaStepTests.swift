import KVBase
import KVCommand
import KVSaga
import KVWire
import Testing

@Suite struct APSagaStepTests {
  /// The replicas take turns of 3 s at executing ap steps. The sagas start in several turns.
  @Test func anOnlyReplicaExecutesStepsInEveryTurn() throws {
    let (cluster, carts) = try TestCluster.withAPKeyspace(nodes: 1, partitions: 1)
    for number in 0..<7 {
      var steps = [
        SagaOperation(.default, "count", .add(delta: 1), role: .pivot),
        SagaOperation(carts, "cart", .put(value: "tea"), role: .retriable),
      ]
      steps[1].isAP = true
      let id = Bytes("saga \(number)")
      let start = SagaRequest.start(SagaPlan(createdMilliseconds: 1, title: "t", steps: steps))
      let request = cluster.mutation(.mutate(keyspace: .sagas, key: id, .put(value: start.encoded)))
      _ = try cluster.roundTrip(0, request, timeout: 100)
      try cluster.run(milliseconds: 100)
      let reply = try cluster.roundTrip(
        0, Request(.read(.get(keyspace: .sagas, key: id))), timeout: 100)
      guard case .read(.record(let stored?), _)? = reply else {
        Issue.record("\(id): \(String(describing: reply))")
        return
      }
      #expect(try SagaRecord(decoding: stored.value).outcome == .completed, "\(id)")
      try cluster.run(milliseconds: 900)
    }
  }
}
