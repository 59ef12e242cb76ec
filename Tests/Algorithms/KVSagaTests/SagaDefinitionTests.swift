import KVBase
import KVCommand
import Testing

@testable import KVSaga

@Suite struct SagaDefinitionTests {
  private static let transfer = """
    {
      "name": "transfer",
      "inputs": ["from", "to", "amount"],
      "steps": [
        {"name": "debit", "lock": true,
         "add": {"keyspace": "accounts", "key": "${from}", "delta": "-${amount}", "minimum": 0}},
        {"name": "credit", "pivot": true,
         "add": {"keyspace": "accounts", "key": "${to}", "delta": "${amount}"}},
        {"name": "note",
         "put": {"keyspace": "log", "key": "last/${from}", "value": "left: ${debit.sum}"}}
      ]
    }
    """

  private func problem(_ text: String) -> SagaProblem? {
    do throws(SagaProblem) {
      _ = try SagaDefinition(parsing: Array(text.utf8))
      return nil
    } catch {
      return error
    }
  }

  @Test func aDefinitionIsRead() throws {
    let saga = try SagaDefinition(parsing: Array(Self.transfer.utf8))
    #expect(saga.name == "transfer" && saga.steps.map(\.name) == ["debit", "credit", "note"])
    #expect(saga.pivot == 1 && saga.steps[0].takesLock)
    guard case .put(let value, _) = saga.steps[2].mutation.action else {
      Issue.record("no put")
      return
    }
    #expect(value.parts == [.text("left: "), .result(step: "debit", field: "sum")])
  }

  private static let order = """
    {"name": "order", "inputs": ["id", "count"], "steps": [
      {"name": "reserve", "add": {"keyspace": "stock", "key": "tea", "delta": "-${count}",
       "minimum": 0}, "timeout_ms": 500},
      {"name": "book", "put": {"keyspace": "orders", "key": "${id}",
       "value": "${reserve.sum} left"}},
      {"name": "charge", "pivot": true, "cas": {"keyspace": "orders", "key": "paid/${id}",
       "expected": "no", "value": "yes"}},
      {"name": "close", "append": {"keyspace": "orders", "key": "${id}", "value": ", sent"}}
    ]}
    """

  private func plan(_ inputs: [String: String], _ text: String = order) throws -> SagaPlan {
    try SagaDefinition(parsing: Array(text.utf8)).plan(inputs: inputs, createdMilliseconds: 5) {
      $0 == "lost"
        ? nil : KeyspaceDescriptor(id: KeyspaceID(7), name: $0, mode: $0 == "carts" ? .ap : .cp)
    }
  }

  @Test func inputsAreFilledIn() throws {
    let plan = try plan(["id": "o1", "count": "3"])
    #expect(plan.steps.map(\.key) == ["tea", "o1", "paid/o1", "o1"])
    #expect(plan.steps.map(\.role) == [.compensatable, .compensatable, .pivot, .retriable])
    #expect(plan.steps[0].mutation == .add(delta: -3, minimum: 0))
    #expect(plan.steps[0].timeoutMilliseconds == 500 && plan.steps[1].isReplacedLater)
    #expect(plan.steps[1].value?.pieces == [.answer(step: 0, .sum), .bytes(" left")])
    #expect(plan.steps[2].mutation == .put(value: "yes", condition: .ifValue("no")))
    #expect(try SagaRequest(decoding: SagaRequest.start(plan).encoded) == .start(plan))
    // The result of an earlier step is substituted when the step is sent.
    let run = SagaRun(coordinator: GroupID(1), index: LogIndex(1))
    let id = SagaID(createdMilliseconds: 5, name: "a")
    var record = SagaRecord(id, digest: plan.digest, plan.steps, run: run, milliseconds: 6)
    record.handleStepResponse(0, attempt: 0, .applied(.added(value: 17, version: LogIndex(9))))
    #expect(record.messages.map(\.operation.mutation) == [.put(value: "17 left")])
  }

