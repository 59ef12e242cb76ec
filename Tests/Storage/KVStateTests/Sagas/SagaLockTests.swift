import KVBase
import KVCommand
import KVSaga
import KVState
import Testing

/// The values that readers see while sagas hold locks.
@Suite struct SagaLockTests {
  @Test(arguments: StoreKind.allCases)
  func readersSeeTheOldValueOfALockedKey(_ kind: StoreKind) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      var stage = try SagaStage(fixture)
      try stage.apply(SagaExample.put("account/al", "100"))
      try stage.apply(SagaExample.put("stock/tea", "2"))
      try stage.apply(try SagaExample.start("order.json", SagaExample.order))
      var refused = 0
      while try stage.step() {
        // The lock hides the partly written order.
        guard stage.machines.sagaInProgress(of: sagaGroup) != nil else { continue }
        let seen = try stage.value("order/7")
        #expect(seen == nil || seen?.hasSuffix("; paid") == true)
        if try stage.apply(SagaExample.put("order/7", "mine")) == .locked(saga: "one") {
          refused += 1
        } else {
          // The put came before or after the lock.
          try stage.apply(.mutate(keyspace: .default, key: "order/7", .delete()))
        }
      }
      #expect(refused > 3)
    }
    try body(kind.make())
  }

  /// A read can ask for the value that a saga has written under its lock.
  @Test(arguments: StoreKind.allCases) func aReadCanAskForPendingValues(
    _ kind: StoreKind
  ) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      var stage = try SagaStage(fixture)
      try stage.apply(SagaExample.put("account/al", "100"))
      try stage.apply(SagaExample.put("stock/tea", "2"))
      for key in ["a", "order/1", "order/9"] as [Bytes] {
        try stage.apply(SagaExample.put(key, "-"))
      }
      try stage.apply(try SagaExample.start("order.json", SagaExample.order))
      var seen: Set<String> = []
      while try stage.step() {
        guard let value = try stage.value("order/7", isPending: true) else { continue }
        seen.insert(value)
        for descending in [false, true] {
          let scan = ScanCommand(
            keyspace: .default, from: "order/", to: "order0", descending: descending,
            keysOnly: false, limit: 10)
          let read = try stage.machines.read(sagaGroup, .pending(.scan(scan)), tier: .all)
          guard case .page(let records, false)? = read else {
            Issue.record("\(String(describing: read))")
            return
          }
          let keys: [Bytes] = ["order/1", "order/7", "order/9"]
          #expect(records.map(\.key) == (descending ? keys.reversed() : keys))
          #expect(records[1].record.value.text == value)
        }
      }
      #expect(seen == ["al buys tea; left: 1", "al buys tea; left: 1; paid"])
    }
    try body(kind.make())
  }

  /// Under its locks a saga has replaced one record and deleted another.
  @Test func aScanOfPendingValuesReturnsEachKeyOnce() throws {
    let definition = try SagaDefinition(
      parsing: Array(
        """
        {"name": "s", "steps": [
          {"name": "a", "lock": true, "put": {"keyspace": "default", "key": "k2", "value": "new"}},
          {"name": "b", "lock": true, "delete": {"keyspace": "default", "key": "k3"}},
          {"name": "c", "add": {"keyspace": "default", "key": "n", "delta": 1}}]}
        """.utf8))
    var stage = try SagaStage(MemoryFixture())
    for key in ["k1", "k2", "k3", "k4"] as [Bytes] { try stage.apply(SagaExample.put(key, "old")) }
    try stage.apply(try SagaExample.start(definition, [:]))
    func scan(_ limit: Int, descending: Bool = false) throws -> [String] {
      let scan = ScanCommand(
        keyspace: .default, from: "k", to: "l", descending: descending, keysOnly: false,
        limit: limit)
      guard
        case .page(let records, let more)? = try stage.machines.read(
          sagaGroup, .pending(.scan(scan)), tier: .all)
      else { return [] }
      return records.map { "\($0.key.text ?? "")=\($0.record.value.text ?? "")" }
        + (more ? ["more"] : [])
    }
    while try stage.value("k3", isPending: true) != nil { try #require(try stage.step()) }
    #expect(try scan(10) == ["k1=old", "k2=new", "k4=old"])
    #expect(try scan(10, descending: true) == ["k4=old", "k2=new", "k1=old"])
    #expect(try scan(2) == ["k1=old", "k2=new", "more"])
    #expect(try stage.value("k3") == "old" && stage.value("k2") == "old")
  }
}
