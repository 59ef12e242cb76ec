import KVBackup
import KVBase
import KVCommand
import KVDriver
import KVLeaderless
import KVLog
import KVNodeContract
import KVPlacement
import KVSaga
import KVState
import Testing

@testable import KVRecovery

/// Runs one saga on four partitions, and recovers them at different points of that run.
@Suite struct SagaRepairTests {
  /// One partition's state machine, and its saga state after each of its entries.
  private final class Partition {
    let machines = StateMachines(store: MemoryState())
    let group: GroupID
    var history = [SagaInventory()]
    var entries: [LogEntry] = []
    var lastResult: CommandResult?

    init(_ number: UInt16) throws {
      group = GroupID(partition: PartitionID(number))
      _ = try machines.create(
        group, generation: Generation(1), configuration: GroupConfiguration(voters: []), meta: nil)
    }

    @discardableResult
    func apply(_ body: CommandBody) throws -> SagaUpdates? {
      var writer = ByteWriter()
      Command(session: .none, body: body).encode(into: &writer)
      let entry = LogEntry(
        index: LogIndex(UInt64(history.count)), term: Term(1), kind: .command,
        logTimeMilliseconds: 1, payload: writer.take())
      let results = try machines.apply([
        ApplyRequest(group: group, generation: Generation(1), entries: [entry])
      ])
      var inventory = SagaInventory()
      inventory.lastVersion = entry.index
      for keyspace in [KeyspaceID.sagas, .sagaState] {
        let range = StateKey(group, Generation(1)).records(of: keyspace)
        try machines.store.makeView().scan(from: range.from, to: range.to, descending: false) {
          let row = BackupPage.Row(keyspace: keyspace, key: StateKey.userKey(in: $0), value: $1)
          #expect(throws: Never.self) { try inventory.add(row) }
          return true
        }
      }
      history.append(inventory)
      entries.append(entry)
      lastResult = results.last?.results.last
      return results.last?.sagas
    }
  }

  private static let noOp = LogEntry(
    index: LogIndex(1), term: Term(1), kind: .noop, logTimeMilliseconds: 1, payload: Bytes())

  private let partitions: [Partition]
  private let keys: [Bytes]

  /// Partition 0 coordinates. The saga locks and writes a key of partition 1, and then one of
  /// partition 2.
  ///
  /// | partition | entries |
  /// | --- | --- |
  /// | 0 | start, step 1 done, step 2 done, key 1 released, ended |
  /// | 1 and 2 | step, release, watermark that covers the saga |
  init() throws {
    partitions = try (0..<4).map(Partition.init)
    keys = try [1, 2].map { (number: UInt16) in
      let names = (0..<100).map { Bytes(Array("key\($0)".utf8)) }
      return try #require(names.first { Ring.partition(of: $0, partitions: 4).rawValue == number })
    }
    let steps = keys.map {
      SagaOperation(.default, $0, .put(value: "new"), role: .compensatable, takesLock: true)
    }
    try Self.run(steps, on: partitions[0]) { [partitions] in partitions[$0 + 1] }
    let watermark = SagaWatermark(live: [], applied: LogIndex(5))
    let ended = SagaEntry.ended(coordinator: partitions[0].group, watermark)
    for partition in partitions[1...2] { try partition.apply(.saga(ended.encoded)) }
  }

  private static func run(
    _ steps: [SagaOperation], on coordinator: Partition, participant: (Int) -> Partition
  ) throws {
    let start = SagaRequest.start(SagaPlan(createdMilliseconds: 1, title: "", steps: steps)).encoded
    var record = try coordinator.apply(.mutate(keyspace: .sagas, key: "s", .put(value: start)))?
      .records.last
    while let message = record?.messages.first {
      let entry = SagaEntry.message(message, SagaWatermark(live: [], applied: .zero))
      let updates = try participant(message.number).apply(.saga(entry.encoded))
      let response = try #require(updates?.responses.first)
      record = try coordinator.apply(.saga(SagaEntry.answer(response).encoded))?.records.last
    }
  }

  private func inventories(_ entries: [Int]) -> [SagaInventory] {
    zip(partitions, entries + [0]).map { $0.history[$1] }
  }