  @Test func afterThePivotAStepMayBeInAnAPKeyspace() throws {
    let text = Self.order.replacing(
      "\"append\": {\"keyspace\": \"orders\", \"key\": \"${id}\", \"value\": \", sent\"}",
      with: "\"delete\": {\"keyspace\": \"carts\", \"key\": \"${id}\"}")
    let plan = try plan(["id": "o1", "count": "3"], text)
    #expect(plan.steps.map(\.isAP) == [false, false, false, true])
    #expect(plan.problem == nil)
    #expect(try SagaRequest(decoding: SagaRequest.start(plan).encoded) == .start(plan))
    // The write has the same version however often it is sent.
    let run = SagaRun(coordinator: GroupID(1), index: LogIndex(1))
    let id = SagaID(createdMilliseconds: 5, name: "a")
    var record = SagaRecord(id, digest: plan.digest, plan.steps, run: run, milliseconds: 6)
    for step in 0..<3 {
      record.handleStepResponse(step, attempt: 0, .applied(.added(value: 17, version: LogIndex(9))))
    }
    #expect(record.messages.map(\.body) == [.version(attempt: 0)])
    let first = Version(time: HybridTime(7), replica: ReplicaID(node: NodeID(1)))
    record.handleVersion(3, first)
    record.handleVersion(3, Version(time: HybridTime(8), replica: ReplicaID(node: NodeID(1))))
    #expect(record.messages.map(\.body) == [.write(first, attempt: 0)])
    record.handleOutdatedVersion(3, first)
    #expect(record.messages.map(\.body) == [.version(attempt: 0)])
    record.handleStepResponse(3, attempt: 0, .applied(.written(version: LogIndex(8))))
    // The replicas of an ap keyspace keep no saga state, so they need no release.
    guard case .ending(let ending) = record.state else {
      Issue.record("\(record.state)")
      return
    }
    #expect(ending.keys == [0, 1, 2] && ending.outcome == .completed)
  }

  @Test func aRefusedStepIsRetriedUpToItsLimit() throws {
    let text = Self.order.replacing(
      "\"timeout_ms\": 500", with: "\"retry\": {\"times\": 2, \"pause_ms\": 50}")
    let plan = try plan(["id": "o1", "count": "3"], text)
    #expect(plan.steps[0].retries == 2 && plan.steps[0].retryMilliseconds == 50)
    let run = SagaRun(coordinator: GroupID(1), index: LogIndex(1))
    let id = SagaID(createdMilliseconds: 5, name: "a")
    var record = SagaRecord(id, digest: plan.digest, plan.steps, run: run, milliseconds: 6)
    for attempt in 0..<2 as Range<UInt32> {
      // A duplicate response counts once.
      for _ in 0..<2 {
        record.handleStepResponse(0, attempt: attempt, .refused(.outOfBounds(current: 1)))
      }
      #expect(record.state == .running(SagaRecord.Running(step: 0, attempt: attempt + 1)))
    }
    record.handleStepResponse(0, attempt: 2, .refused(.outOfBounds(current: 1)))
    #expect(record.cause == .refused(step: 0, .outOfBounds(current: 1)))
    #expect(record.events.map(\.kind) == [.retried, .retried, .refused])
  }

  /// If a step's value refers to a missing result, the step must not write a substitute.
  @Test func aMissingResultProducesNoValue() throws {
    let plan = try plan(["id": "o1", "count": "3"])
    let run = SagaRun(coordinator: GroupID(1), index: LogIndex(1))
    let id = SagaID(createdMilliseconds: 5, name: "a")
    var record = SagaRecord(id, digest: plan.digest, plan.steps, run: run, milliseconds: 6)
    record.handleStepResponse(0, attempt: 0, .applied(.written(version: LogIndex(9))))
    #expect(record.cause == .refused(step: 1, .notAnInteger))
  }

