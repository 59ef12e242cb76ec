import KVBase
import KVCommand
import KVState
import Testing

/// The marks, needs and saved views of Sources/Storage/KVState/Cuts/README.md, in partition 0.
@Suite struct CutTests {
  private let replica: TransactionReplica
  private let own = PartitionID(0)
  private let other = PartitionID(9)
  private let start = Instant(nanoseconds: 1_000_000_000)
  /// All entries have the log time 1000, so a mark has just ceased to count as contention.
  private var now: Now { Now(instant: start, wallMilliseconds: 6000) }
  private let all = ScanCommand(
    keyspace: .default, from: "", to: nil, descending: false, keysOnly: false, limit: 9)
  private var views: SavedViews { replica.machines.savedViews }

  init() throws {
    replica = try TransactionReplica(version: .sixth)
    for key: Bytes in ["a", "c"] { try replica.run([.put(key, "1")]) }
  }

  private func reader(
    _ step: CutRequest.Step, at position: LogIndex = .zero, other vote: UInt64 = 50,
    id: UInt64 = 1, user: UInt32 = 0, hold: CutRequest.Hold = .scan, wall: UInt64 = 6000
  ) -> CutReader {
    var request = CutRequest(step, hold: hold, reader: id)
    request.positions = [
      PartitionMark(own, at: position), PartitionMark(other, at: LogIndex(vote)),
    ]
    let now = Now(instant: start + .milliseconds(id - 1), wallMilliseconds: wall)
    return CutReader(request, user: user, now: now)
  }

  private func read(_ cut: CutReader, _ command: ReadCommand? = nil) throws -> AppliedRead {
    let group = TransactionReplica.group
    guard cut.request.step.readsRecords else {
      return try #require(try replica.machines.perform(cut, in: .default, of: [group])[0])
    }
    return try #require(try replica.machines.beginRead(group, command ?? .scan(all), in: cut))
      .finish()
  }

  private func status(_ cut: CutReader) throws -> CutStatus { try #require(read(cut).cut).value }

  /// Describes the result of each way to read the keys `a` to `c`, which must all agree.
  private func contents(_ cut: CutReader) throws -> String {
    let group = TransactionReplica.group
    if try replica.machines.blocker(of: .scan(all), in: group, cut) != nil { return "waiting" }
    var reversed = all
    reversed.descending = true
    let multiGet = ReadCommand.multiGet(keyspace: .default, keys: ["a", "b", "c"])
    var reads = [
      try read(cut), try read(cut, multiGet),
      try #require(
        try replica.machines.beginScans([(group, .scan(reversed))], in: cut).finish()[0]),
    ]
    if let found = try replica.machines.readInMemory(group, multiGet, in: cut) {
      reads.append(found)
    }
    let texts = reads.enumerated().map { at, read -> String in
      if let kind = read.cut?.value.kind, kind != .served { return "\(kind)" }
      if case .records(let records) = read.result {
        return records.compactMap { $0?.value.text }.joined()
      }
      guard case .page(let records, _) = read.result else { return "\(read.result)" }
      return (at == 0 ? records : records.reversed()).compactMap(\.record.value.text).joined()
    }
    #expect(texts.allSatisfy { $0 == texts[0] }, "\(texts)")
    return texts[0]
  }

  private func step(_ step: TwoPhaseMessage.Step) throws {
    let run = RunID(coordinator: other, number: LogIndex(1))
    try replica.apply(.twoPhase(TwoPhaseMessage(run, in: .default, step)))
  }

  /// Prepares a part that changes `a`, creates `b` and deletes `c`, and returns its commit.
  private func prepare(otherVote: UInt64 = 50) throws -> RunCommit {
    let part = Transaction(then: [.put("a", "2"), .put("b", "3"), .deleteRange(KeyRange(key: "c"))])
    try step(.prepare(part, isReadOnly: false))
    let votes = [
      PartitionMark(own, at: replica.version), PartitionMark(other, at: .init(otherVote)),
    ]
    return RunCommit(succeeded: true, writers: votes)
  }

  private func writeBoth(_ value: Bytes) throws {
    try replica.run([.put("a", value), .put("c", value)])
  }

  // MARK: Counts