  @Test(
    arguments: [
      ([1, 0, 0], .continues), ([1, 1, 0], .continues), ([2, 1, 1], .continues),
      ([1, 1, 1], .resolved), ([2, 0, 0], .resolved), ([2, 2, 1], .resolved),
      ([1, 3, 0], .resolved),
      ([3, 1, 0], .incomplete), ([5, 2, 0], .incomplete), ([0, 1, 1], .unknown),
      ([3, 1, 1], nil), ([5, 1, 1], nil), ([5, 3, 3], nil),
    ] as [([Int], SuspectSaga.Finding?)])
  func aSagaIsListedUnlessItIsKnownToBeIntact(entries: [Int], finding: SuspectSaga.Finding?) {
    #expect(SagaRepair(inventories(entries)).suspects.first?.finding == finding)
  }

  @Test(arguments: [0, 1]) func aSagaContinuesOnlyWithTheLockOfItsCheck(entries: Int) throws {
    let fresh = try (0..<4).map(Partition.init)
    var steps = keys.map {
      SagaOperation(.default, $0, .put(value: Bytes()), role: .compensatable, takesLock: true)
    }
    steps[0].isCheck = true
    steps[0].condition = .ifAbsent
    try Self.run(steps, on: fresh[0]) { fresh[$0 + 1] }
    let repair = SagaRepair(zip(fresh, [2, entries, 0, 0]).map { $0.history[$1] })
    #expect(repair.suspects.first?.finding == (entries == 1 ? .continues : .resolved))
  }

  /// Recovers a node that has the given log of each partition. Returns the backup's rows of the
  /// coordinator partition.
  private func recoveredRows(_ entries: [[LogEntry]]) throws -> BackupPage? {
    let log = try MemoryLog.create(node: NodeID(1))
    let store = MemoryState()
    let set = ReplicaSet(epoch: Epoch(1), voters: [ReplicaID(node: NodeID(1))])
    let map = ClusterMap(
      forming: 1, members: [MemberRecord(node: NodeID(1), directoryID: 1, address: "a:1")],
      replicaSets: Array(repeating: set, count: partitions.count + 1), defaultMode: .cp)
    let first = Generation(1)
    let voters = GroupConfiguration(voters: [])
    for (at, entries) in ([[Self.noOp]] + entries).enumerated() {
      let group = GroupID(UInt32(at))
      _ = try StateMachines(store: store).create(
        group, generation: first, configuration: voters, meta: group == .meta ? map : nil)
      try log.append([
        .reset(group, generation: first, index: .zero, term: .zero, configuration: voters)
      ])
      if !entries.isEmpty { try log.append([.entries(group, entries)]) }
    }
    let stores = NodeStores(
      log: try log.restart(), machines: StateMachines(store: store),
      apStates: APStates(store: store))
    let configuration = NodeConfiguration(node: NodeID(1), members: [], directoryID: 1)
    let recovery = try Recovery([Survivor(stores, configuration)])
    #expect(recovery.report.lostPartitions.contains(PartitionID(0)) == entries[0].isEmpty)
    let backup = MemoryDirectory()
    try recovery.writeBackup(in: backup, nowMilliseconds: 1) { _ in }
    var file = try BackupFileReader(PartitionID(0), .cp, of: BackupManifest(in: backup), in: backup)
    return try file.next()
  }

  /// The coordinator partition has lost either the saga's start or all of its replicas.
  @Test(arguments: [true, false])
  func aSagaWhoseRecordWasLostKeepsItsID(hasSurvivor: Bool) throws {
    let steps = partitions[1...2].map { [$0.entries[0]] }
    let page = try #require(try recoveredRows([hasSurvivor ? [Self.noOp] : []] + steps))
    #expect(page.rows.map { KeyName($0.keyspace, $0.key) } == [KeyName(.sagas, "s")])

    let restored = try Partition(0)
    try restored.apply(.version(.second))
    let activation = RestoreEntry.Activation(
      versionBase: 100, logTimeMilliseconds: 1, elapsedMilliseconds: 0, dropped: KeyspaceIDSet())
    for step in [RestoreEntry.Step.lock, .rows(page.encoded), .activate(activation)] {
      try restored.apply(.restore(RestoreEntry(Epoch(1), step)))
    }
    try restored.apply(Command(decoding: partitions[0].entries[0].payload).body)
    #expect(restored.lastResult == .sagaRefused(.otherBody))
  }

