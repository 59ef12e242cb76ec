import KVBase
import KVCommand
import KVState
import Testing

/// The limits and the stored rows of history keyspaces. The simulator checks their semantics.
@Suite struct HistoryTests {
  private let replica: TransactionReplica
  private static let expiry = CommandBody.expireDueWithHistory(mebibytes: 32)
  private static let everything = KeyRange(from: "", to: nil)

  init() throws {
    replica = try TransactionReplica(version: .third)
    try replica.apply(.openHistory(.default, HistorySettings(retentionSeconds: 10)))
  }

  @discardableResult
  private func roundTrip(_ request: HistoryRequest, of other: TransactionReplica? = nil) throws
    -> HistoryReply
  {
    try (other ?? replica).history(request)
  }

  private func put(_ key: Bytes, _ value: Bytes = "v", lease: HistoryLeaseID = 0) throws {
    try roundTrip(.operation(.put(key: key, value: value, lease: lease, returnsPrevious: false)))
  }

  private func page(_ query: RangeQuery, of node: TransactionReplica? = nil) throws -> RangePage {
    guard case .result(.range(let page)) = try roundTrip(.operation(.range(query)), of: node).body
    else {
      throw WireError.invalid("page")
    }
    return page
  }

  private func events(from revision: Revision) throws -> [String] {
    let reply = try roundTrip(.changes(Self.everything, from: .init(revision), withPrevious: true))
    guard case .events(let events, _) = reply.body else { return ["\(reply.body) \(reply.floor)"] }
    return events.map { "\($0.revision) \($0.kind) \($0.previous?.value.text ?? "-")" }
  }

  @Test func theRowsHaveTheDocumentedBytes() throws {
    try roundTrip(.grant(HistoryLease(id: 7, seconds: 1)))
    try put("k", "a")
    try put("k", "b", lease: 7)
    func words(_ numbers: Int64...) -> String {
      var writer = ByteWriter()
      for number in numbers { writer.append(number) }
      return writer.take().hexadecimal
    }
    let plain = "01" + words(0, 0)
    let own = "00000001"
    let expected: [[String]] = [
      ["6b 03", words(5), "02", words(2, 3, 2, 7), "62"],
      [
        own, "00 ", plain, own, "0000000a", words(1, 3, 0, 0), "00000000",
        words(0, 11_000, 1_000_000), "00",
      ],
      [own, "01", words(7), " 02", words(0, 1000, 0, 1)],
      [own, "02", words(7), "6b ", plain],
      [own, "036b ", plain, words(2, 0)],
      [own, "0400016b", words(2), " 03", words(0), "02", words(2, 2, 1, 0, 3), "0161"],
      [own, "05", words(2), "00000000 ", plain, "01", words(0, 0), "00016b"],
      [own, "05", words(3), "00000000 ", plain, "01", words(0, 2), "00016b"],
      ["03", own, words(1000), own, "01", words(7), " ", plain],
    ]
    let rows = try replica.rows().map { "\($0.key.hexadecimal) \($0.value.hexadecimal)" }
    #expect(rows == expected.map { $0.joined() })
    try replica.apply(.dropKeyspaceRecords(.default))
    #expect(try replica.rows().isEmpty && replica.nextDeadline == nil)
  }

