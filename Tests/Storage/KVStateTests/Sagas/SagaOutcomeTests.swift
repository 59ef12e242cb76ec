import KVBase
import KVCommand
import KVState
import Testing

@testable import KVSaga

/// The saga rules of `ClusterVersion.sixth`: an outcome describes the saga's effects exactly.
@Suite struct SagaOutcomeTests {
  private static let note = step("journal", .append(suffix: "S"))
  private static let gate = step("gate", .put(value: "open"))
  private static let credit = step("purse", .add(delta: 50, minimum: 0))
  private static let refused = step("none", .add(delta: -1, minimum: 0))
  private static let withFee = step("purse", .add(delta: -50), undo: .add(delta: 45))

  private static func step(
    _ key: Bytes, _ mutation: KeyMutation, role: SagaOperation.Role = .compensatable,
    undo: KeyMutation? = nil
  ) -> SagaOperation {
    SagaOperation(
      .default, key, mutation, role: role, compensation: undo.map { .mutation($0) } ?? .inverse)
  }

  /// One saga, and a saga of another group that holds the key `gate` until `finish`.
  private struct Contest {
    private static let other = SagaRun(coordinator: GroupID(9), index: LogIndex(5))

    var stage: SagaStage<MemoryFixture>

    init(_ steps: [SagaOperation], at version: ClusterVersion = .sixth) throws {
      stage = try SagaStage(MemoryFixture())
      try stage.apply(.version(version))
      try sendAsOther(.step(SagaAge(milliseconds: 0, first: Self.other), attempt: 0))
      let plan = SagaPlan(createdMilliseconds: 900, title: "t", steps: steps)
      try stage.apply(
        .mutate(keyspace: .sagas, key: "one", .put(value: SagaRequest.start(plan).encoded)))
    }

    private mutating func sendAsOther(_ body: SagaMessage.Body) throws {
      let message = SagaMessage(
        run: Self.other, saga: SagaID(createdMilliseconds: 0, name: "other"), number: 0,
        operation: gate, body: body)
      let watermark = SagaWatermark(live: [Self.other.index], applied: Self.other.index)
      try stage.apply(.saga(SagaEntry.message(message, watermark).encoded))
    }

    func stored() throws -> Bytes {
      let read = try stage.machines.read(sagaGroup, .get(keyspace: .sagas, key: "one"), tier: .all)
      guard case .record(let record?)? = read else { throw StorageError.misuse("no saga") }
      return record.value
    }

    func saga() throws -> SagaRecord { try SagaRecord(decoding: stored()) }

    mutating func run(until isReached: (SagaRecord) -> Bool) throws {
      while try !isReached(saga()) { try #require(try stage.step()) }
    }

    /// Lets a client change a key after the saga's last step before `gate`.
    mutating func disturb(_ key: Bytes, _ mutation: KeyMutation) throws {
      try run { $0.messages.first?.operation.key == "gate" }
      try stage.apply(.mutate(keyspace: .default, key: key, mutation))
    }

    mutating func openGate() throws { try sendAsOther(.end(isFinal: true)) }

    mutating func finish() throws -> SagaRecord {
      try openGate()
      while try stage.step() {}
      #expect(stage.machines.sagaInProgress(of: sagaGroup) == nil)
      return try saga()
    }
  }

  @Test func aContestedAppendAppearsOnce() throws {
    var contest = try Contest([Self.note, Self.gate])
    for run in 2...4 {
      try contest.disturb("journal", .append(suffix: "x"))
      try contest.run { $0.runs == run }
      try contest.stage.restart()
    }
    #expect(try SagaRecord.requiredVersion(of: contest.stored()) == .sixth)
    let saga = try contest.finish()
    #expect(try saga.outcome == .completed && contest.stage.value("journal") == "Sxxx")
    #expect(!saga.isLeftInPlace(0))
    #expect(try SagaRecord.requiredVersion(of: contest.stored()) == .second)
  }

