import KVBase
import KVCommand
import KVState
import Testing

/// The key "dated" ends at the wall time 5,000, and "timed" after 100 ms of elapsed time.
@Suite struct AbsoluteDeadlineTests {
  private let replica: TransactionReplica
  private let keys: [Bytes] = ["dated", "timed"]
  private let get = ReadCommand.get(keyspace: .default, key: "dated")

  init() throws {
    replica = try TransactionReplica(version: .sixth)
    try replica.run([
      .put("dated", "1", .until(wallMilliseconds: 5000)),
      .put("timed", "1", .timeToLive(milliseconds: 100)),
    ])
  }

  private func stored() throws -> [Bytes] {
    try replica.rows().filter { $0.keyspace == .default }.map(\.key)
  }

  private func backedUp() throws -> [BackupPage.Row] {
    try replica.rows().filter { !$0.isOmittedFromBackups }
  }

  /// Returns the keys that a scan finds, and checks that all other kinds of read agree.
  private func visible(at wall: UInt64, isLinearizable: Bool = false) throws -> [Bytes] {
    let clock = ReadClock(wallMilliseconds: wall, isLinearizable: isLinearizable)
    let scan: ReadCommand = .scan(
      ScanCommand(
        keyspace: .default, from: "", to: nil, descending: false, keysOnly: false, limit: 9))
    let page = try replica.read(scan, by: clock).result
    guard case .page(let found, _) = page else { throw WireError.invalid("page") }
    let shared = try replica.machines.beginScans([(TransactionReplica.group, scan)], by: clock)
    #expect(try shared.finish().map { $0?.result } == [page])
    var count = ScanCommand(
      keyspace: .default, from: "", to: nil, descending: false, keysOnly: true, limit: 9)
    count.isCounted = true
    guard case .page(let runs, _) = try replica.read(.scan(count), by: clock).result else {
      throw WireError.invalid("count")
    }
    #expect(runs.reduce(0) { $0 + $1.countedKeys } == found.count)
    let records = keys.map { key in found.first { $0.key == key }?.record }
    #expect(try replica.read(get, by: clock).result == .record(records[0]))
    #expect(
      try replica.read(.multiGet(keyspace: .default, keys: keys), by: clock).result
        == .records(records))
    let read = try replica.read(
      .transaction(Transaction(then: [.all(), .get("dated")])), by: clock)
    guard case .transaction(.transaction(let result)) = read.result else {
      throw WireError.invalid("transaction")
    }
    #expect(result.results == [.page(found, more: false), .record(records[0])])
    return found.map(\.key)
  }

  @Test func aStaleReadFollowsTheClockOfItsNode() throws {
    #expect(try visible(at: 4999) == keys)
    #expect(try visible(at: 5000) == ["timed"])
    #expect(try stored() == keys)
  }

  @Test func aLinearizableReadOmitsTheRecordOnlyAfterALaterEntry() throws {
    #expect(try visible(at: 5000, isLinearizable: true) == keys)
    let read = try replica.read(get, by: ReadClock(wallMilliseconds: 5000, isLinearizable: true))
    #expect(read.overdueKeys(at: GroupTime(elapsed: 0, wall: 4999)) == [])
    #expect(read.overdueKeys(at: GroupTime(elapsed: 0, wall: 5000)) == ["dated"])
    replica.log.time = 5000
    try replica.run([.get("other")])
    // The next leader's clock may be slightly behind.
    #expect(try visible(at: 4500, isLinearizable: true) == ["timed"])
  }

  @Test func aWriteFindsNoRecordAfterTheDeadline() throws {
    let put = CommandBody.mutate(
      keyspace: .default, key: "dated", .put(value: "2", condition: .ifPresent))
    replica.log.time = 4999
    #expect(try replica.results([.get("dated")]) != [.record(nil)])
    replica.log.time = 5000
    #expect(try replica.apply(put).conclusion != .effective(version: replica.version))
    #expect(replica.changes.map(\.kind) == [.expire])
  }

  @Test func eachKindOfDeadlineIgnoresTheOtherClock() throws {
    try replica.apply(.sweep(records: 4), after: 1_000_000)
    #expect(try stored() == ["dated"])
    try replica.run([.put("timed", "1", .timeToLive(milliseconds: 100))])
    try replica.restart()
    replica.log.time = 1_000_000_000
    try replica.apply(.sweep(records: 4))
    #expect(try stored() == ["timed"])
    #expect(try backedUp().count == 2)
  }

  @Test func aFastClockHasNoEffectAfterItsLeader() throws {
    replica.log.time = 1_000_000
    var entry = replica.log.append(.sweep(records: 4))
    entry.logTimeLead = 1_000_000 - 2000
    _ = try replica.apply([entry])
    #expect(try visible(at: 2000, isLinearizable: true) == keys)
  }

  @Test func aReadOfAHistoryReportsTheDeadline() throws {
    let replica = try TransactionReplica(version: .sixth)
    try replica.apply(.openHistory(.default, .init(retentionSeconds: 0)))
    try replica.run([.put("dated", "1", .until(wallMilliseconds: 5000))])
    for keys in [KeySelector.key("dated"), .range(KeyRange(prefix: "d"))] {
      let read = try replica.read(.history(.default, .operation(.range(RangeQuery(keys)))))
      #expect(read.overdueKeys(at: GroupTime(elapsed: 0, wall: 5000)) == ["dated"])
    }
  }

  /// A renewal makes the bound of the lease's queue loose, and a restart makes it tight again.
  @Test(arguments: [false, true]) func anExpiryDoesNotDependOnARestart(restarts: Bool) throws {
    let replica = try TransactionReplica(version: .sixth)
    try replica.apply(.openHistory(.default, .init(retentionSeconds: 0)))
    _ = try replica.history(.grant(HistoryLease(id: 7, seconds: 60)))
    try replica.run([.put("dated", "1", .until(wallMilliseconds: 5000))], after: 10)
    _ = try replica.history(.renew([7]))
    if restarts { try replica.restart() }
    replica.log.time = 5000
    try replica.apply(.expireDueWithHistory(mebibytes: 32))
    #expect(replica.changes.map(\.kind) == [.expire])
  }

  @Test func theRowsOfABackupNeedVersionSix() throws {
    #expect(try backedUp().map(\.requiredVersion) == [.sixth, .second, .second, .sixth])
  }

  @Test(arguments: [ClusterVersion.fifth, .sixth])
  func orderingTextAsANumberIsRefusedFromVersionSix(version: ClusterVersion) throws {
    let replica = try TransactionReplica(version: version)
    try replica.run([.put("k", "9\n")])
    let guarded = Transaction(
      comparisons: [Comparison("k", .less, .number(60))], then: [], otherwise: [.put("paid")])
    let result = try replica.apply(.transaction(guarded))
    #expect((result == .transactionRefused(.notANumber)) == (version == .sixth))
    #expect(try (replica.get("paid") == nil) == (version == .sixth))
  }
}