  @Test func aListOfAnOldRevisionIsCompleteAndRetentionRemovesItsRows() throws {
    let keys = (1000..<3500).map { Bytes("\($0)") }
    for key in keys { try put(key) }
    try roundTrip(.operation(.delete(.range(Self.everything), returnsPrevious: false)))
    try put("2000")
    var query = RangeQuery(.range(Self.everything), revision: 2501, limit: 1100)
    var listed = [Bytes]()
    for count: Int64 in [2500, 1400, 300] {
      let page = try page(query)
      #expect(page.count == count && page.more == (count > 300))
      listed += page.records.map(\.key)
      query.keys = .range(KeyRange(from: Bytes((listed.last?.array ?? []) + [0]), to: nil))
    }
    #expect(listed == keys)
    try replica.apply(.expireDue, after: 10_000)
    #expect(try roundTrip(.head).floor == 0)
    for _ in 0..<4 { try replica.apply(.expireDue, after: 1000) }
    // The record, the head, the span, and the change of the floor's revision remain.
    #expect(
      try roundTrip(.head).floor == 2503 && replica.rows().count == 4 && replica.nextDeadline == nil
    )
  }

  @Test func atVersion3ALargeDeleteIsRefusedAndALargeLeaseEndsInParts() throws {
    try roundTrip(.grant(HistoryLease(id: -1, seconds: 99)))
    let value = Bytes([UInt8](repeating: 1, count: HistoryLimits.valueBytes))
    for number in 0..<22 { try put(Bytes("a/\(number)"), value, lease: -1) }
    let delete = RevisionOperation.delete(.range(Self.everything), returnsPrevious: false)
    #expect(try roundTrip(.operation(delete)).body == .refused(.tooLarge))
    #expect(try roundTrip(.revoke(-1, prefixes: ["a/1"])).body == .refused(.outsidePrefixes))
    #expect(
      try roundTrip(.revoke(-1, prefixes: ["a/"])).revision == 24 && replica.changes.count == 21)
    let copy = try TransactionReplica(version: .third)
    try copy.installSnapshot(of: replica)
    copy.log = replica.log
    for node in [replica, copy] { try node.apply(Self.expiry, after: 1) }
    #expect(try copy.changes.count == 1 && copy.digest() == replica.digest())
    #expect(try roundTrip(.renew([-1])).body == .leases([]))
  }

  @Test func keyspacesThatOpenInAnyOrderKeepTheirOwnRevisions() throws {
    let keyspaces = [KeyspaceID(9), KeyspaceID(3), KeyspaceID(12), KeyspaceID(5)]
    for (position, keyspace) in keyspaces.enumerated() {
      try replica.apply(.openHistory(keyspace, HistorySettings(retentionSeconds: 0)))
      for earlier in keyspaces[...position] {
        try replica.apply(.mutate(keyspace: earlier, key: "k", .put(value: "v")))
      }
    }
    let revisions = try keyspaces.map { try replica.read(.history($0, .head)).result }.compactMap {
      if case .transaction(.history(let reply)) = $0 { reply.revision } else { nil }
    }
    #expect(revisions == [5, 4, 3, 2])
  }

  @Test func aReadWithoutAHeadRunsOnlyWithSettings() throws {
    let unopened = KeyspaceID(7)
    let refused = try replica.read(.history(unopened, .head))
    #expect(refused.lacksHead && refused.result == .transaction(.noSuchKeyspace))
    let settings = HistorySettings(retentionSeconds: 0, firstRevision: 40)
    let served = try replica.read(.history(unopened, .head, settings))
    let reply = HistoryReply(.done, keyspace: unopened, revision: 40, floor: 40)
    #expect(!served.lacksHead && served.result == .transaction(.history(reply)))
  }

  @Test func aReadInTheLogHasNoEffect() throws {
    for request in [HistoryRequest.size, .head, .leases(after: 0)] {
      #expect(try replica.apply(.history(.default, request)) == .done)
    }
  }

  @Test func nativeLeasesReplaceABoundedSize() throws {
    let value = Bytes([UInt8](repeating: 1, count: Limits.valueBytes))
    let leases = try [replica.grant(99), replica.grant(99)]
    for number in 0..<40 {
      try replica.run([.put(Bytes("\(number)"), value, .lease(leases[number % 2]))])
    }
    #expect(try replica.run([.put("k", "", .lease(leases[0]))]) == .transactionRefused(.leaseFull))
    #expect(try replica.run(leases.map { .revokeLease($0) }) == .transactionRefused(.tooLarge))
  }

  @Test func aLeaseThatFitsExpiresInOneRevision() throws {
    let value = Bytes([UInt8](repeating: 1, count: HistoryLimits.valueBytes))
    for id: HistoryLeaseID in [1, 2] {
      try roundTrip(.grant(HistoryLease(id: id, seconds: 1)))
      for number in 0..<11 { try put(Bytes("\(id)/\(number)"), value, lease: id) }
    }
    for _ in 0..<2 {
      try replica.apply(Self.expiry, after: 1000)
      #expect(replica.changes.count == 11)
    }
  }

  @Test func onlyAnEntryThatMayAddDataExpiresKeys() throws {
    try roundTrip(.grant(HistoryLease(id: 7, seconds: 1)))
    try put("a", lease: 7)
    let native = try replica.grant(500)
    try replica.run([.put("b", "", .lease(native)), .put("c", "", .timeToLive(milliseconds: 5))])
    try replica.apply(.expireDue, after: 1000)
    try replica.run([.renewLease(native), .get("c")])
    #expect(try roundTrip(.head).revision == 3)
    try replica.apply(Self.expiry)
    #expect(replica.changes.map(\.key).sorted() == ["a", "b", "c"])
  }

  @Test func anExpiryCopiesAboutTheSizeThatItsEntryAllows() throws {
    let value = Bytes([UInt8](repeating: 1, count: 1_000_000))
    try roundTrip(.grant(HistoryLease(id: 7, seconds: 1)))
    for number in 0..<6 {
      try put(Bytes("etcd/\(number)"), value, lease: 7)
      try replica.run([.put(Bytes("native/\(number)"), value, .timeToLive(milliseconds: 500))])
    }
    for expected in [5, 5, 2] {
      try replica.apply(.expireDueWithHistory(mebibytes: 2), after: 1000)
      #expect(replica.changes.count == expected)
    }
  }

  @Test func anExpiryPrecedesTheNativeWriteOfItsEntry() throws {
    try replica.run([.put("k", "a", .timeToLive(milliseconds: 5))])
    try replica.run([.put("k", "b", .timeToLive(milliseconds: 5))], after: 5)
    try replica.apply(.mutate(keyspace: .default, key: "k", .put(value: "c")), after: 5)
    #expect(try events(from: 3) == ["3 expire a", "4 put -", "5 expire b", "6 put -"])
  }

  @Test func nativeWritesKeepOrEndALeaseLikeTheirOwn() throws {
    try roundTrip(.grant(HistoryLease(id: 7, seconds: 1)))
    for key: Bytes in ["added", "kept", "persisted", "put"] { try put(key, "1", lease: 7) }
    try replica.run([
      .mutate("added", .add(delta: 1), .standard), .put("kept", "2", .keep), .put("put"),
      .setLifetime("persisted", .permanent),
    ])
    try replica.apply(Self.expiry, after: 1000)
    #expect(replica.changes.map(\.key) == ["added", "kept"])
  }

  @Test(arguments: [(ClusterVersion.fifth, Revision(9)), (.sixth, 500)])
  func anImportKeepsARaisedRevision(version: ClusterVersion, expected: Revision) throws {
    let replica = try TransactionReplica(version: version)
    try replica.apply(.openHistory(.default, .init(retentionSeconds: 0, firstRevision: 500)))
    let reply = try replica.history(.beginImport(revision: 9))
    #expect(reply.revision == expected && reply.floor == expected)
  }

  @Test func anImportHasNoChangesAndBlocksOtherRequests() throws {
    let record = RevisionedRecord(
      key: "k", value: "v", stamp: RevisionStamp(created: 5, modified: 9, writes: 2, lease: 7))
    try roundTrip(.beginImport(revision: 9))
    try roundTrip(.load([record], [HistoryLease(id: 7, seconds: 1)]))
    try replica.restart()
    let refusal = try roundTrip(.head)
    #expect(
      try refusal.body == .refused(.importing) && replica.run([.put("k")]) == .history(refusal))
    try roundTrip(.finishImport)
    #expect(try page(RangeQuery(.key("k"), revision: 9)).records == [record])
    #expect(try roundTrip(.beginImport(revision: 20)).body == .refused(.cannotImport))
    let early = try roundTrip(.changes(Self.everything, from: .init(9), withPrevious: false))
    #expect(early.body == .refused(.compacted) && early.floor == 10)
    try replica.apply(Self.expiry, after: 1000)
    #expect(try events(from: 10) == ["10 expire v"])
  }

  @Test func eachRestoreRaisesTheRevisionOnce() throws {
    let longest = Bytes([UInt8](repeating: 0, count: Limits.keyBytes))
    for _ in 0..<2 { try put(longest) }
    var rows = BackupPage()
    for row in try replica.rows() { rows.append(row) }
    let time: UInt64 = 1_800_000_000_000_000
    let restored = try TransactionReplica(version: .third)
    let activation = RestoreEntry.Activation(
      versionBase: time, logTimeMilliseconds: 0, elapsedMilliseconds: 0, dropped: [])
    for step in [RestoreEntry.Step.lock, .rows(rows.encoded), .activate(activation)] {
      try restored.apply(.restore(RestoreEntry(Epoch(1), step)))
    }
    for _ in 0..<2 { try replica.apply(.raiseRevisions(copiedAt: time)) }
    for node in [replica, restored] {
      let head = try roundTrip(.head, of: node)
      #expect(head.revision == 4_019_400_000_000 && head.floor == head.revision)
      #expect(try page(RangeQuery(.key(longest)), of: node).records.first?.stamp.modified == 3)
    }
  }
}