  /// The part creates two keys and deletes one.
  @Test(arguments: [(50, 3), (49, 2)] as [(UInt64, UInt64)])
  func aCountIncludesThePartsWithinItsCut(vote: UInt64, expected: UInt64) throws {
    func count(_ cut: CutReader, from start: Bytes = "") throws -> CutStatus {
      var request: CutRequest = cut.request
      request.countsKeys = true
      var scan: ScanCommand = all
      scan.from = start
      return try #require(read(CutReader(request, user: 0, now: now), .scan(scan)).cut).value
    }
    #expect(try count(reader(.open)).keyCount == nil)
    try replica.apply(.redis(RedisEntry(keyspace: .default)))
    try replica.apply(.expireDue)
    #expect(try count(reader(.open)).keyCount == 2)
    #expect(try count(reader(.open), from: "b").keyCount == nil)
    let writes: [TransactionOperation] = [
      .put("a", "2"), .put("b", "3"), .deleteRange(KeyRange(key: "c")), .put("d", "4"),
    ]
    try step(.prepare(Transaction(then: writes), isReadOnly: false))
    let position: LogIndex = replica.version
    #expect(try count(reader(.open)).kind == .locked)
    let votes = [PartitionMark(own, at: position), PartitionMark(other, at: LogIndex(50))]
    try step(.finish(RunCommit(succeeded: true, writers: votes)))
    #expect(try count(reader(.read, at: position, other: vote)).keyCount == expected)
  }

  // MARK: Marks and needs

  @Test func singleKeyWritesAndExpiriesLeaveNoMarkAndNoView() throws {
    for key: Bytes in ["x", "y"] { try replica.run([.put(key, "", .timeToLive(milliseconds: 5))]) }
    let first = try status(reader(.open))
    try replica.apply(.expireDue, after: 10)
    try replica.run([.get("c"), .put("a", "2")])
    #expect(views.count == 0 && !first.awaitsRelease)
    try replica.restart()
    #expect(try contents(reader(.read, at: first.state.position)) == "21")
    #expect(try replica.rows().map(\.key) == ["a", "c"])
  }

  @Test func theNeedsSurviveRestartsAndSnapshotsButNotBackups() throws {
    try step(.finish(prepare(otherVote: 70)))
    try step(.finish(prepare(otherVote: 60)))
    let needs = [PartitionMark(own, at: replica.version), PartitionMark(other, at: LogIndex(70))]
    let rows = try replica.rows().filter { $0.keyspace == .transactions }
    #expect(rows.map(\.key.hexadecimal) == ["03000000010000", "03000000010009"])
    #expect(try rows.map { try RecordFormat.decode($0.value).version } == needs.map(\.position))
    try replica.restart()
    #expect(try status(reader(.open)).state.needs == needs)
    try replica.installSnapshot(of: replica)
    #expect(try status(reader(.open)).state.needs == needs)
    let backup = try #require(try replica.machines.beginBackup(of: TransactionReplica.group))
    #expect(try backup.page(from: nil).0.rows.map(\.key) == ["a", "b"])
    try replica.apply(.dropKeyspaceRecords(.default))
    #expect(try replica.rows().isEmpty && views.count == 0)
  }

  @Test func anEarlierVersionStoresNothingAndHasNoCuts() throws {
    let old = try TransactionReplica(version: .fifth)
    try old.run([.put("a"), .put("b")])
    let read = try old.machines.beginRead(TransactionReplica.group, .scan(all), in: reader(.open))
    #expect(try old.rows().count == 2 && read?.finish().cut?.value.kind == .uncut)
  }

  @Test(arguments: [
    CommandBody.raiseVersions(above: 1000), .restore(RestoreEntry(Epoch(3), .clear)),
    .transaction(Transaction(then: [.deleteRange(KeyRange(prefix: ""))])),
  ])
  func aRestoreOrAWriteOfSeveralKeysEndsAnUnclaimedCut(body: CommandBody) throws {
    let position = replica.version
    try replica.apply(body)
    try replica.restart()
    #expect(try contents(reader(.read, at: position)) == "lost")
  }

  @Test func aPositionThatIsNotReachedIsLost() throws {
    #expect(try contents(reader(.read, at: replica.version.next)) == "lost")
  }

  // MARK: Prepared parts

  @Test(arguments: [(50, "23"), (49, "11")] as [(UInt64, String)])
  func aPartIsShownOnlyIfAllVotesLieWithinTheCut(position: UInt64, expected: String) throws {
    let commit = try prepare()
    #expect(try contents(reader(.open)) == "locked")
    let cut = reader(.read, at: replica.version, other: position)
    #expect(try contents(cut) == "waiting" && read(cut).awaitsPart)
    try step(.finish(commit))
    try replica.run([.put("a", "9")])
    #expect(try contents(cut) == expected)
  }

  @Test func aLaterPartIsNeitherAwaitedNorShown() throws {
    let cut = reader(.read, at: try status(reader(.open)).state.position)
    let commit = try prepare()
    #expect(try contents(cut) == "11")
    try step(.finish(commit))
    #expect(try contents(cut) == "11")
  }