  @Test func laterStepsUseTheResultAndTheKeyOfAKeptStep() throws {
    var last = Self.step("journal", .append(suffix: ""), role: .retriable)
    last.value = SagaValue([.answer(step: 0, .length)])
    var contest = try Contest([Self.note, Self.step("gate", .put(value: ""), role: .pivot), last])
    try contest.disturb("journal", .append(suffix: "x"))
    try contest.run { $0.runs == 2 }
    // The write intent of the kept step is no lock.
    try contest.disturb("journal", .append(suffix: "y"))
    #expect(try contest.finish().outcome == .completed)
    #expect(try contest.stage.value("journal") == "Sxy1")
  }

  @Test func aCheckDoesNotSeeTheKeptStepThatFollowsIt() throws {
    var isNew = Self.step("journal", .put(value: ""))
    isNew.isCheck = true
    isNew.condition = .ifAbsent
    var contest = try Contest([isNew, Self.note, Self.gate])
    try contest.disturb("journal", .append(suffix: "x"))
    try contest.run { $0.runs == 2 }
    #expect(try contest.finish().outcome == .completed && contest.stage.value("journal") == "Sx")
  }

  @Test(arguments: [1, 2]) func aRemainingEffectEndsAsResolved(runs: Int) throws {
    var contest = try Contest([Self.note, Self.gate, Self.refused])
    try contest.disturb("journal", .append(suffix: "x"))
    try contest.run { $0.runs == runs }
    let saga = try contest.finish()
    #expect(saga.outcome == .resolved && saga.isLeftInPlace(0) && saga.isRolledBack)
    #expect(try contest.stage.value("journal") == "Sx")
  }

  @Test func aBrokenBoundEndsAsResolved() throws {
    var contest = try Contest([Self.credit, Self.gate, Self.refused])
    try contest.disturb("purse", .add(delta: -50, minimum: 0))
    let saga = try contest.finish()
    #expect(saga.outcome == .resolved && saga.isOutOfBounds(0))
    #expect(try contest.stage.value("purse") == "-50")
  }

  @Test func anAbortBetweenTwoRunsReportsAKeptStep() throws {
    var contest = try Contest([Self.note, Self.gate])
    try contest.disturb("journal", .append(suffix: "x"))
    try contest.run { if case .ending = $0.state { true } else { false } }
    try contest.stage.apply(
      .mutate(keyspace: .sagas, key: "one", .put(value: SagaRequest.command(.abort).encoded)))
    #expect(try contest.finish().outcome == .resolved)
  }

  @Test func aKeptStepThatUsedARecomputedResultEndsAsResolved() throws {
    var note = Self.note
    note.value = SagaValue([.answer(step: 0, .sum)])
    var contest = try Contest([Self.credit, note, Self.gate])
    try contest.disturb("journal", .append(suffix: "x"))
    try contest.run { $0.outcome != nil }
    let saga = try contest.finish()
    #expect(try saga.outcome == .resolved && saga.runs == 1 && contest.stage.value("purse") == nil)
  }

  @Test func onlyTheRollbackChargesAFee() throws {
    var completing = try Contest([Self.withFee, Self.gate])
    try completing.run { $0.runs == 3 }
    #expect(try completing.finish().outcome == .completed)
    #expect(try completing.stage.value("purse") == "-50")

    var starving = try Contest([Self.withFee, Self.gate])
    try starving.run { $0.outcome != nil }
    let saga = try starving.finish()
    #expect(saga.outcome == .compensated && saga.runs == SagaLimits.attempts)
    #expect(try starving.stage.value("purse") == "-5")
  }

