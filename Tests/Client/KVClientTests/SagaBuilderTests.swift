import KVBase
import KVCommand
import KVPlacement
import KVSaga
import Testing

@testable import KVClient

/// Sagas that are built in code equal those that are defined in JSON.
@Suite struct SagaBuilderTests {
  private func plan(_ definition: SagaDefinition) throws -> SagaPlan {
    try definition.plan(inputs: [:], createdMilliseconds: 1) {
      KeyspaceDescriptor(
        id: KeyspaceID($0 == "carts" ? 2 : 1), name: $0, mode: $0 == "carts" ? .ap : .cp)
    }
  }

  @Test func codeAndJSONMakeTheSamePlan() throws {
    var order = SagaBuilder("order")
    let reserve = order.add(
      "stock", -1, within: 0...Int64.max,
      as: SagaStepOptions(name: "reserve", timeout: .seconds(2), compensation: .add(2)))
    let book = order.put(
      "order", "left: \(reserve.sum) of \(3)", ifAbsent: true,
      as: SagaStepOptions(name: "book", lock: true))
    order.compareAndSet("state", expected: "open", "sold", as: SagaStepOptions(name: "mark"))
    order.delete("draft", as: SagaStepOptions(name: "clean", lock: true))
    order.add(
      "purse", -30, within: 0...Int64.max,
      as: SagaStepOptions(name: "charge", pivot: true, retries: 3, retryPause: .milliseconds(50)))
    order.append("order", " (\(book.version))", as: SagaStepOptions(name: "note"))
    order.delete("cart", as: SagaStepOptions(keyspace: "carts", name: "empty"))
    let json = """
      {"name": "order", "steps": [
        {"name": "reserve", "timeout_ms": 2000, "compensate": {"add": {"delta": 2}},
         "add": {"keyspace": "default", "key": "stock", "delta": -1, "minimum": 0}},
        {"name": "book", "lock": true,
         "put": {"keyspace": "default", "key": "order", "value": "left: ${reserve.sum} of 3",
                 "if_absent": true}},
        {"name": "mark",
         "cas": {"keyspace": "default", "key": "state", "expected": "open", "value": "sold"}},
        {"name": "clean", "lock": true, "delete": {"keyspace": "default", "key": "draft"}},
        {"name": "charge", "pivot": true, "retry": {"times": 3, "pause_ms": 50},
         "add": {"keyspace": "default", "key": "purse", "delta": -30, "minimum": 0}},
        {"name": "note",
         "append": {"keyspace": "default", "key": "order", "value": " (${book.version})"}},
        {"name": "empty", "delete": {"keyspace": "carts", "key": "cart"}}]}
      """
    #expect(
      try plan(order.definition(in: "default")) == plan(SagaDefinition(parsing: Array(json.utf8))))
  }

  @Test func conditionsInCodeAndJSONMakeTheSamePlan() throws {
    var saga = SagaBuilder("s")
    let seen = saga.check("a", .version(7))
    saga.put("b", "\(seen.version)", timeToLive: .seconds(2))
    saga.add(
      "c", 5,
      as: SagaStepOptions(compensation: .add(-5), compensationBounds: 0...9, condition: .present))
    let json = """
      {"name": "s", "steps": [
        {"name": "1-check", "check": {"keyspace": "default", "key": "a", "if_version": 7}},
        {"name": "2-put",
         "put": {"keyspace": "default", "key": "b", "value": "${1-check.version}", "ttl_ms": 2000}},
        {"name": "3-add", "compensate": {"add": {"delta": -5, "minimum": 0, "maximum": 9}},
         "add": {"keyspace": "default", "key": "c", "delta": 5, "if_present": true}}]}
      """
    #expect(
      try plan(saga.definition(in: "default")) == plan(SagaDefinition(parsing: Array(json.utf8))))
  }

  @Test func onlyStepsWithoutAKeyspaceTakeThatOfTheCall() {
    var changed = SagaStepOptions()
    changed.keyspace = "default"
    var saga = SagaBuilder("s")
    saga.add("a", 1)
    saga.add("b", 1, as: SagaStepOptions(lock: true))
    saga.add("c", 1, as: SagaStepOptions(keyspace: "default"))
    saga.add("d", 1, as: changed)
    let keyspaces = saga.definition(in: "bank").steps.map(\.mutation.keyspace)
    #expect(keyspaces == ["bank", "bank", "default", "default"])
    #expect(SagaStepOptions().keyspace == "default")
  }

  /// The rules for definitions also apply to code. A saga cannot refer to a step of another saga.
  @Test func errorsAreReportedWhenTheSagaIsPlanned() {
    var saga = SagaBuilder("s")
    saga.delete("a")
    #expect(throws: SagaProblem.self) { try plan(saga.definition(in: "default")) }
    var other = SagaBuilder("t")
    let foreign = other.add("n", 1, as: SagaStepOptions(name: "elsewhere"))
    var mixed = SagaBuilder("u")
    mixed.put("a", "\(foreign.sum)")
    let problem = #expect(throws: SagaProblem.self) { try plan(mixed.definition(in: "default")) }
    #expect(problem?.text.contains("elsewhere.sum") == true)
  }

  /// A generated ID contains its creation time, so a coordinator that has purged the saga does not
  /// start it again.
  @Test func anIDContainsItsCreationTime() {
    let now: UInt64 = 1_780_000_000_000
    for title in ["a-b", "", String(repeating: "转", count: 60), String(repeating: "👩‍👩‍👧", count: 9)] {
      let id = GeneratedSagaID.make(title, createdMilliseconds: now)
      #expect(id.utf8.count <= Limits.sagaIDBytes)
      #expect(GeneratedSagaID.createdMilliseconds(of: id, title: title) == now)
    }
    #expect(GeneratedSagaID.createdMilliseconds(of: "order-17", title: "order") == nil)
  }

  @Test(arguments: ["order", "{tag}", "{", "{}"])
  func anIDWithACorrectedTimeKeepsItsPartition(_ title: String) {
    let now: UInt64 = 1_780_000_000_000
    for _ in 0..<10 {
      let refused = GeneratedSagaID.make(title, createdMilliseconds: now)
      let id = GeneratedSagaID.make(
        title, createdMilliseconds: now + 1, replacing: refused, partitions: 32)
      #expect(GeneratedSagaID.createdMilliseconds(of: id, title: title) == now + 1)
      #expect(
        Ring.partition(of: Bytes(id), partitions: 32)
          == Ring.partition(of: Bytes(refused), partitions: 32))
    }
  }

  @Test(arguments: [1, 32, 256]) func aPlacedIDKeepsItsTimeAndItsForm(_ partitions: Int) {
    let now: UInt64 = 1_780_000_000_000
    let id = GeneratedSagaID.make("order", createdMilliseconds: now)
    for partition in (0..<partitions).map({ PartitionID(UInt16($0)) }) {
      let placed = GeneratedSagaID.place(id, in: partition, of: partitions)
      let corrected = GeneratedSagaID.make(
        "order", createdMilliseconds: now, replacing: placed, partitions: partitions)
      #expect(placed.dropLast(5) == id.dropLast(5) && corrected.count == id.count)
      for name in [placed, corrected] {
        #expect(Ring.partition(of: Bytes(name), partitions: partitions) == partition)
        #expect(GeneratedSagaID.createdMilliseconds(of: name, title: "order") == now)
      }
    }
  }

  @Test func onlyAnEvenShareOfSagasIsPlacedInOnePartition() {
    var hot = SagaPlacement()
    var even = SagaPlacement()
    let placedHot = (0..<32_000).count { _ in hot.admits(PartitionID(3), of: 32) }
    #expect((900...1300).contains(placedHot))
    var random = SeededRandom(seed: 1)
    let placedEven = (0..<32_000).count { _ in
      even.admits(PartitionID(UInt16(random.below(32))), of: 32)
    }
    #expect(placedEven >= 31_000)
  }

  /// One of the 36 last digits is a correct check digit.
  @Test(arguments: [
    ("order0000000000", 0), ("other-mfzzzzzz0000000", 0), ("order-MFZZZZZZ0000000", 0),
    ("order-mfzzzzzz000000_", 0), ("order-mfzzzzzz0000000", 1),
  ])
  func onlyTheExactFormCountsAsGenerated(_ start: String, _ expected: Int) {
    let generated = (0..<36).count {
      GeneratedSagaID.createdMilliseconds(of: start + String($0, radix: 36), title: "order") != nil
    }
    #expect(generated == expected)
  }
}