  @Test func aSagaCanBeAbortedUntilItIsDecided() throws {
    let plan = try plan(["id": "o1", "count": "3"])
    let run = SagaRun(coordinator: GroupID(1), index: LogIndex(1))
    let id = SagaID(createdMilliseconds: 5, name: "a")
    var record = SagaRecord(id, digest: plan.digest, plan.steps, run: run, milliseconds: 6)
    record.handleStepResponse(0, attempt: 0, .applied(.added(value: 17, version: LogIndex(9))))
    var atPivot = record
    SagaCommand.abort.execute(on: &record)
    // The step in flight is compensated too.
    guard case .compensating(let undoing) = record.state else {
      Issue.record("\(record.state)")
      return
    }
    #expect(undoing.steps == [.waiting, .waiting, .unnecessary, .unnecessary])
    #expect(SagaCommand.abort.refusal(by: record) == .decided)
    // The pivot may have taken effect, so its participant decides the outcome.
    atPivot.handleStepResponse(1, attempt: 0, .applied(.written(version: LogIndex(10))))
    SagaCommand.abort.execute(on: &atPivot)
    #expect(atPivot.messages.map(\.body) == [.fence])
    var late = atPivot
    late.handleCancelResponse(2, .applied(.written(version: LogIndex(11))))
    #expect(SagaCommand.abort.refusal(by: late) == .decided)
    #expect(late.messages.map(\.number) == [3])
    atPivot.handleCancelResponse(2, .never)
    #expect(atPivot.cause == .aborted(step: 2))
  }

  @Test func aPlanThatCannotBeExecutedIsRefused() {
    let good = ["id": "o1", "count": "3"]
    for (inputs, old, new, what) in [
      (["id": "o1"], "", "", "missing input 'count'"),
      (good.merging(["idd": "x"]) { $1 }, "", "", "did you mean 'id'"),
      (["id": "o1", "count": "many"], "", "", "'-many' is not an integer"),
      (["id": "", "count": "3"], "", "", "input 'id' is empty"),
      (good, "\"stock\"", "\"lost\"", "unknown keyspace 'lost'"),
      (good, "\"stock\"", "\"carts\"", "an ap keyspace"),
      (good, "\"key\": \"paid/${id}\"", "\"key\": \"${book.version}\"", "the key cannot depend"),
      (good, "500", "5", "between 10 ms and one day"),
      (good, "\"timeout_ms\": 500", "\"retry\": {\"times\": 101}", "between 0 and 100"),
      (good, "\"timeout_ms\": 500", "\"retry\": {\"pause_ms\": 1}", "missing field 'times'"),
    ] {
      let text = old.isEmpty ? Self.order : Self.order.replacing(old, with: new)
      let problem = #expect(throws: SagaProblem.self) { try plan(inputs, text) }
      #expect(problem?.text.contains(what) == true, "\(what): \(String(describing: problem))")
    }
  }