  /// A write of other keys makes the reader depend on the view that has the part.
  @Test(arguments: [false, true]) func anAbortedPartOrASecondCopyIsNotShown(isCopy: Bool) throws {
    let commit = try prepare()
    if isCopy {
      try step(.finish(commit))
      try writeBoth("1")
      try replica.run([.deleteRange(KeyRange(key: "b"))])
      _ = try prepare()
    }
    let cut = reader(.read, at: try status(reader(.open)).state.position)
    try replica.run([.put("x"), .put("y")])
    try step(.finish(isCopy ? commit : nil))
    #expect(try contents(cut) == "11")
  }

  @Test func aPartThatASnapshotHasReplacedIsLost() throws {
    _ = try prepare()
    let cut = reader(.read, at: try status(reader(.open)).state.position)
    try replica.run([.put("x"), .put("y")])
    try replica.installSnapshot(of: replica)
    #expect(try contents(cut) == "lost")
  }

  // MARK: Views

  @Test func oneViewServesAllClaimsUntilTheyEnd() throws {
    for id: UInt64 in 1...3 { _ = try read(reader(.open, id: id)) }
    let cut = reader(.read, at: replica.version)
    for value: Bytes in ["2", "3"] { try writeBoth(value) }
    views.expire(now: start + .seconds(59), freeBytes: 0)
    #expect(try views.count == 1 && contents(cut) == "11")
    views.expire(now: start + .seconds(61), freeBytes: 0)
    #expect(try views.count == 0 && contents(cut) == "lost")
  }

  @Test func onlyARecentMarkOrAPartAsksForARelease() throws {
    try writeBoth("2")
    #expect(try status(reader(.open, wall: 5999)).awaitsRelease)
    #expect(try !status(reader(.open)).awaitsRelease)
    _ = try prepare()
    #expect(try status(reader(.open)).awaitsRelease && views.count == 0)
  }

  @Test(arguments: [false, true]) func aReaderReleasesOnlyItsOwnClaim(isSaved: Bool) throws {
    try writeBoth("2")
    _ = try read(reader(.open, wall: 1000))
    if isSaved { try writeBoth("3") }
    _ = try read(reader(.release))
    try writeBoth("4")
    #expect(views.count == 0)
    _ = try read(reader(.open, wall: 1000))
    if isSaved { try writeBoth("5") }
    for stranger in [reader(.release, id: 2), reader(.release, user: 7)] { _ = try read(stranger) }
    try writeBoth("6")
    #expect(views.count == 1)
  }

  @Test func anotherUserNeedsTheTokenOfAView() throws {
    try writeBoth("2")
    let position = try status(reader(.open, wall: 1000)).state.position
    try writeBoth("3")
    #expect(try contents(reader(.read, at: position, id: 2, user: 7)) == "lost")
    #expect(try contents(reader(.read, at: position, user: 7)) == "22")
  }

  @Test func aMultiGetClaimsOnlyLockedKeys() throws {
    _ = try prepare()
    let counts = try ["x", "b"].map { (key: Bytes) in
      _ = try read(reader(.open, hold: .call), .multiGet(keyspace: .default, keys: [key]))
      try replica.run([.put("x"), .put("y")])
      return views.count
    }
    #expect(counts == [0, 1])
  }

  @Test func onlyASmallMultiGetOfTheCurrentStateIsServedFromMemory() throws {
    func inMemory(_ keys: [Bytes], _ cut: CutReader) throws -> AppliedRead? {
      let command = ReadCommand.multiGet(keyspace: .default, keys: keys)
      return try replica.machines.readInMemory(TransactionReplica.group, command, in: cut)
    }
    try replica.run([.put("large", Bytes([UInt8](repeating: 7, count: 40 << 10)))])
    let first = try #require(try inMemory(["a", "b", "large"], reader(.open)))
    #expect(first.cut?.value.state.position == replica.version)
    #expect(try inMemory(["large", "large"], reader(.open)) == nil)
    #expect(try inMemory(Array(repeating: "a", count: 33), reader(.open)) == nil)
    let cut = reader(.read, at: replica.version)
    #expect(try inMemory(["a"], cut) != nil)
    try writeBoth("2")
    #expect(try inMemory(["a"], cut) == nil)
  }

  @Test func aViewThatIsSavedAtOnceHidesSingleKeyWrites() throws {
    var request = reader(.open, at: replica.version).request
    request.savesView = true
    _ = try read(CutReader(request, user: 0, now: now))
    try replica.run([.put("a", "2")])
    request.step = .read
    #expect(try contents(CutReader(request, user: 0, now: now)) == "11")
  }

  @Test func aSavedViewOmitsOnlyTheRecordsThatWereOverdue() throws {
    try replica.run([.put("a", "1", .timeToLive(milliseconds: 5))])
    try replica.run([.put("c", "7", .timeToLive(milliseconds: 50))])
    try replica.run([.put("b", "2")], after: 10)
    let cut = reader(.read, at: try status(reader(.open)).state.position)
    try replica.run([.put("b"), .put("c")], after: 100)
    #expect(try contents(cut) == "27" && read(cut).deadlines.isEmpty)
  }