  @Test func aReceiptSurvives() throws {
    var writer = ByteWriter()
    try #require(partitions[0].history.last?.sagas.first).record.encode(into: &writer)
    let ended: EndedSaga = try #require(try EndedSaga.read(writer.take()))
    var record = Record(version: LogIndex(1), value: try #require(SagaReceipt(ended)).encoded)
    record.deadline = 5000
    var page = BackupPage()
    page.append(BackupPage.Row(.sagaArchive, "s", record))
    let source = try Partition(0)
    try source.apply(.version(.sixth))
    let activation = RestoreEntry.Activation(
      versionBase: 100, logTimeMilliseconds: 1, elapsedMilliseconds: 0, dropped: KeyspaceIDSet())
    for step in [RestoreEntry.Step.lock, .rows(page.encoded), .activate(activation)] {
      try source.apply(.restore(RestoreEntry(Epoch(1), step)))
    }
    #expect(try recoveredRows([source.entries])?.rows == page.rows)
  }

  /// After any combination of lost tails, only a saga that will finish keeps a lock.
  @Test func noLockOutlivesItsSaga() throws {
    for cut in 0..<6 * 4 * 4 {
      let before = inventories([cut / 16, cut / 4 % 4, cut % 4])
      let repair = SagaRepair(before)
      let replaced = try repair.changes[0].first?.record.map { try SagaRecord(decoding: $0.value) }
      let isResolved = repair.suspects.contains { [.resolved, .unknown].contains($0.finding) }
      let finishes = !isResolved && before[0].sagas.contains { $0.record.outcome == nil }
      if isResolved {
        let replaced = try #require(replaced)
        #expect(replaced.messages.map(\.body) == [.end(isFinal: true)], "\(cut)")
        // A saga whose record was lost gets one that matches no request.
        #expect(replaced.digest == before[0].sagas.first?.record.digest ?? 0)
      }
      for at in 1...2 {
        let changes = repair.changes[at]
        let deleted = changes.filter { $0.record == nil }.map(\.name.key)
        #expect(before[at].watermarkRows.allSatisfy(deleted.contains), "\(cut)")
        for held in before[at].keys {
          #expect(deleted.contains(held.row) != finishes, "\(cut)")
          let published = changes.first { $0.name.key == keys[at - 1] }?.record?.value
          #expect(published == (finishes ? nil : "new"), "\(cut)")
        }
      }
    }
  }

  /// Returns the keys that neither the recovery nor the messages of the ending saga release.
  private func keysLeftLocked(_ before: [SagaInventory]) throws -> [Bytes] {
    let changes = SagaRepair(before).changes
    let replaced = try changes[0].first?.record.map { try SagaRecord(decoding: $0.value) }
    let released = (replaced ?? before[0].sagas[0].record).messages
      .filter { if case .end = $0.body { true } else { false } }.map(\.operation.key)
    let deleted = changes.joined().filter { $0.record == nil }.map(\.name.key)
    return before.flatMap(\.keys)
      .filter { !deleted.contains($0.row) && !released.contains($0.name.key) }.map(\.name.key)
  }

  @Test(arguments: 3...5) func aCompletedSagaRepeatsALostRelease(coordinatorEntries: Int) throws {
    for cut in 0..<4 * 4 {
      #expect(try keysLeftLocked(inventories([coordinatorEntries, cut / 4, cut % 4])) == [])
    }
  }

  /// The second step conflicts or is refused. The first key has its compensation, but has lost the
  /// release that followed.
  @Test(arguments: [true, false])
  func aCompensatedSagaRepeatsALostRelease(restarts: Bool) throws {
    var before = inventories([2, 1, 0])
    var record = before[0].sagas[0].record
    record.handleStepResponse(1, attempt: 0, restarts ? .died(isNext: true) : .refused(.done))
    let participant = try Partition(1)
    try participant.apply(Command(decoding: partitions[1].entries[0].payload).body)
    let compensation = try #require(record.messages.first)
    let entry = SagaEntry.message(compensation, SagaWatermark(live: [], applied: .zero))
    try participant.apply(.saga(entry.encoded))
    record.handleUndoResponse(0, .undone)
    record.handleEndResponse(0, isFinal: !restarts)
    before[0].sagas[0].record = record
    before[1] = participant.history[2]
    #expect(before[1].keys.map(\.name.key) == [keys[0]])
    #expect(try keysLeftLocked(before) == [])
  }

  @Test func aValueWhoseCompensationWasLostIsNotPublished() {
    var before = inventories([1, 1, 0])
    SagaCommand.abort.execute(on: &before[0].sagas[0].record)
    before[0].sagas[0].record.handleUndoResponse(0, .undone)
    let repair = SagaRepair(before)
    #expect(repair.suspects.map(\.finding) == [.incomplete])
    #expect(repair.changes[1].contains { $0.name.key == before[1].keys[0].row && $0.record == nil })
    #expect(!repair.changes[1].contains { $0.name.key == keys[0] })
  }

  @Test func aRestartingSagaPublishesNoValueWhoseCompensationWasLost() {
    var before = inventories([2, 1, 0])
    before[0].sagas[0].record.handleStepResponse(1, attempt: 0, .died(isNext: true))
    before[0].sagas[0].record.handleUndoResponse(0, .undone)
    let repair = SagaRepair(before)
    #expect(repair.suspects.map(\.finding) == [.resolved])
    #expect(!repair.changes[1].contains { $0.name.key == keys[0] })
  }

  @Test(arguments: [true, false]) func aRestartingSagaKeepsNoLostStep(isLeftInPlace: Bool) {
    var before = inventories([2, 0, 0])
    before[0].sagas[0].record.handleStepResponse(1, attempt: 0, .died(isNext: true))
    before[0].sagas[0].record.handleUndoResponse(0, isLeftInPlace ? .leftInPlace : .undone)
    #expect(SagaRepair(before).suspects.map(\.finding) == [isLeftInPlace ? .resolved : .continues])
  }

  /// An operator has skipped the second compensation, and the first is either lost or skipped too.
  @Test(arguments: [true, false]) func aResolvedSagaIsListedIfItLostACompensation(isLost: Bool) {
    var before = inventories([2, 1, 1])
    SagaCommand.abort.execute(on: &before[0].sagas[0].record)
    before[0].sagas[0].record.handleUndoResponse(1, .closed)
    before[0].sagas[0].record.handleUndoResponse(0, isLost ? .undone : .closed)
    #expect(SagaRepair(before).suspects.map(\.finding) == (isLost ? [.incomplete] : []))
  }

  /// The addition is visible, because only the next step locks its key. Its compensation is pending
  /// under that lock, and the participant has lost only the release.
  @Test func aCompensationThatSurvivedIsPublished() throws {
    let coordinator = try Partition(0)
    let participant = try Partition(1)
    try participant.apply(.mutate(keyspace: .default, key: keys[0], .put(value: "100")))
    let mutations: [KeyMutation] = [.add(delta: -10), .put(value: "text"), .add(delta: 1)]
    let steps = mutations.enumerated().map {
      SagaOperation(.default, keys[0], $1, role: .compensatable, takesLock: $0 > 0)
    }
    try Self.run(steps, on: coordinator) { _ in participant }
    var before = inventories([0, 0, 0])
    before[0] = try #require(coordinator.history.last)
    before[1] = try #require(participant.history.dropLast().last)
    #expect(before[0].sagas.map(\.record.outcome) == [.compensated])
    #expect(SagaRepair(before).changes[1].first { $0.name.key == keys[0] }?.record?.value == "100")
  }

  @Test func aParticipantMentionsIndexesThatItsCoordinatorHasLost() {
    #expect(inventories([0, 3, 0])[1].highestMentioned == LogIndex(5))
  }
}