  @Test(arguments: [
    ("1", nil), ("9", nil), ("0", "must be at least 1"), ("-3", "must be at least 1"),
    ("10", "must be at most 9"), ("--3", "must be an integer"), ("", "must be an integer"),
  ])
  func anInputMustBeWithinItsBounds(_ count: String, _ expected: String?) {
    let bounded = #""id", {"name": "count", "minimum": 1, "maximum": 9}]"#
    let text = Self.order.replacing(#""id", "count"]"#, with: bounded)
    let inputs = ["id": "o1", "count": count]
    guard let expected else {
      #expect(throws: Never.self) { try plan(inputs, text) }
      return
    }
    let problem = #expect(throws: SagaProblem.self) { try plan(inputs, text) }
    #expect(problem?.text == "invalid input count='\(count)': \(expected)")
  }

  @Test(arguments: [
    (#"{"name": "id"}"#, "distinct"), ("3", "distinct"), (#"{"minimum": 0}"#, "field 'name'"),
    (#"{"name": "count", "minimun": 0}"#, "did you mean 'minimum'"),
    (#"{"name": "count", "minimum": 1, "maximum": 0}"#, "greater than the maximum"),
  ])
  func anInvalidInputDeclarationIsRejected(_ input: String, _ expected: String) {
    let text = Self.order.replacing(#""id", "count"]"#, with: #""id", \#(input)]"#)
    let problem = #expect(throws: SagaProblem.self) { try plan([:], text) }
    #expect(problem?.text.contains(expected) == true, "\(String(describing: problem))")
  }

  /// Each case has an edit of the transfer definition, the reported line, and the message.
  @Test(arguments: [
    ("\"lock\": true", "\"lock\": 1", 5, "true or false, found a number"),
    ("\"delta\": \"-${amount}\"", "\"delta\": \"-${amuont}\"", 6, "did you mean 'amount'?"),
    ("\"minimum\": 0", "\"minimun\": 0", 6, "did you mean 'minimum'?"),
    ("\"name\": \"credit\"", "\"name\": \"debit\"", 7, "duplicate step name"),
    ("${debit.sum}", "${debit.total}", 10, "has no result 'total'"),
    ("${debit.sum}", "${debt.sum}", 10, "did you mean 'debit'?"),
    ("${debit.sum}", "${debit.sum", 10, "unterminated reference"),
    ("\"put\": {", "\"putt\": {", 9, "use exactly one of"),
    (
      "\"name\": \"note\"", "\"name\": \"note\", \"lock\": true", 9,
      "after the pivot 'credit' cannot take a lock"
    ),
    ("\"name\": \"note\"", "\"name\": \"note\", \"pivot\": true", 9, "only one pivot"),
    ("\"name\": \"transfer\",", "", 1, "missing the field 'name'"),
    ("\"steps\": [", "\"steps\": [,", 4, "invalid JSON"),
    ("\"keyspace\": \"log\"", "\"keyspace\": 7", 10, "a non-empty string"),
  ])
  func errorsAreReportedWithTheirLine(
    _ old: String, _ new: String, _ line: Int, _ text: String
  ) {
    let found = problem(Self.transfer.replacing(old, with: new))
    #expect(
      found?.line == line && found?.text.contains(text) == true, "\(String(describing: found))")
  }

  @Test func invalidStepsAreRefused() throws {
    func saga(_ steps: String) -> String { "{\"name\": \"x\", \"steps\": [\(steps)]}" }
    let delete = "{\"name\": \"a\", \"delete\": {\"keyspace\": \"k\", \"key\": \"1\"}"
    #expect(problem(saga(delete + "}"))?.text.contains("\"lock\": true") == true)
    #expect(problem(saga(delete + ", \"lock\": true}")) == nil)
    #expect(problem(saga(""))?.text.contains("steps, found 0") == true)
    let explicit = """
      {"name": "a", "add": {"keyspace": "k", "key": "1", "delta": 5},
       "compensate": {"add": {"delta": -5, "minimum": 0}}}
      """
    #expect(problem(saga(explicit)) == nil)
    let plan = try plan([:], saga(explicit))
    #expect(
      plan.steps[0].compensation == .mutation(.add(delta: -5, minimum: 0, maximum: .max)))
    #expect(problem("[1]")?.text.contains("a saga must be an object, found an array") == true)
  }

  /// Any input produces at worst an error, and never a trap.
  @Test func truncatedAndGarbledDefinitionsAreRefused() {
    let bytes = Array(Self.transfer.utf8)
    for count in 0..<bytes.count {
      #expect(problem(String(decoding: bytes[..<count], as: UTF8.self)) != nil)
      var garbled = bytes
      garbled[count] = UInt8(ascii: "}")
      _ = problem(String(decoding: garbled, as: UTF8.self))
    }
  }
}
