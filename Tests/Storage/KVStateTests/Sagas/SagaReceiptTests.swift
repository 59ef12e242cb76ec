import KVBase
import KVCommand
import KVSaga
import KVState
import Testing

/// A coordinator that retains one ended saga, and whose IDs hold for 5 s.
@Suite struct SagaReceiptTests {
  private static let lifetime: UInt32 = 5000
  private static let limits = ReplicaLimits {
    $0.keptSagas = 1
    $0.keptSagaMilliseconds = UInt64(lifetime)
  }

  private let replica: TransactionReplica

  init() throws { replica = try TransactionReplica(limits: Self.limits, version: .sixth) }

  /// Like a client, it gives each request a new creation time.
  private func start(
    _ id: Bytes, on node: TransactionReplica, delta: Int64 = 1, title: String = "pay"
  ) -> CommandBody {
    node.log.time += 1
    let step = SagaOperation(.default, "paid", .add(delta: delta), role: .pivot)
    let plan = SagaPlan(createdMilliseconds: node.log.time, title: title, steps: [step])
    return .mutate(keyspace: .sagas, key: id, .put(value: SagaRequest.start(plan).encoded))
  }

  private func saga(_ id: Bytes, on node: TransactionReplica) throws -> SagaRecord? {
    guard case .record(let record?) = try node.read(.get(keyspace: .sagas, key: id)).result else {
      return nil
    }
    return try SagaRecord(decoding: record.value)
  }

  private func nextEntry(of id: Bytes, on node: TransactionReplica) throws -> CommandBody? {
    guard let record: SagaRecord = try saga(id, on: node) else { return nil }
    let watermark = SagaWatermark(live: [record.run.index], applied: node.version)
    return record.messages.first.map { .saga(SagaEntry.message($0, watermark).encoded) }
  }

  @discardableResult
  private func run(_ id: Bytes, on node: TransactionReplica, title: String = "pay") throws
    -> CommandResult
  {
    let result: CommandResult = try node.apply(start(id, on: node, title: title))
    while let entry: CommandBody = try nextEntry(of: id, on: node) { try node.apply(entry) }
    return result
  }

  private func receipts(on node: TransactionReplica) throws -> [Bytes] {
    try node.rows().filter { $0.keyspace == .sagaArchive }.map(\.key)
  }

  @Test func anIDHoldsAfterARestartAndASnapshotUntilItsLifetimeEnds() throws {
    let first: CommandResult = try run("a", on: replica)
    try replica.apply(.endSession, after: 2000)
    try replica.restart()
    try run("b", on: replica)
    let copy = try TransactionReplica(limits: Self.limits, version: .sixth)
    try copy.installSnapshot(of: replica)
    copy.log = replica.log
    #expect(try copy.digest() == replica.digest())
    try replica.restart()
    for node in [replica, copy] {
      let purged: SagaRecord = try #require(try saga("a", on: node))
      #expect(purged.isPurged && purged.outcome == .completed)
      #expect(purged.operations.map(\.key) == ["paid"])
      try node.apply(.sweep(records: 4), after: Self.lifetime - 2000)
      #expect(try run("a", on: node) == first && node.get("paid")?.value == "2")
      #expect(try node.apply(start("a", on: node, delta: 2)) == .sagaRefused(.otherBody))
      try node.apply(.sweep(records: 4), after: 1)
      #expect(try saga("a", on: node) == nil && node.nextDeadline == nil)
      #expect(try run("a", on: node) != first && node.get("paid")?.value == "3")
    }
  }

  @Test func aStartFindsAReceiptOfItsOwnBatch() throws {
    let first: CommandResult = try run("a", on: replica)
    try replica.apply(start("b", on: replica))
    let end: CommandBody = try #require(try nextEntry(of: "b", on: replica))
    let batch: [LogEntry] = [end, start("a", on: replica)].map { replica.log.append($0, .none) }
    #expect(try replica.apply(batch)[1] == first && receipts(on: replica) == ["a"])
  }

  @Test func aSagaThatEndedBeforeTheUpgradeGetsAReceipt() throws {
    let old = try TransactionReplica(limits: Self.limits, version: .fifth)
    try run("a", on: old)
    let second: CommandResult = try run("b", on: old)
    #expect(try receipts(on: old).isEmpty)
    try old.apply(.version(.sixth))
    try old.restart()
    try run("c", on: old)
    #expect(try run("b", on: old) == second && receipts(on: old) == ["b"])
  }

  /// Runs a saga that gets stuck after its pivot, and that an operator then resolves.
  private func resolve(_ id: Bytes, on node: TransactionReplica) throws {
    try node.run([.put("text", "no number")])
    node.log.time += 1
    let steps: [SagaOperation] = [
      SagaOperation(.default, "paid", .add(delta: 1), role: .pivot),
      SagaOperation(.default, "text", .add(delta: 1), role: .retriable),
    ]
    let plan = SagaPlan(createdMilliseconds: node.log.time, title: "pay", steps: steps)
    for request in [SagaRequest.start(plan), .command(.resolve)] {
      try node.apply(.mutate(keyspace: .sagas, key: id, .put(value: request.encoded)))
      for _ in 0..<20 {
        if let entry: CommandBody = try nextEntry(of: id, on: node) { try node.apply(entry) }
      }
    }
    try #require(try saga(id, on: node)?.outcome == .resolved)
  }