  /// The version rises after each number of entries, so the saga is in every state of two runs.
  @Test(arguments: 0..<14, [false, true])
  func aSagaFromVersion5FinishesFromEveryState(entries: Int, hasFee: Bool) throws {
    var contest = try Contest([hasFee ? Self.withFee : Self.note, Self.gate], at: .fifth)
    try contest.disturb("journal", .append(suffix: "x"))
    for _ in 0..<entries { try #require(try contest.stage.step()) }
    let before = try contest.stage.value("journal")
    try contest.stage.apply(.version(.sixth))
    if entries % 2 == 1 { try contest.stage.restart() }
    try contest.run { $0.runs > 1 || $0.outcome != nil }
    let saga = try contest.finish()
    // The first entry is the conflict, which sends the fee. The second leaves the line in place.
    let isExact = entries < (hasFee ? 1 : 2)
    #expect(saga.outcome == (isExact ? .completed : .resolved))
    #expect(saga.hasInexactRestart == !isExact)
    // The journal gains no line. It loses one if the saga was compensating a repeated step.
    #expect(try [before, "Sx"].contains(contest.stage.value("journal")))
  }

  @Test(arguments: 0..<14) func aHarmlessRestartAtVersion5Completes(entries: Int) throws {
    let exact = Self.step("purse", .add(delta: 50), undo: .add(delta: -50))
    var contest = try Contest([exact, Self.note, Self.gate], at: .fifth)
    for _ in 0..<entries { try #require(try contest.stage.step()) }
    try contest.stage.apply(.version(.sixth))
    #expect(try contest.finish().outcome == .completed)
    #expect(try contest.stage.value("purse") == "50" && contest.stage.value("journal") == "S")
  }

  /// No version entry follows a restore, so the record alone must show the old restart.
  @Test(arguments: [ClusterVersion.fifth, .sixth])
  func aRestoredSagaCompletesOnlyIfNoFeeWasCharged(version: ClusterVersion) throws {
    var contest = try Contest([Self.withFee, Self.gate], at: version)
    try contest.run { $0.runs == 2 }
    var saga = try contest.saga()
    var coordinator = SagaCoordinator(sagaGroup, liveLimit: 1, limits: ReplicaLimits())
    coordinator.version = .sixth
    coordinator.restore([saga], ended: [], cutoffMilliseconds: nil)
    while let message = saga.messages.first {
      let body: SagaResponse.Body =
        message.releasesKey ? .end(isFinal: true) : .step(attempt: 0, .applied(.done))
      let response = SagaResponse(saga.run, saga.id, number: message.number, body)
      let changed = coordinator.apply(saga.id, run: nil, at: LogIndex(99), milliseconds: 1000) {
        $0.apply(response)
      }
      saga = try #require(changed)
    }
    #expect(saga.outcome == (version == .sixth ? .completed : .resolved))
  }

  @Test(arguments: [ClusterVersion.fifth, .sixth])
  func aYoungerSagaCannotLockAKeyWithAReservedSlot(version: ClusterVersion) {
    var key = SagaKey(nil)
    func add(age: UInt64, run index: UInt64, takesLock: Bool) -> Bool {
      let run = SagaRun(coordinator: sagaGroup, index: LogIndex(index))
      var operation = Self.credit
      operation.takesLock = takesLock
      let step = SagaStep(
        run: run, saga: SagaID(createdMilliseconds: 0, name: Bytes("\(age)")),
        age: SagaAge(milliseconds: age, first: run), number: 0, operation: operation)
      guard key.admits(step, ReplicaLimits(), version) else { return false }
      key.stepApplied(step, at: LogIndex(index), version)
      return true
    }
    #expect(add(age: 2, run: 1, takesLock: true))
    #expect(!add(age: 1, run: 2, takesLock: false))
    key.end(key.intents[0].run, of: key.intents[0].saga, isFinal: false)
    #expect(add(age: 2, run: 3, takesLock: false))
    #expect(add(age: 2, run: 3, takesLock: true) == (version == .fifth))
  }

  @Test func aClientCannotSubmitAKeptStep() {
    var kept = Self.note
    kept.isKept = true
    let request = SagaRequest.start(SagaPlan(createdMilliseconds: 0, title: "t", steps: [kept]))
    #expect(throws: WireError.self) { try SagaRequest(decoding: request.encoded) }
  }
}
