import Foundation
import KVBase
import KVCommand
import KVState
import Testing

@testable import KVSaga

/// The saga rules of `ClusterVersion.fourth`: conditions, checks, times to live and bounds.
@Suite struct SagaConditionTests {
  private typealias Stage = SagaStage<MemoryFixture>
  private static let lock = "'lock': true"
  private static let pivot = "'pivot': true"
  private static let refused = step("add", "none", "'delta': -1, 'minimum': 0")
  private static let other = step("put", "b", "'value': 1")
  private static let add = step("add", "a", "'delta': 5")
  private static let check = step("check", "a", "'if_present': true")

  /// Returns the JSON fields of a step, with single quotes and without a name.
  private static func step(
    _ action: String, _ key: String, _ fields: String, _ options: String = "'lock': false"
  ) -> String {
    let keyspace = key == "cart" ? "carts" : "default"
    return "\(options), '\(action)': {'keyspace': '\(keyspace)', 'key': '\(key)', \(fields)}"
  }

  private func start(_ steps: [String]) throws -> CommandBody {
    let list = steps.enumerated().map { "{'name': 's\($0)', \($1)}" }.joined(separator: ", ")
    let json = "{'name': 't', 'steps': [\(list)]}".replacingOccurrences(of: "'", with: "\"")
    return try SagaExample.start(SagaDefinition(parsing: Array(json.utf8)), [:])
  }