  private func listed(on node: TransactionReplica) throws -> [Bytes] {
    try node.rows().filter { $0.keyspace == .sagas }.map(\.key)
  }

  @Test(arguments: [true, false])
  func onlyItsAgeOrOtherResolvedSagasPurgeAResolvedSaga(restarts: Bool) throws {
    func end(_ ids: Bytes...) throws {
      for id in ids {
        if restarts { try replica.restart() }
        if id.hasPrefix("r") { try resolve(id, on: replica) } else { try run(id, on: replica) }
      }
    }
    try end("r1", "a", "b", "c")
    #expect(try listed(on: replica) == ["c", "r1"] && receipts(on: replica) == ["a", "b"])
    let first: LogIndex = try #require(try saga("r1", on: replica)).age.first.index
    #expect(try replica.apply(start("r1", on: replica)) == .sagaRefused(.otherBody))
    try end("r2", "d")
    #expect(try listed(on: replica) == ["d", "r2"])
    #expect(try saga("r1", on: replica)?.run.index == first)
    try replica.apply(.endSession, after: Self.lifetime + 1)
    try end("e")
    #expect(try listed(on: replica) == ["e"])
  }

  /// All replicas must purge alike, and those of release 0.6.0 make no exception.
  @Test func aResolvedSagaIsKeptOnlyFromTheUpgradeOn() throws {
    let old = try TransactionReplica(limits: Self.limits, version: .fifth)
    for id: Bytes in ["r1", "r2"] { try resolve(id, on: old) }
    try run("a", on: old)
    #expect(try listed(on: old) == ["a"])
    try resolve("r3", on: old)
    try old.apply(.version(.sixth))
    try run("b", on: old)
    #expect(try listed(on: old) == ["b", "r3"])
  }

  @Test func aSagaThatIsPurgedByAgeGetsNoReceipt() throws {
    try run("a", on: replica)
    try replica.apply(.endSession, after: Self.lifetime + 1)
    try run("b", on: replica)
    #expect(try saga("a", on: replica) == nil && receipts(on: replica).isEmpty)
  }

  /// A client takes the creation time from an ID only if the ID starts with the saga's title.
  @Test(arguments: [("pay", 0, false), ("other", 0, true), ("pay", 1, true)])
  func onlyAGeneratedIDGetsNoReceipt(title: String, offset: UInt64, hasReceipt: Bool) throws {
    replica.log.time = 1_800_000_000_000
    let digits: [UInt8] = Array((String(replica.log.time + 1 + offset, radix: 36) + "abcdefg").utf8)
    let id = Bytes(Array("pay-".utf8) + digits + [SagaIDFormat.checkDigit(of: digits)])
    try run(id, on: replica, title: title)
    try run("b", on: replica)
    #expect(try receipts(on: replica) == (hasReceipt ? [id] : []))
  }

  /// A recovered or converted backup has no deadline index.
  @Test(arguments: [true, false]) func aRestoreKeepsTheReceipts(hasIndex: Bool) throws {
    let first: CommandResult = try run("a", on: replica)
    try run("b", on: replica)
    var page = BackupPage()
    for row in try replica.rows() where hasIndex || row.keyspace != .deadlines { page.append(row) }
    #expect(RestoredRows.requiredVersion(of: page) == .sixth)
    let restored = try TransactionReplica(limits: Self.limits, version: .sixth)
    let activation = RestoreEntry.Activation(
      versionBase: 100, logTimeMilliseconds: 0, elapsedMilliseconds: 0, dropped: [])
    for step in [RestoreEntry.Step.lock, .rows(page.encoded), .activate(activation)] {
      try restored.apply(.restore(RestoreEntry(Epoch(1), step)))
    }
    restored.log.time = replica.log.time
    #expect(try restored.rows().filter { !$0.isOmittedFromBackups } == replica.rows())
    #expect(try run("a", on: restored) == first)
    try restored.apply(.sweep(records: 4), after: Self.lifetime + 1)
    #expect(try receipts(on: restored).isEmpty)
  }

  @Test func aReceiptKeepsItsFormat() throws {
    try run("a", on: replica)
    try run("b", on: replica)
    let rows: [String] = try replica.rows().filter { $0.owner == .sagaArchive }
      .flatMap { [$0.key.hexadecimal, $0.value.hexadecimal] }
    let header: String = "02" + "0000000000000005" + "0000000000001389" + "0000000000000000"
    let times: String = "00000000000003e9" + "00000000000003e9" + "0000000000000002"
    let digests: String = "07f416589ceeacd3" + "e46175d05dfdd6ae"
    let receipt: String = "0101" + times + digests + "00000001" + "70616964"
    let scheduled: [String] = [
      "06fffffff6000000000000138961", "0100000000000000000000000000000000",
    ]
    #expect(rows == ["61", header + receipt] + scheduled)
  }
}
