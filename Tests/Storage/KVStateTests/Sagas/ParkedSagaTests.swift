import GoldenBytes
import KVBase
import KVCommand
import KVSaga
import Testing

@testable import KVState

/// The rows of sagas that wait: their records, queues and timers.
@Suite struct ParkedSagaTests {
  private static let limits = ReplicaLimits {
    $0.parkedSagas = 12
    $0.sagaQueueRows = 4
    $0.sagasWokenByTimers = 2
  }
  private static let charges = SagaQueue(.task, .default, "charges")
  private static let refunds = SagaQueue(.task, .default, "refunds")

  private let node: TransactionReplica

  init() throws { node = try TransactionReplica(limits: Self.limits, version: .sixth) }

  /// Reserves an item, and then charges for it within 5 s.
  private static var order: SagaRequest {
    let task = OutsideStep(queue: "charges", undoQueue: "refunds", results: ["id"])
    var charge = SagaOperation(task, named: "charge", in: .default, input: "30", role: .pivot)
    charge.timeoutMilliseconds = 5000
    let steps = [
      SagaOperation(.default, "sold", .add(delta: 1), role: .compensatable), charge,
      SagaOperation(.default, "outbox", .append(suffix: "x"), role: .retriable),
    ]
    return .start(SagaPlan(createdMilliseconds: 900, title: "order", steps: steps).withStages)
  }

  private func saga(_ id: Bytes) throws -> SagaRecord {
    guard case .record(let record?) = try node.read(.get(keyspace: .sagas, key: id)).result
    else { throw StorageError.misuse("no saga") }
    return try SagaRecord(decoding: record.value)
  }

  /// Applies the entries that a leader would propose for the saga.
  private func drive(_ id: Bytes) throws {
    for _ in 0..<20 {
      let record = try saga(id)
      let watermark = SagaWatermark(live: [record.run.index], applied: node.version)
      if let wait = record.wait, wait.isDue {
        try node.apply(
          .saga(SagaEntry.timedOut(record.run, record.id, number: wait.step, attempt: .max).encoded)
        )
      } else if let message = record.messages.first {
        try node.apply(.saga(SagaEntry.message(message, watermark).encoded))
      }
    }
  }

  @discardableResult
  private func send(_ request: SagaRequest, to id: Bytes, by user: Bytes? = nil, after: UInt32 = 0)
    throws -> CommandResult
  {
    let value = user.map { SagaRequest.encoding(request.encoded, by: $0) } ?? request.encoded
    let result = try node.apply(
      .mutate(keyspace: .sagas, key: id, .put(value: value)), after: after)
    if case .sagaRefused = result {} else { try drive(id) }
    return result
  }

  private func claim(_ id: Bytes, in queue: SagaQueue = charges, after: UInt32 = 0) throws
    -> TaskClaim?
  {
    let request = OutsideRequest(.claim(milliseconds: 1000), in: queue)
    guard case .reported(let task) = try send(.outside(request), to: id, after: after) else {
      return nil
    }
    return try ClaimedTask(decoding: task).claim
  }

  private func complete(_ claim: TaskClaim?, of id: Bytes, _ result: [String: String] = ["id": "r"])
    throws -> CommandResult
  {
    let claim = try #require(claim)
    let action = OutsideRequest.Action.report(claim, .complete(try StepResult(result)))
    let queue = claim.isUndo ? Self.refunds : Self.charges
    let result = try send(.outside(OutsideRequest(action, in: queue)), to: id)
    return if case .written = result { .done } else { result }
  }

  private func count(_ keyspace: KeyspaceID) throws -> Int {
    try node.rows().count { $0.keyspace == keyspace }
  }

