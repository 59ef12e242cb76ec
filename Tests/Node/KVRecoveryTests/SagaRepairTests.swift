import KVBase
import KVCommand
import KVLeaderless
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
      return results.last?.sagas
    }
  }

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
    let start = SagaRequest.start(SagaPlan(createdMilliseconds: 1, title: "", steps: steps)).encoded
    var record = try partitions[0].apply(.mutate(keyspace: .sagas, key: "s", .put(value: start)))?
      .records.last
    while let message = record?.messages.first {
      let entry = SagaEntry.message(message, SagaWatermark(live: [], applied: .zero))
      let updates = try partitions[message.number + 1].apply(.saga(entry.encoded))
      let response = try #require(updates?.responses.first)
      record = try partitions[0].apply(.saga(SagaEntry.answer(response).encoded))?.records.last
    }
    let watermark = SagaWatermark(live: [], applied: LogIndex(5))
    let ended = SagaEntry.ended(coordinator: partitions[0].group, watermark)
    for partition in partitions[1...2] { try partition.apply(.saga(ended.encoded)) }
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

  @Test func aSagaWhoseRecordWasLostKeepsItsID() throws {
    let repair = SagaRepair(inventories([0, 1, 1]))
    #expect(repair.changes[0].map(\.name) == repair.suspects.map { KeyName(.sagas, $0.id) })
  }

  /// After any combination of lost tails, only a saga that will finish keeps a lock.
  @Test func noLockOutlivesItsSaga() throws {
    for cut in 0..<6 * 4 * 4 {
      let before = inventories([cut / 16, cut / 4 % 4, cut % 4])
      let repair = SagaRepair(before)
      let replaced = try repair.changes[0].first?.record.map { try SagaRecord(decoding: $0.value) }
      let finishes = replaced == nil && before[0].sagas.contains { $0.record.outcome == nil }
      if let replaced {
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

  @Test func aValueWhoseCompensationWasLostIsNotPublished() {
    var before = inventories([1, 1, 0])
    before[0].sagas[0].record.execute(.abort)
    before[0].sagas[0].record.handleUndoResponse(0, .undone)
    let repair = SagaRepair(before)
    #expect(repair.suspects.map(\.finding) == [.incomplete])
    #expect(repair.changes[1].contains { $0.name.key == before[1].keys[0].row && $0.record == nil })
    #expect(!repair.changes[1].contains { $0.name.key == keys[0] })
  }

  @Test func aParticipantMentionsIndexesThatItsCoordinatorHasLost() {
    #expect(inventories([0, 3, 0])[1].highestMentioned == LogIndex(5))
  }
}
