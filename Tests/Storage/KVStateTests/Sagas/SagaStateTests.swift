import Foundation
import KVBase
import KVCommand
import KVSaga
import KVState
import TestSupport
import Testing

/// Sagas in the state of a group that coordinates them and owns all of their keys.
@Suite struct SagaStateTests {
  private static let keys: [Bytes] = ["account/al", "account/bo", "stock/tea", "order/7"]
  private static let signUp = ["user": "al", "email": "al@example.org"]
  private static let checkout = ["id": "7", "customer": "al", "price": "30"]

  @Test func aNewTermInTheSameBatchDoesNotHideTheEndOfASaga() throws {
    var stage = try SagaStage(MemoryFixture())
    var log = StateTestLog(sagaGroup)
    stage.waiting = [
      try SagaExample.start("transfer.json", ["from": "al", "to": "bo", "amount": "3"])
    ]
    while let body = stage.waiting.first {
      log.append(body)
      _ = try stage.step()
    }
    log.term = Term(2)
    log.append(.noop)
    let machines = StateMachines(store: MemoryState())
    try machines.createGroup(sagaGroup)
    let updates = try #require(try machines.apply([log.request(after: .zero)])[0].sagas)
    #expect(updates.isFullState)
    #expect(updates.records.last?.outcome != nil)
  }

  @Test func retentionRestartsAtTheVersionEntry() throws {
    var stage = try SagaStage(MemoryFixture())
    let start = try SagaExample.start("transfer.json", ["from": "al", "to": "bo", "amount": "3"])
    let started = try stage.apply(start)
    while try stage.step() {}
    try stage.apply(.version(.second))
    let kept = ReplicaLimits().keptSagaMilliseconds
    stage.log.time += 10 * kept
    for delta in [UInt32(kept), 1] {
      try stage.restart()
      stage.log.append(.noop)
      stage.log.entries[stage.log.entries.count - 1].elapsedDelta = delta
      _ = try stage.machines.apply([stage.log.request(after: stage.log.lastIndex.previous)])
      // A start request purges old sagas after it has looked up its own ID.
      #expect(try stage.apply(start) == started)
    }
    #expect(try stage.apply(start) == .sagaRefused(.expired))
  }

  @Test(arguments: [
    ("transfer.json", ["from": "al", "to": "bo", "amount": "-30"]),
    ("order.json", ["id": "7", "customer": "al", "item": "tea", "price": "-30"]),
    ("checkout.json", ["id": "7", "customer": "al", "price": "-30"]),
  ])
  func examplesRejectNegativeAmounts(_ file: String, _ inputs: [String: String]) {
    let problem = #expect(throws: SagaProblem.self) { try SagaExample.start(file, inputs) }
    #expect(problem?.text.hasSuffix("'-30': must be at least 0") == true)
  }

  /// A crash of the coordinator and the participants after any entry does not change a saga's
  /// outcome.
  @Test(arguments: [
    ("transfer.json", ["from": "al", "to": "bo", "amount": "30"], "70", ["70", "30", "2", nil]),
    ("transfer.json", ["from": "al", "to": "bo", "amount": "300"], "70", ["100", "0", "2", nil]),
    ("transfer.json", ["from": "al", "to": "bo", "amount": "30"], "70", ["100", nil, "2", nil]),
    ("order.json", SagaExample.order, "100", ["70", nil, "1", "al buys tea; left: 1; paid"]),
    ("order.json", SagaExample.order, "20", ["20", nil, "2", nil]),
    ("checkout.json", checkout, "100", ["70", nil, "2", "30 paid by al"]),
    ("checkout.json", checkout, "20", ["20", nil, "2", nil]),
  ])
  func examplesCompleteOrCompensateWhereverTheyAreInterrupted(
    _ file: String, _ inputs: [String: String], _ balance: String, _ expected: [String?]
  ) throws {
    let money = Bytes(file == "transfer.json" ? "100" : balance)
    var crashAt = 0
    var count = 1
    while crashAt <= count {
      var stage = try SagaStage(MemoryFixture())
      try stage.apply(SagaExample.put("account/al", money))
      if expected[1] != nil { try stage.apply(SagaExample.put("account/bo", "0")) }
      try stage.apply(SagaExample.put("stock/tea", "2"))
      try stage.apply(try SagaExample.start(file, inputs))
      var steps = 0
      if crashAt == 0 { try stage.restart() }
      while try stage.step() {
        steps += 1
        if steps == crashAt { try stage.restart() }
        try #require(steps < 500)
      }
      if crashAt == 0 { count = steps }
      #expect(stage.machines.sagaInProgress(of: sagaGroup) == nil, "crash at \(crashAt)")
      #expect(try Self.keys.map { try stage.value($0) } == expected, "crash at \(crashAt)")
      let isEmptied = file == "checkout.json" && expected[3] != nil
      #expect(stage.carts == (isEmptied ? [:] : ["cart/al": "tea"]), "crash at \(crashAt)")
      crashAt += 1
    }
    #expect(count > 3)
  }

