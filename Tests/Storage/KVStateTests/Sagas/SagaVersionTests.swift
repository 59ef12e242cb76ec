import KVBase
import KVCommand
import KVSaga
import KVState
import Testing

/// The saga rules that changed with `ClusterVersion.second`. Earlier entries keep the old results.
@Suite struct SagaVersionTests {
  private typealias Stage = SagaStage<MemoryFixture>
  private static let versions = [ClusterVersion.first, .second]
  private static let refused = add("none", -1, minimum: 0)

  private static func add(_ key: Bytes, _ delta: Int64, minimum: Int64 = .min) -> SagaOperation {
    SagaOperation(.default, key, .add(delta: delta, minimum: minimum), role: .compensatable)
  }

  private func stage(_ version: ClusterVersion) throws -> Stage {
    var stage = try SagaStage(MemoryFixture())
    if version != .first { try stage.apply(.version(version)) }
    return stage
  }

  @discardableResult
  private func start(
    _ id: String, _ steps: [SagaOperation], _ stage: inout Stage
  ) throws -> CommandResult {
    let plan = SagaPlan(createdMilliseconds: 900, title: "t", steps: steps)
    return try stage.apply(
      .mutate(keyspace: .sagas, key: Bytes(id), .put(value: SagaRequest.start(plan).encoded)))
  }

  private func read(_ key: String, in keyspace: KeyspaceID, _ stage: Stage) throws -> Record {
    let get = ReadCommand.get(keyspace: keyspace, key: Bytes(key))
    guard case .record(let record?)? = try stage.machines.read(sagaGroup, get, tier: .all) else {
      throw StorageError.misuse("no record \(key)")
    }
    return record
  }

  private func saga(_ id: String, _ stage: Stage) throws -> SagaRecord {
    try SagaRecord(decoding: read(id, in: .sagas, stage).value)
  }

  @Test(arguments: versions) func opposingTransfersDoNotDeadlock(_ version: ClusterVersion) throws {
    var stage = try stage(version)
    for number in 0..<140 {
      let keys: [Bytes] = number % 2 == 0 ? ["a", "b"] : ["b", "a"]
      try start("s\(number)", [Self.add(keys[0], -1), Self.add(keys[1], 1)], &stage)
    }
    while try stage.step() {}
    let completed = try (0..<140).count { try saga("s\($0)", stage).outcome == .completed }
    #expect(completed == (version == .first ? 0 : 140))
    if version == .second { #expect(try stage.value("a") == "0" && stage.value("b") == "0") }
  }

  /// The oldest saga adds to a key and then locks it, while younger sagas keep adding to the key.
  @Test(arguments: versions) func aReservationLastsUntilTheLock(_ version: ClusterVersion) {
    var key: SagaKey?
    func run(_ index: UInt64) -> SagaRun { SagaRun(coordinator: sagaGroup, index: LogIndex(index)) }
    func id(_ age: UInt64) -> SagaID { SagaID(createdMilliseconds: 0, name: Bytes("s\(age)")) }
    func applies(age: UInt64, in index: UInt64, locks: Bool = false) -> Bool {
      var operation = Self.add("a", 1)
      operation.takesLock = locks
      let step = SagaStep(
        run: run(index), saga: id(age), age: SagaAge(milliseconds: age, first: run(age)),
        number: locks ? 1 : 0, operation: operation, attempt: 0)
      var participant = SagaParticipant(
        record: nil, key: key, row: nil, at: LogIndex(10), version: version)
      let response = participant.step(step, ReplicaLimits(), retainedBytes: 0)
      key = participant.key
      if case .applied = response { return true }
      return false
    }
    let firstRun = [
      applies(age: 1, in: 1), applies(age: 2, in: 2), applies(age: 1, in: 1, locks: true),
    ]
    #expect(firstRun == [true, true, false])
    key?.end(run(1), of: id(1), isFinal: false)
    key?.end(run(2), of: id(2), isFinal: true)
    let secondRun = [
      applies(age: 1, in: 3), applies(age: 4, in: 4), applies(age: 1, in: 3, locks: true),
    ]
    #expect(secondRun == [true, version == .first, version == .second])
    #expect((key?.reservation == nil) == (version == .second))
  }

  @Test(arguments: versions) func aStepLeftInPlaceIsReported(_ version: ClusterVersion) throws {
    var stage = try stage(version)
    try start("s", [Self.add("a", -30), Self.add("b", 30), Self.refused], &stage)
    while try stage.value("a") == nil { try #require(try stage.step()) }
    try stage.apply(SagaExample.put("a", "-25"))
    // The restart loses the response, so it must come again from the stored row.
    while try stage.value("b") == nil { try #require(try stage.step()) }
    while try stage.value("b") != nil { try #require(try stage.step()) }
    try stage.restart()
    while try stage.step() {}
    let record = try saga("s", stage)
    #expect(try record.outcome == .compensated && stage.value("a") == "-25")
    #expect(record.isLeftInPlace(0) == (version == .second) && !record.isLeftInPlace(1))
    #expect(record.events.contains { $0.kind == .leftInPlace } == (version == .second))
    #expect(try read("s", in: .sagas, stage).value.array.first == UInt8(version.rawValue))
  }

  @Test(arguments: versions) func aCustomCompensationIsKept(_ version: ClusterVersion) throws {
    var stage = try stage(version)
    var fee = Self.add("a", -20)
    fee.compensation = .mutation(.add(delta: 15))
    try stage.apply(SagaExample.put("a", "100"))
    try start("s", [Self.add("a", -10), fee, Self.refused], &stage)
    while try stage.step() {}
    #expect(try stage.value("a") == (version == .first ? "100" : "95"))
  }

  @Test(arguments: versions) func unlockingPublishesAFreshVersion(
    _ version: ClusterVersion
  ) throws {
    var stage = try stage(version)
    var locked = Self.add("a", 1)
    locked.takesLock = true
    try start("s", [locked], &stage)
    while try stage.value("a") == nil { try #require(try stage.step()) }
    let published = try read("a", in: .default, stage)
    #expect((published.version == stage.log.lastIndex) == (version == .second))
    // A compensated saga leaves the record that readers saw all along.
    try start("t", [locked, Self.refused], &stage)
    while try stage.step() {}
    #expect(try read("a", in: .default, stage) == published)
  }

  /// The stuck sagas exceed the memory limits of both the participant and the coordinator.
  @Test(arguments: versions) func stuckSagasLeaveRoomForOthers(_ version: ClusterVersion) throws {
    var stage = try stage(version)
    let large = Bytes(String(repeating: "x", count: 65_000))
    func edit(_ key: Bytes) -> SagaOperation {
      SagaOperation(.default, key, .put(value: large), role: .compensatable, takesLock: true)
    }
    let pivot = SagaOperation(.default, "pivot", .put(value: large), role: .pivot)
    for number in 0..<132 {
      let key = Bytes("doc \(number)")
      try stage.apply(SagaExample.put(key, large))
      let last = SagaOperation(.default, key, .add(delta: 1), role: .retriable)
      try start("s\(number)", [edit(key), pivot, last], &stage)
      while try stage.step() {}
    }
    try stage.apply(SagaExample.put("other", large))
    let result = try start("other", [Self.add("n", 1), edit("other"), pivot], &stage)
    while try stage.step() {}
    guard version == .second else { return #expect(result == .sagaRefused(.tooMany)) }
    #expect(try saga("s131", stage).isStuck && saga("other", stage).outcome == .completed)
  }
}
