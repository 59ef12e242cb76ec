import KVBase
import KVCommand
import KVState
import Testing

/// The bounds of transactions and expiry, and their place in sessions, reads and restores.
@Suite struct TransactionLimitTests {
  private let replica: TransactionReplica
  private let tooLarge = CommandResult.transactionRefused(.tooLarge)
  private let megabyte = Bytes([UInt8](repeating: 1, count: Limits.valueBytes))

  init() throws { replica = try TransactionReplica() }

  private func fill(_ numbers: Range<Int>, _ lifetime: Lifetime) throws {
    for start in stride(from: numbers.lowerBound, to: numbers.upperBound, by: 128) {
      let part = start..<min(start + 128, numbers.upperBound)
      _ = try replica.results(part.map { .put(Bytes("k\($0)"), "1", lifetime) })
    }
  }

  @Test func theFirstVersionRefusesTheNewEntries() throws {
    let old = try TransactionReplica(version: .first)
    let refusal = CommandResult.transactionRefused(.oldVersion)
    #expect(try old.run([.put("k")]) == refusal && old.apply(.expireDue) == refusal)
    #expect(
      try old.read(.transaction(Transaction(then: [.get("k")]))).result == .transaction(refusal))
    #expect(try old.rows().isEmpty)
  }

  @Test func aMassExpiryTakesBoundedEntriesAndLeasesGoFirst() throws {
    try fill(0..<4097, .timeToLive(milliseconds: 10))
    let lease = try replica.grant(20, member: "m")
    #expect(try replica.run([.deleteRange(KeyRange(prefix: "k"))]) == tooLarge)
    #expect(replica.changes.isEmpty && replica.nextDeadline == 10)
    try replica.apply(.expireDue, after: 9)
    #expect(replica.changes.isEmpty && replica.timesParked == 0)
    var batches: [[Change]] = []
    while replica.nextDeadline != nil, batches.count < 9 {
      try replica.apply(.expireDue, after: 11)
      batches.append(replica.changes)
    }
    #expect(batches.map(\.count) == [1023, 1024, 1024, 1024, 3])
    #expect(batches[0][0].key == lease.memberKey)
    #expect(try batches.joined().allSatisfy { $0.kind == .expire } && replica.rows().isEmpty)
  }

  @Test func bytesAreBoundedButALeaseAlwaysEnds() throws {
    let lease = try replica.grant(10)
    let keys = (0..<10).map { Bytes("k\($0)") }
    for key in keys { try replica.run([.put(key, megabyte, .lease(lease))]) }
    #expect(try replica.run(keys[..<4].map { .get($0) }) == tooLarge)
    #expect(try replica.run(keys[..<4].map { .mutate($0, .append(suffix: ""), .keep) }) == tooLarge)
    #expect(try replica.run(keys.map { .put($0) }) == tooLarge)
    replica.store.missesMemory = true
    let result = try replica.apply(
      .mutate(keyspace: .default, key: "k3", .add(delta: 1)), after: 10)
    #expect(result == .added(value: 1, version: replica.version))
    #expect(replica.changes.map(\.kind) == Array(repeating: .expire, count: 9) + [.put])
    #expect(try replica.rows().map(\.key) == ["k3"])
  }

  @Test func aFullLeaseMakesRoomOnlyForKeysThatItHasLost() throws {
    let lease = try replica.grant(10)
    try fill(0..<TransactionLimits.leaseKeys, .lease(lease))
    #expect(try replica.run([.put("x", "1", .lease(lease))]) == .transactionRefused(.leaseFull))
    try replica.apply(.mutate(keyspace: .default, key: "k0", .put(value: "permanent")))
    _ = try replica.results([.put("x", "1", .lease(lease)), .revokeLease(lease)])
    #expect(try replica.rows().map(\.key) == ["k0"])
  }

  @Test func aColdTransactionIsParkedOnceForItsNamedKeys() throws {
    replica.store.missesMemory = true
    try fill(0..<128, .standard)
    #expect(replica.timesParked == 1)
    replica.store.missesMemory = false
    try fill(0..<128, .standard)
    #expect(replica.timesParked == 0)
  }

  @Test func aRetryGetsOnlySmallResultsAndNeverRunsAgain() throws {
    try replica.run([.put("small"), .put("large", megabyte)])
    for (sequence, key) in [(1, "small"), (2, "large")] as [(UInt64, Bytes)] {
      let client = ClientID(createdMilliseconds: 900, random: 1)
      let stamp = SessionStamp(client: client, sequence: sequence, lowestUnacknowledged: 1)
      let body = CommandBody.transaction(Transaction(then: [.get(key), .put(key, "2")]))
      guard case .transaction(var first) = try replica.apply(body, stamp) else {
        throw Unexpected()
      }
      #expect(first.results?.count == 2)
      if key == "large" { first.results = nil }
      try replica.restart()
      #expect(try replica.apply(body, stamp) == .transaction(first) && replica.changes.isEmpty)
    }
  }

  private struct Unexpected: Error {}

  @Test func readsReportDeadlinesAndHideNothing() throws {
    let lease = try replica.grant(20)
    try replica.run([
      .put("a", "1", .timeToLive(milliseconds: 10)), .put("b", "1", .lease(lease)), .put("c"),
    ])
    try replica.apply(.digestState, after: 30)
    let scan = ScanCommand(
      keyspace: .default, from: "", to: nil, descending: false, keysOnly: true, limit: 9)
    let compares = Transaction(
      comparisons: [Comparison("a", .equal, .value("1"))], then: [.get("b")])
    let reads: [ReadCommand] = [
      .multiGet(keyspace: .default, keys: ["a", "b", "c"]), .scan(scan), .pending(.scan(scan)),
      .transaction(compares), .transaction(Transaction(then: [.all()])),
    ]
    for command in reads {
      let read = try replica.read(command)
      #expect(
        read.overdueKeys(at: .elapsed(19)) == ["a"]
          && read.overdueKeys(at: .elapsed(20)) == ["a", "b"])
    }
    #expect(
      try replica.read(.get(keyspace: .default, key: "b")).overdueKeys(at: .elapsed(20)) == ["b"])
    try replica.apply(.expire(.default, keys: ["a", "b", "c"]))
    #expect(try replica.rows().map(\.key) == ["c"])
  }

  @Test func aDroppedKeyspaceLeavesNothingBehind() throws {
    let lease = try replica.grant(1 << 30, member: "m")
    try replica.run([.put("a", "1", .timeToLive(milliseconds: 1 << 30))])
    try replica.apply(.dropKeyspaceRecords(.default))
    #expect(try replica.rows().isEmpty && replica.nextDeadline == nil && replica.changes.isEmpty)
    #expect(try replica.run([.renewLease(lease)]) == .keyspaceDropped)
  }

  @Test func ticksEndWhenTheLastDeadlineIsRemoved() throws {
    try replica.run([.put("a", "1", .timeToLive(milliseconds: 1 << 30))])
    try replica.run([.setLifetime("a", .permanent)])
    #expect(replica.changes.isEmpty)
    try replica.apply(.expireDue)
    #expect(replica.nextDeadline == nil)
  }

  private func restore(_ rows: [BackupPage.Row], into target: TransactionReplica) throws
    -> CommandResult
  {
    var page = BackupPage()
    for row in rows { page.append(row) }
    try target.apply(.restore(RestoreEntry(Epoch(1), .lock)))
    return try target.apply(.restore(RestoreEntry(Epoch(1), .rows(page.encoded))))
  }

  @Test(arguments: [true, false]) func restoredRecordsAndLeasesExpire(hasIndex: Bool) throws {
    let longest = Bytes([UInt8](repeating: 7, count: Limits.keyBytes))
    _ = try replica.grant(20, member: "m")
    try replica.run([.put(longest, "1", .timeToLive(milliseconds: 10))])
    let target = try TransactionReplica()
    try target.installSnapshot(of: replica)
    let restored = try TransactionReplica()
    let rows = try target.rows().filter { hasIndex || $0.keyspace != .deadlines }
    #expect(rows.allSatisfy { $0.owner == .default })
    #expect(try restore(rows, into: restored) == .done)
    #expect(restored.changes.isEmpty && restored.nextDeadline == nil)
    #expect(try restored.apply(.expireDue, after: 99) == .restoreRefused(.inProgress))
    let activation = RestoreEntry.Activation(
      versionBase: 100, logTimeMilliseconds: 0, elapsedMilliseconds: 5, dropped: [])
    try restored.apply(.restore(RestoreEntry(Epoch(1), .activate(activation))))
    #expect(try restored.nextDeadline == 10 && restored.rows() == replica.rows())
    try restored.apply(.expireDue, after: 15)
    #expect(try restored.changes.count == 2 && restored.rows().isEmpty)
  }

  @Test func theExpiryEntryOfAReadStaysWithinTheCommandLimit() throws {
    let prefix = [UInt8](repeating: 7, count: Limits.keyBytes - 2)
    for high in UInt8(0)..<6 {
      let keys = (UInt8(0)..<100).map { Bytes(prefix + [high, $0]) }
      try replica.run(keys.map { .put($0, "1", .timeToLive(milliseconds: 10)) })
    }
    let read = ReadCommand.transaction(Transaction(then: [.all()]))
    for attempt in 0..<3 {
      let keys = try replica.read(read).overdueKeys(at: .elapsed(10))
      var writer = ByteWriter()
      Command(session: .none, body: .expire(.default, keys: keys)).encode(into: &writer)
      #expect(!keys.isEmpty && writer.take().count <= Limits.commandBytes)
      try replica.apply(.expire(.default, keys: keys), after: attempt == 0 ? 10 : 0)
    }
    #expect(try replica.rows().isEmpty)
  }

  @Test func aRestoreRefusesMalformedInternalRows() throws {
    _ = try replica.grant(20)
    for row in try replica.rows() {
      var shortKey = row
      var shortValue = row
      shortKey.key = row.key[0..<row.key.count - 1]
      shortValue.value = row.value[0..<row.value.count - 1]
      for bad in [shortKey, shortValue] {
        #expect(try restore([bad], into: TransactionReplica()) == .restoreRefused(.invalidRows))
      }
    }
  }
}
