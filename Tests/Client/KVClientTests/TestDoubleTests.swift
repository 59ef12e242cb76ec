import KVClient
import TestSupport
import Testing

/// Creates each result type as a program's test double does.
@Suite(.ownProcess) struct TestDoubleTests {
  @Test func recordResultsNeedOnlyTheirMainFields() {
    let value = Value(bytes: "tea", version: 3)
    #expect(value.text == "tea" && value == Value(bytes: Array("tea".utf8), version: 3))
    #expect(Entry(key: "k", value: value).siblings == [value])
    #expect(Client.Found(value: value).siblings == [value])
    #expect(Client.Found(value: nil).siblings.isEmpty)
    #expect(Client.Written(version: 3).receipt == Receipt())
    #expect(Client.Appended(length: 2, version: 3).length == 2)
    #expect(Client.Added(value: -1, version: 3).value == -1)
    #expect(Client.Deleted(existed: true).existed == true)
  }

  @Test func aSessionTokenAcceptsConstructedReceipts() {
    #expect(SessionToken(Receipt(index: 9)) != SessionToken())
    let quorum = Receipt.Quorum(version: 5, answered: [1, 2])
    #expect(SessionToken(Receipt(served: "quorum", quorum: quorum)) == SessionToken())
  }

  @Test func errorsSagasAndClusterResultsCanBeCreated() {
    let error = KVError(outcome: .unknown, kind: .deadlineExceeded, message: "timed out")
    #expect(error.outcome == .unknown && "\(error)" == "timed out")
    let saga = Saga(
      id: "s-1", name: "s", state: .completed, steps: [.init(name: "a", key: "k", state: .done)],
      events: [.init(kind: .done, step: "a")])
    #expect(saga.steps.map(\.key) == [Array("k".utf8)] && saga.events.count == 1)
    #expect(Keyspace(id: 1, name: "carts", mode: .ap()).mode == .ap())
    #expect(NodeHealth(node: 1, groupsWithLeader: 2, groups: 2, isReady: true).isReady)
  }
}