  /// The second saga finds the name taken, and leaves nothing behind.
  @Test func aNameIsTakenOnce() throws {
    var stage = try SagaStage(MemoryFixture())
    for user in ["al", "bo"] {
      var inputs = Self.signUp
      inputs["user"] = user
      var start = try SagaExample.start("signup.json", inputs)
      if case .mutate(let keyspace, _, let mutation) = start {
        start = .mutate(keyspace: keyspace, key: Bytes(user), mutation)
      }
      try stage.apply(start)
      while try stage.step() {}
    }
    #expect(try stage.value("email/al@example.org") == "al")
    #expect(try stage.value("user/al") == "al@example.org")
    #expect(try stage.value("user/bo") == nil)
    #expect(try stage.value("count/users") == "1")
  }

  /// Compensation removes the saga's addition and keeps the additions of other clients.
  @Test func aCompensationKeepsTheWritesOfOtherClients() throws {
    var stage = try SagaStage(MemoryFixture())
    try stage.apply(SagaExample.put("account/al", "20"))
    try stage.apply(SagaExample.put("stock/tea", "2"))
    try stage.apply(try SagaExample.start("order.json", SagaExample.order))
    var isAdded = false
    while try stage.step() {
      guard !isAdded, try stage.value("stock/tea") == "1" else { continue }
      isAdded = true
      try stage.apply(
        .mutate(keyspace: .default, key: "stock/tea", .add(delta: 5, minimum: .min, maximum: .max)))
    }
    let left = try stage.value("stock/tea")
    #expect(isAdded && left == "7")
  }

  private static func order(_ order: SagaCommand) -> CommandBody {
    .mutate(keyspace: .sagas, key: "one", .put(value: SagaRequest.command(order).encoded))
  }

  @Test func anOperatorCanAbortASaga() throws {
    var stage = try SagaStage(MemoryFixture())
    try stage.apply(SagaExample.put("account/al", "100"))
    try stage.apply(SagaExample.put("stock/tea", "2"))
    try stage.apply(try SagaExample.start("order.json", SagaExample.order))
    while try stage.value("stock/tea") != "1" { try #require(try stage.step()) }
    guard case .written = try stage.apply(Self.order(.abort)) else {
      Issue.record("the abort was refused")
      return
    }
    #expect(try stage.apply(Self.order(.abort)) == .sagaRefused(.decided))
    while try stage.step() {}
    #expect(try Self.keys.map { try stage.value($0) } == ["100", nil, "2", nil])
    #expect(try stage.apply(Self.order(.abort)) == .sagaRefused(.unknown))
  }

  /// A step after the pivot finds a counter that is not a number. An operator then retries the
  /// step, skips it, or ends the saga.
  @Test(arguments: [
    (SagaCommand.retry, "1"), (.skip, "text"), (.resolve, "text"),
  ])
  func anOperatorCanResolveAStuckSaga(_ order: SagaCommand, _ expected: String)
    throws
  {
    let definition = try SagaDefinition(
      parsing: Array(
        """
        {"name": "s", "steps": [
          {"name": "a", "put": {"keyspace": "default", "key": "k", "value": "text"}},
          {"name": "b", "pivot": true, "add": {"keyspace": "default", "key": "n", "delta": 1}},
          {"name": "c", "add": {"keyspace": "default", "key": "k", "delta": 1}}]}
        """.utf8))
    var stage = try SagaStage(MemoryFixture())
    try stage.apply(try SagaExample.start(definition, [:]))
    while try stage.step() {}
    #expect(stage.machines.sagaInProgress(of: sagaGroup) != nil)
    #expect(try stage.apply(Self.order(.abort)) == .sagaRefused(.stuck))
    if order == .retry { try stage.apply(SagaExample.put("k", "0")) }
    // The decision survives a crash.
    try stage.apply(Self.order(order))
    try stage.restart()
    while try stage.step() {}
    #expect(stage.machines.sagaInProgress(of: sagaGroup) == nil)
    #expect(try stage.value("k") == expected)
  }

  /// Runs sagas in sequence whose saved values together exceed the partition's limit.
  @Test(.fullOnly) func savedValuesAreReleased() throws {
    let edit = try SagaDefinition(
      parsing: Array(
        """
        {"name": "e", "inputs": ["t"], "steps": [{"name": "w", "lock": true,
         "put": {"keyspace": "default", "key": "doc", "value": "${t}"}}]}
        """.utf8))
    var stage = try SagaStage(MemoryFixture())
    for number in 0..<300 {
      let text = String(repeating: number % 2 == 0 ? "x" : "y", count: 60_000)
      guard case .mutate(let keyspace, _, let mutation) = try SagaExample.start(edit, ["t": text])
      else {
        return
      }
      try stage.apply(.mutate(keyspace: keyspace, key: Bytes("saga \(number)"), mutation))
      while try stage.step() {}
      try #require(stage.machines.sagaInProgress(of: sagaGroup) == nil, "saga \(number)")
    }
  }

  /// The coordinator partition keeps the last 10,000 ended sagas, and nothing remains at their
  /// keys. `SAGAS=1000000 swift test --filter endedSagas` runs more sagas.
  @Test(.fullOnly) func endedSagasTakeBoundedSpace() throws {
    let count = ProcessInfo.processInfo.environment["SAGAS"].flatMap { Int($0) } ?? 24_000
    let transfer = try SagaExample.definition("transfer.json")
    var stage = try SagaStage(MemoryFixture())
    let firstTime = stage.log.time + 1
    try stage.apply(SagaExample.put("account/a", Bytes("\(count)")))
    for number in 0..<50 { try stage.apply(SagaExample.put(Bytes("account/b\(number)"), "0")) }
    var sizes: [[KeyspaceID: Int]] = []
    for number in 1...count {
      stage.log.time += 1
      let inputs = ["from": "a", "to": "b\(number % 50)", "amount": "1"]
      guard
        case .mutate(let keyspace, _, let mutation) = try SagaExample.start(
          transfer, inputs, createdMilliseconds: stage.log.time)
      else { return }
      try stage.apply(.mutate(keyspace: keyspace, key: Bytes("saga \(number)"), mutation))
      while try stage.step() {}
      guard number == count / 2 || number == count else { continue }
      let image = try #require(try stage.machines.stateSnapshot(of: sagaGroup))
      var size: [KeyspaceID: Int] = [:]
      for (keyspace, key, record) in try image.records() {
        size[keyspace, default: 0] += key.count + record.value.count
      }
      sizes.append(size)
    }
    let text = "half and all of \(count) sagas: \(sizes)"
    print(text)
    #expect(sizes[1][.sagas, default: 0] < sizes[0][.sagas, default: 0] * 21 / 20, "\(text)")
    // Only the watermarks, the cutoff and the step rows of the last saga remain.
    #expect(sizes[1][.sagaState, default: 0] < 2000, "\(text)")
    let left = try stage.value("account/a")
    #expect(left == "0")
    // The first saga has been purged, and does not start again even after a restart.
    try stage.restart()
    guard
      case .mutate(let keyspace, _, let mutation) = try SagaExample.start(
        transfer, ["from": "a", "to": "b1", "amount": "1"], createdMilliseconds: firstTime)
    else { return }
    #expect(
      try stage.apply(.mutate(keyspace: keyspace, key: "saga 1", mutation))
        == .sagaRefused(.expired))
  }

