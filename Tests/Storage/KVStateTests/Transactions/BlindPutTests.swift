import KVBase
import KVCommand
import KVState
import TestSupport
import Testing

/// From cluster version 6 on, the last puts of a transaction do not read their records.
@Suite struct BlindPutTests {
  private static func body(_ random: inout SeededRandom) -> CommandBody {
    func mutation() -> (key: Bytes, mutation: KeyMutation) {
      let put = KeyMutation.put(value: Bytes("\(random.below(100))"))
      return (
        Bytes("k\(random.below(3))"), [put, put, .delete(), .add(delta: 1)][Int(random.below(4))]
      )
    }
    let first = mutation()
    guard random.chance(1, in: 2) else {
      return .mutate(keyspace: .default, key: first.key, first.mutation)
    }
    return .transaction(
      Transaction(then: [first, mutation()].map { .mutate($0.key, $0.mutation, .standard) }))
  }

  @Test(arguments: 1...20 as ClosedRange<UInt64>)
  func oneBatchHasTheResultsOfSingleEntriesThatRead(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    let batched = try TransactionReplica(version: .sixth)
    let single = try TransactionReplica(version: .second)
    let bodies = (0..<100).map { _ in Self.body(&random) }
    let entries = bodies.map {
      batched.log.append(.command, encoded(Command(session: .none, body: $0)))
    }
    #expect(try batched.apply(entries) == bodies.map { try single.apply($0) })
    for key: Bytes in ["k0", "k1", "k2"] { #expect(try batched.get(key) == single.get(key)) }
  }

  @Test func theDeadlineOfAReplacedRecordDeletesNothing() throws {
    let replica = try TransactionReplica(version: .sixth)
    try replica.run([.put("k", "old", .timeToLive(milliseconds: 5))])
    try replica.run([.put("k", "new")])
    try replica.apply(.expireDue, after: 10)
    #expect(try replica.get("k")?.value == "new")
  }
}