  @Test func aSearchListsEachStateSinceItsRecordingBegan() throws {
    try writeBoth("2")
    _ = try read(reader(.open, id: 2))
    try writeBoth("3")
    _ = try read(reader(.record))
    let first = replica.version
    try writeBoth("4")
    try step(.finish(prepare()))
    let listed = try status(reader(.list))
    #expect(([listed.state] + listed.later).map { $0.position - first } == [0, 2, 3])
    #expect(listed.later.map(\.needs.count) == [1, 2])
    try writeBoth("5")
    #expect(try contents(reader(.read, at: first)) == "33" && views.count == 2)
  }

  /// Each state raises the needs of 442 partitions and takes 4,432 bytes, so 236 fit into a page.
  @Test func aSearchWhoseListExceedsAPageIsLostAndReleasesItsViews() throws {
    let part = Transaction(then: [.put("a", "2")])
    for state: UInt64 in 1...237 {
      if state <= 2 { _ = try read(reader(.record, id: state)) }
      var batch: [LogEntry] = []
      for first in stride(from: 1, through: 441, by: 63) {
        let run = RunID(coordinator: other, number: LogIndex(state * 1000 + UInt64(first)))
        func append(_ step: TwoPhaseMessage.Step) -> LogIndex {
          let message = TwoPhaseMessage(run, in: .default, step)
          batch.append(replica.log.append(.twoPhase(message), .none))
          return batch[batch.count - 1].index
        }
        let vote = PartitionMark(own, at: append(.prepare(part, isReadOnly: false)))
        let others: [PartitionMark] = (first..<first + 63).map {
          PartitionMark(PartitionID(UInt16($0)), at: LogIndex(state))
        }
        _ = append(.finish(RunCommit(succeeded: true, writers: [vote] + others)))
      }
      _ = try replica.apply(batch)
    }
    let fitting: CutStatus = try status(reader(.list, id: 2))
    #expect(fitting.kind == .served && fitting.later.count == 236)
    _ = try read(reader(.release, id: 2))
    #expect(try status(reader(.list, id: 1)) == CutStatus(.lost))
    #expect(views.count == 0)
  }

  @Test func oneUsersSearchesDoNotStopAnothers() throws {
    _ = try read(reader(.record, user: 7))
    for id: UInt64 in 1...65 { _ = try read(reader(.record, id: id)) }
    try writeBoth("2")
    let searches = [reader(.list, user: 7), reader(.list), reader(.list, id: 2)]
    #expect(try searches.map { try status($0).later.count } == [1, 0, 1])
  }

  /// Starts a scan whose view holds the value `id`, and returns the request for its further pages.
  private func saveView(_ id: UInt64, user: UInt32 = 0, isUsed: Bool = false) throws -> CutReader {
    try writeBoth(Bytes("\(id)"))
    let cut = reader(.read, at: replica.version, id: id, user: user)
    _ = try read(isUsed ? cut : reader(.open, id: id, user: user))
    try writeBoth("")
    #expect(views.count <= views.limit)
    return cut
  }

  /// The other user has more claims, but fewer views.
  @Test func oneUsersAbandonedScansEvictOnlyItsUnusedViews() throws {
    views.limit = 8
    try writeBoth("1")
    let shared = reader(.read, at: replica.version, user: 7)
    for id: UInt64 in 1...20 { _ = try read(reader(.open, id: id, user: 7, wall: 1000)) }
    let cuts = try (2...40).map { try saveView($0, isUsed: $0 == 2) }
    #expect(
      try [shared, cuts[0], cuts[1], cuts[38]].map(contents) == ["11", "22", "lost", "4040"])
  }

  @Test func theTokensOfFinishedScansDoNotEvictAFirstPage() throws {
    views.limit = 8
    let cuts = try (1...40).map { try saveView($0, isUsed: $0 != 35) }
    #expect(try [cuts[0], cuts[34], cuts[39]].map(contents) == ["lost", "3535", "4040"])
  }

  @Test func aViewsPreparedPartsCountTowardsTheLimit() throws {
    let value = Bytes([UInt8](repeating: 1, count: 200 << 10))
    try step(.prepare(Transaction(then: [.put("b", value)]), isReadOnly: false))
    _ = try read(reader(.open))
    try writeBoth("2")
    #expect(views.count == 4)
  }

  @Test func aViewEndsOnceATenthOfTheFreeSpaceIsGone() throws {
    _ = try read(reader(.open))
    try writeBoth("2")
    let counts = [(1, 1000), (2, 900), (3, 899)].map { (seconds: UInt64, free: UInt64) in
      views.expire(now: start + .seconds(seconds), freeBytes: free)
      return views.count
    }
    #expect(counts == [1, 1, 0])
  }
}