  /// A participant keeps its step rows until the coordinator reports that the saga has ended.
  @Test func stepRowsAreDeletedWhenTheCoordinatorReportsTheEnd() throws {
    var stage = try SagaStage(MemoryFixture())
    try stage.apply(SagaExample.put("account/al", "100"))
    try stage.apply(SagaExample.put("account/bo", "0"))
    try stage.apply(
      try SagaExample.start("transfer.json", ["from": "al", "to": "bo", "amount": "30"]))
    while try stage.step() {}
    func rows() throws -> Int {
      try stage.machines.snapshot(sagaGroup, maxBytes: 1 << 20).reduce(0) { $0 + $1.count }
    }
    let before = try rows()
    let watermark = SagaWatermark(live: [], applied: stage.log.lastIndex)
    try stage.apply(.saga(SagaEntry.ended(coordinator: sagaGroup, watermark).encoded))
    #expect(
      stage.updates?.trackedCoordinators == []
        && stage.updates?.respondedCoordinators == [sagaGroup])
    #expect(try rows() < before - 100)
  }

  /// A group continues from a snapshot exactly as it would from its own state.
  @Test func aSnapshotContainsTheSagaState() throws {
    var stage = try SagaStage(MemoryFixture())
    try stage.apply(SagaExample.put("account/al", "100"))
    try stage.apply(SagaExample.put("stock/tea", "2"))
    try stage.apply(try SagaExample.start("order.json", SagaExample.order))
    for _ in 0..<5 { _ = try stage.step() }
    let image = try stage.machines.snapshot(sagaGroup, maxBytes: 300)
    let target = StateMachines(store: MemoryState())
    _ = try target.install(image, sagaGroup, Generation(3))
    let left = try #require(target.sagaInProgress(of: sagaGroup))
    #expect(left == stage.machines.sagaInProgress(of: sagaGroup))
    #expect(try target.snapshot(sagaGroup, maxBytes: 300) == image)
  }

  @Test func anIDStartsOneSaga() throws {
    var stage = try SagaStage(MemoryFixture())
    try stage.apply(SagaExample.put("account/al", "100"))
    try stage.apply(SagaExample.put("account/bo", "0"))
    let start = try SagaExample.start("transfer.json", ["from": "al", "to": "bo", "amount": "30"])
    let first = try stage.apply(start)
    #expect(try stage.apply(start) == first)
    while try stage.step() {}
    #expect(try stage.apply(start) == first)
    try stage.restart()
    #expect(try stage.apply(start) == first)
    let other = try SagaExample.start("transfer.json", ["from": "al", "to": "bo", "amount": "31"])
    #expect(try stage.apply(other) == .sagaRefused(.otherBody))
    while try stage.step() {}
    #expect(try stage.value("account/al") == "70")
  }
}