  /// Starts a saga and applies its first `entries` messages. The key `a` starts as 0, at version 2.
  private func stage(
    _ steps: [String], entries: Int = 0, at version: ClusterVersion = .fourth
  ) throws -> Stage {
    var stage = try SagaStage(MemoryFixture())
    try stage.apply(.version(version))
    try stage.apply(SagaExample.put("a", "0"))
    try stage.apply(start(steps))
    for _ in 0..<entries { try #require(try stage.step()) }
    return stage
  }

  private func read(_ key: Bytes, in keyspace: KeyspaceID, _ stage: Stage) throws -> Record? {
    let result = try stage.machines.read(sagaGroup, .get(keyspace: keyspace, key: key), tier: .all)
    return if case .record(let record)? = result { record } else { nil }
  }

  /// Runs the saga to its end, and loads the stored state before each entry.
  private func finish(_ stage: inout Stage) throws -> SagaRecord {
    repeat { try stage.restart() } while try stage.step()
    return try SagaRecord(decoding: #require(try read("one", in: .sagas, stage)).value)
  }

  @Test(arguments: [
    ("a", "'if_present': true", true), ("x", "'if_present': true", false),
    ("a", "'if_absent': true", false), ("x", "'if_absent': true", true),
    ("a", "'if_version': 2", true), ("a", "'if_version': 1", false), ("x", "'if_version': 0", true),
  ])
  func aConditionDecidesAStep(key: String, condition: String, holds: Bool) throws {
    for (action, field) in [("check", ""), ("add", "'delta': 1, "), ("put", "'value': 1, ")] {
      var stage = try stage([Self.step(action, key, field + condition, Self.lock)])
      let before = try read(Bytes(key), in: .default, stage)
      let saga = try finish(&stage)
      #expect(saga.outcome == (holds ? .completed : .compensated))
      #expect(try (read(Bytes(key), in: .default, stage) != before) == (holds && action != "check"))
      guard holds, action == "check" else { continue }
      #expect(saga.results == [.written(version: before?.version ?? .zero)])
    }
  }

  @Test(arguments: [true, false]) func onlyALockedCheckBlocksWrites(locks: Bool) throws {
    let check = Self.step("check", "a", "'if_present': true", "'lock': \(locks)")
    var stage = try stage([check, Self.refused], entries: 1)
    #expect(try (stage.apply(SagaExample.put("a", "9")) == .locked(saga: "one")) == locks)
    #expect(try !finish(&stage).isLeftInPlace(0))
    #expect(try stage.value("a") == (locks ? "0" : "9"))
    #expect(stage.machines.sagaInProgress(of: sagaGroup) == nil)
  }

  @Test func anUnlockedCheckAcceptsARecordThatNoStepCouldChange() throws {
    var stage = try stage([Self.check, Self.other])
    let large = Bytes([UInt8](repeating: 120, count: Limits.sagaValueBytes + 1))
    try stage.apply(.mutate(keyspace: .default, key: "a", .put(value: large)))
    #expect(try finish(&stage).outcome == .completed)
    #expect(try read("a", in: .default, stage)?.value == large)
  }

  @Test func anAdditionThatNeedsAnAbsentRecordSharesNoKey() {
    var operation = SagaOperation(.default, "a", .add(delta: 1), role: .compensatable)
    operation.condition = .ifPresent
    #expect(operation.isShared)
    operation.condition = .ifAbsent
    #expect(!operation.isShared)
  }

  @Test func aCheckDoesNotHideAnEarlierStep() throws {
    var stage = try stage([Self.add, Self.check, Self.refused])
    #expect(try finish(&stage).outcome == .compensated)
    #expect(try stage.value("a") == "0")
  }

  @Test func aConflictingCheckReservesTheWholeKey() {
    var key: SagaKey?
    func applies(age: UInt64, isCheck: Bool = false) -> Bool {
      let run = SagaRun(coordinator: sagaGroup, index: LogIndex(age))
      var operation = SagaOperation(
        .default, "a", isCheck ? .put(value: Bytes()) : .add(delta: 1), role: .compensatable)
      operation.isCheck = isCheck
      let step = SagaStep(
        run: run, saga: SagaID(createdMilliseconds: 0, name: Bytes("s\(age)")),
        age: SagaAge(milliseconds: age, first: run), number: age == 1 ? 0 : 1, operation: operation)
      var participant = SagaParticipant(
        record: nil, key: key, row: nil, at: LogIndex(10), version: .fourth)
      let limits = ReplicaLimits { $0.sagaIntentsPerKey = 2 }
      let response = participant.step(step, limits, retainedBytes: 0)
      key = participant.key
      return if case .applied = response { true } else { false }
    }
    // The oldest saga finds the key full, and reserves a slot.
    #expect([2, 3, 1].map { applies(age: $0) } == [true, true, false])
    #expect([applies(age: 1, isCheck: true), applies(age: 4)] == [false, false])
  }

  @Test func anExpectedVersionSurvivesACompensation() throws {
    let put = Self.step("put", "a", "'value': 1, 'if_version': 2", Self.lock)
    var stage = try stage([put, Self.add, Self.refused])
    #expect(try finish(&stage).cause?.step == 2)
    #expect(try read("a", in: .default, stage) == Record(version: LogIndex(2), value: "0"))
  }

  @Test func unsafeDefinitionsAreRefused() throws {
    let pivot = Self.step("put", "b", "'value': 1", Self.pivot)
    let version = Self.step("check", "a", "'if_version': 2")
    let custom = "\(Self.lock), 'compensate': {'put': {'value': 0"
    let cases: [([String], String)] = [
      ([Self.add, pivot, Self.check], "cannot have a condition"),
      ([Self.add, version], "not the first step"),
      ([version, Self.add], "add \"lock\": true to step 's0'"),
      ([version, Self.step("put", "a", "'value': 1", Self.lock)], "true to step 's0'"),
      ([version, Self.step("put", "a", "'value': 1", Self.pivot)], "true to step 's0'"),
      ([Self.step("put", "a", "'value': 1, 'if_version': 2")], "true to step 's0'"),
      (
        [Self.step("put", "a", "'value': 1, 'if_version': 2", custom + "}}")], "remove 'compensate'"
      ),
      ([Self.step("put", "a", "'value': 1", custom + ", 'ttl_ms': 1}}")], "unknown field"),
      ([Self.step("check", "a", "'if_absent': false")], "has no condition"),
      ([Self.step("put", "a", "'value': 1, 'if_present': false")], "must be true"),
      ([Self.step("check", "a", "'if_version': -1")], "invalid if_version"),
      ([Self.step("put", "a", "'value': 1, 'if_absent': true, 'if_present': true")], "several"),
      ([Self.step("put", "a", "'value': 1, 'ttl_ms': 0")], "out of range"),
      ([Self.step("add", "a", "'delta': 1, 'ttl_ms': 5")], "only 'put' and 'cas'"),
      ([pivot, Self.step("put", "cart", "'value': 1, 'ttl_ms': 5")], "ap keyspace"),
    ]
    for (steps, text) in cases {
      let problem = #expect(throws: SagaProblem.self) { try start(steps) }
      #expect(problem?.text.contains(text) == true, "\(text)")
    }
    var stage = try stage([Self.step("check", "a", "'if_version': 2", Self.lock), pivot, Self.add])
    #expect(try finish(&stage).outcome == .completed)
  }

  @Test(arguments: [true, false]) func aRecordThatFellDueUnderAnIntentExpires(locks: Bool) throws {
    let put = Self.step("put", "a", "'value': 1, 'ttl_ms': 500", "'lock': \(locks)")
    var stage = try stage([put, Self.other], entries: 1)
    stage.log.append(.noop)
    stage.log.entries[stage.log.entries.count - 1].elapsedDelta = 600
    _ = try stage.machines.apply([stage.log.request(after: stage.log.lastIndex.previous)])
    try stage.apply(.expireDue)
    #expect(try stage.value("a", isPending: true) == "1")
    #expect(try finish(&stage).outcome == .completed)
    try stage.apply(.expireDue)
    let image = try #require(try stage.machines.stateSnapshot(of: sagaGroup))
    #expect(try image.records().filter { $0.0 == .default }.map(\.1) == ["b"])
  }

  @Test func aCompensationRemovesTheTimeToLive() throws {
    var stage = try stage([Self.step("put", "a", "'value': 1, 'ttl_ms': 500"), Self.refused])
    #expect(try finish(&stage).outcome == .compensated)
    #expect(try read("a", in: .default, stage)?.deadline == 0)
  }

  /// Another client adds `change` between a step and its compensation.
  @Test(arguments: [
    ("'delta': 5, 'minimum': 0", -1, ClusterVersion.fourth, true),
    ("'delta': -5, 'maximum': 0", 1, .fourth, true),
    ("'delta': 5, 'minimum': 1", 1, .fourth, false),
    ("'delta': 5, 'minimum': 3", 0, .fourth, false),
    ("'delta': -5, 'minimum': -5", -20, .fourth, false),
    ("'delta': 5, 'minimum': 0", -1, .third, false),
  ])
  func aBrokenBoundIsMarked(_ add: String, change: Int, at version: ClusterVersion, isMarked: Bool)
    throws
  {
    var stage = try stage([Self.step("add", "a", add), Self.refused], entries: 1, at: version)
    try stage.apply(.mutate(keyspace: .default, key: "a", .add(delta: Int64(change))))
    let saga = try finish(&stage)
    #expect(try saga.outcome == .compensated && stage.value("a") == "\(change)")
    #expect(saga.isOutOfBounds(0) == isMarked)
    #expect(saga.events.last?.kind == (isMarked ? .outOfBounds : .undone))
    let rows = try #require(try stage.machines.stateSnapshot(of: sagaGroup)).records()
    let newer = rows.filter { BackupPage.Row($0.0, $0.1, $0.2).requiredVersion == .fourth }
    #expect(Set(newer.map(\.0)) == (isMarked ? [.sagas, .sagaState] : []))
  }

  @Test func aRecordWithABrokenBoundHasTheThirdFormat() throws {
    let credit = Self.step("add", "a", "'delta': 5, 'minimum': 0, 'if_present': true")
    let put = Self.step("put", "b", "'value': 1, 'ttl_ms': 500")
    var stage = try stage([credit, put, Self.check, Self.refused], entries: 1)
    try stage.apply(.mutate(keyspace: .default, key: "a", .add(delta: -5)))
    #expect(try finish(&stage).isOutOfBounds(0))
    let stored = try #require(try read("one", in: .sagas, stage)).value
    #expect(stored.array.first == 3)
  }

  @Test(arguments: [ClusterVersion.third, .fourth])
  func aFullHistoryKeepsItsCompensations(_ version: ClusterVersion) throws {
    let stuck = Self.step(
      "add", "a", "'delta': 5", "'compensate': {'add': {'delta': -9, 'minimum': 0}}")
    var stage = try stage([stuck, Self.other, Self.refused], at: version)
    let retry = KeyMutation.put(value: SagaRequest.command(.retry).encoded)
    for _ in 0..<SagaLimits.events {
      while try stage.step() {}
      try stage.apply(.mutate(keyspace: .sagas, key: "one", retry))
    }
    let events = try finish(&stage).events
    #expect(events.count == SagaLimits.events)
    #expect(events.contains { $0.kind == .undone } == (version == .fourth))
  }
}