  @Test func anExpiredClaimCompletesOnceAfterARestartAndASnapshot() throws {
    try send(Self.order, to: "a")
    let first = try claim("a")
    try node.restart()
    #expect(
      try claim("a", after: 900) == nil
    )
    let second = try claim("a", after: 200)
    let digest = try node.digest()
    let group = TransactionReplica.group
    node.generation = Generation(node.generation.rawValue + 1)
    _ = try node.machines.install(node.machines.snapshot(group), group, node.generation)
    #expect(try node.digest() == digest && second?.number == 2)
    #expect(try complete(first, of: "a", [:]) == .invalidResult(field: "id"))
    #expect(try complete(first, of: "a") == .done && complete(second, of: "a") == .done)
    #expect(try saga("a").outcome == .completed && node.get("outbox")?.value == "x")
    #expect(try [.parkedSagas, .sagaQueues, .deadlines].map(count) == [0, 0, 0])
  }

  @Test func aTaskThatTimesOutIsCompensatedOnlyIfItWasClaimed() throws {
    for id in ["a", "b"] as [Bytes] { try send(Self.order, to: id) }
    let late = try claim("a")
    try node.apply(.sweep(records: 4), after: 5001)
    for id in ["a", "b"] as [Bytes] { try drive(id) }
    #expect(try saga("b").outcome == .compensated && node.get("sold")?.value == "1")
    #expect(try complete(late, of: "a") == .sagaRefused(.cancelled))
    #expect(try complete(claim("a", in: Self.refunds), of: "a") == .done)
    #expect(try saga("a").outcome == .compensated && node.get("sold")?.value == "0")
  }

  @Test func aTimerThatIsNoLongerNeededEndsTheSweeps() throws {
    try send(Self.order, to: "a")
    #expect(try complete(claim("a"), of: "a") == .done)
    try node.apply(.sweep(records: 4), after: 5001)
    #expect(node.nextDeadline == nil)
  }

  @Test func anEarlyFailedSignalDoesNotSpoilTheResultOfATask() throws {
    guard case .start(var plan) = Self.order else { throw StorageError.misuse("no plan") }
    plan.steps[1].role = .compensatable
    plan.steps.insert(
      SagaOperation(
        OutsideStep(queue: nil, results: ["id"]), named: "ok", in: .default, role: .pivot), at: 2)
    plan.steps[3].value = SagaValue([1, 2].map { .field(step: $0, name: "id", isEscaped: false) })
    try send(.start(plan.withStages), to: "a")
    let signal = SagaQueue(.signal, .default, "ok")
    try send(.outside(OutsideRequest(.signal(.fail(reason: "no")), in: signal)), to: "a")
    #expect(try complete(claim("a"), of: "a") == .done && saga("a").queue == Self.refunds)
  }

  @Test func timersWakeOnlyAFewSagasAtATime() throws {
    let ids = (0..<12).map { Bytes("s\($0)") }
    for id in ids { try send(Self.order, to: id) }
    #expect(try send(Self.order, to: "more") == .sagaRefused(.tooManyWaiting))
    try node.restart()
    for left in stride(from: 10, through: 0, by: -2) {
      for _ in 0..<4 { try node.apply(.sweep(records: 4), after: 5001) }
      #expect(try count(.parkedSagas) == left)
      for id in ids { try drive(id) }
    }
    #expect(try ids.allSatisfy { try saga($0).outcome == .compensated })
  }

  @Test(arguments: [nil, "ann", "bob"] as [Bytes?])
  func onlyTheStarterAndAnAdministratorAbort(user: Bytes?) throws {
    try send(Self.order, to: "a", by: "ann")
    try node.restart()
    #expect(
      try (send(.command(.abort), to: "a", by: user) == .sagaRefused(.notStarter))
        == (user == "bob"))
    #expect(try saga("a").outcome == (user == "bob" ? nil : .compensated))
  }

  /// The head has the first places of the queue after any insertions, removals and refills.
  @Test(arguments: 0..<20 as Range<UInt64>) func aHeadFollowsItsQueue(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    var queues = SagaQueues(headLimit: 8)
    var rows: [QueuePlace] = []
    for number in 0..<400 {
      if rows.isEmpty || random.below(400) > number {
        let place = QueuePlace(time: random.below(50), saga: Bytes("\(number)"))
        rows = (rows + [place]).sorted()
        queues.insert(place, into: Self.charges)
      } else {
        let at = Int(random.below(UInt64(min(rows.count, 12))))
        queues.remove(rows.remove(at: at), from: Self.charges)
      }
      for var refill in queues.refills {
        let found = rows.filter { refill.range.contains($0.key(in: Self.charges)) }
        refill.places = Array(found.prefix(refill.limit))
        refill.isComplete = found.count <= refill.limit
        queues.add(refill)
      }
      let head = queues.first?.places ?? []
      #expect(rows.starts(with: head) && head.isEmpty == rows.isEmpty && queues.total == rows.count)
    }
  }

  @Test func theRowsHaveTheirGoldenBytes() throws {
    try send(Self.order, to: "a", by: "ann")
    let task = try claim("a")
    var samples = try node.rows().filter(\.keyspace.isInternal).map {
      ("row-\($0.keyspace.rawValue)-\($0.key.hexadecimal)", $0.value.hexadecimal)
    }
    #expect(try complete(task, of: "a") == .done)
    samples += [
      ("start", Self.order.encoded.hexadecimal), ("ended", try saga("a").encoded.hexadecimal),
    ]
    #expect(try GoldenBytes.problems("parked-saga", version: 6, samples) == [])
  }
}
