import KVBase
import KVClientCore
import KVCommand
import KVWire
import Testing

/// The client's side of Sources/Storage/KVState/Cuts/README.md. Node 1 leads partition 0, and node
/// 2 partition 1. Each has two keys, whose value names the step that has read it.
@Suite final class CutTests {
  private let cluster = FakeCluster(partitions: 2)
  private var keys: [Bytes] = []
  /// Adjusts the response of a partition, which is at position 10 by default.
  private var respond: (CutRequest, _ partition: Int, NodeID, inout CutStatus) -> Void = {
    _, _, _, _ in
  }
  /// The step and the partition of each request.
  private var steps: [String] = []
  private var requests: [CutRequest] = []

  init() {
    cluster.view.leaders = cluster.leaders
    let all = (0..<20).map { Bytes("k\($0)") }
    keys = [1, 2].flatMap { group in
      all.filter { cluster.group(of: $0).rawValue == group }.prefix(2)
    }
    for key in keys { cluster.data[key] = Record(version: LogIndex(1), value: "plain") }
    cluster.script = { [unowned self] node, request in answer(node, request).map { .reply($0) } }
  }

  private func answer(_ node: NodeID, _ request: Request) -> Reply? {
    guard let cut = request.cut?.value,
      case .read(let result, let receipt) = cluster.answer(node, request)
    else { return nil }
    let partition = Int(receipt.group.rawValue) - 1
    steps.append("\(cut.step)\(partition)")
    requests.append(cut)
    var status = CutStatus(.served)
    status.state.position = LogIndex(10)
    respond(cut, partition, node, &status)
    guard status.kind != .uncut else { return nil }
    var page = GroupPage([], more: false, receipt, cut: status)
    guard cut.step.readsRecords, status.kind == .served else { return .pages([page]) }
    if case .records(let records) = result { page.records = records.map { .init(found: $0) } }
    if case .page(let records, let more) = result {
      page.records = records
      page.more = more
    }
    for at in page.records.indices { page.records[at].record.value = Bytes("\(cut.step)") }
    return .pages([page])
  }

  private static func need(_ partition: UInt16, _ position: UInt64) -> [PartitionMark] {
    [PartitionMark(PartitionID(partition), at: LogIndex(position))]
  }

  /// Returns the sorted values, or the reason of the failure.
  private func run(_ operation: ClientOperation, _ options: CallOptions = CallOptions()) -> String {
    let records: [Record?] =
      switch cluster.run(operation, options) {
      case .records(let records, _)?: records
      case .page(let page)?: page.records.map(\.record)
      case .rejected(let failure)?: [Record(version: .zero, value: Bytes("\(failure.reason)"))]
      default: []
      }
    return records.map { $0?.value.text ?? "absent" }.sorted().joined(separator: " ")
  }

  private func readAll(scans: Bool) -> String {
    run(scans ? .scan(ScanQuery()) : .multiGet(keys: keys))
  }

  private func firstPage() throws -> ScanPage<ScannedRecord> {
    cluster.pageLimit = 1
    guard case .page(let page)? = cluster.run(.scan(ScanQuery(limit: 1))) else {
      throw WireError.invalid("outcome")
    }
    steps = []
    return page
  }

  @Test(arguments: [false, true]) func validPositionsNeedOneRound(scans: Bool) {
    respond = { _, partition, _, status in status.state.needs = Self.need(1 - UInt16(partition), 10)
    }
    #expect(readAll(scans: scans) == "open open open open" && steps == ["open0", "open1"])
  }

  @Test func aMultiGetReportsAbsentKeys() {
    #expect(run(.multiGet(keys: ["none", keys[0]])) == "absent open")
  }

  @Test(arguments: [false, true]) func aLockedPageIsReadInTheCutWhichIsThenReleased(scans: Bool) {
    respond = { cut, partition, _, status in
      guard partition == 1 else { return }
      status.hasParts = true
      status.awaitsRelease = true
      if cut.step == .open { status.kind = .locked }
    }
    #expect(readAll(scans: scans) == "open open read read")
    #expect(steps == ["open0", "open1", "read1", "release1"])
    #expect(requests[2].positions == Self.need(0, 10) + Self.need(1, 10))
    #expect(cluster.core.callsInProgress == 0)
  }

  /// Partition 1 must advance to 12, and partition 0 then to 15.
  @Test(arguments: [false, true]) func invalidPositionsAreReplacedByTheEarliestValidOnes(
    scans: Bool
  ) {
    respond = { cut, partition, _, status in
      if partition == 0 { status.state.needs = Self.need(1, 11) }
      guard cut.step == .list else { return }
      status.hasParts = true
      status.later = [
        CutState(position: LogIndex(partition == 0 ? 15 : 12), needs: Self.need(0, 14)),
        CutState(position: LogIndex(20), needs: Self.need(1 - UInt16(partition), 99)),
      ]
    }
    #expect(readAll(scans: scans) == "read read read read")
    #expect(steps.joined() == "open0open1record0record1list0list1read0read1")
    #expect(requests.last?.positions == Self.need(0, 15) + Self.need(1, 12))
  }

  /// The first round either finds a lock, or positions that are not a cut.
  @Test(arguments: [false, true]) func keyCountsComeFromTheCut(isLocked: Bool) throws {
    respond = { cut, partition, _, status in
      status.keyCount = cut.step == .read ? 7 : 1
      guard cut.step == .open, partition == 1 else { return }
      if isLocked { status.kind = .locked } else { status.state.needs = Self.need(0, 11) }
    }
    var options = CallOptions()
    options.countsKeys = true
    guard case .page(let page)? = cluster.run(.scan(ScanQuery()), options) else {
      throw WireError.invalid("outcome")
    }
    #expect(page.keyCounts == [isLocked ? 1 : 7, 7] && requests.allSatisfy(\.countsKeys))
  }

  /// After a restore from disk copies, a partition can lack a vote that another one needs.
  @Test func aNeedThatNoStateCanMeetIsIgnored() {
    respond = { _, partition, _, status in
      if partition == 0 { status.state.needs = Self.need(1, 500) }
    }
    #expect(readAll(scans: true) == "read read read read")
  }

  @Test(arguments: [false, true]) func aSingleCallStartsOverIfItsCutIsLost(scans: Bool) {
    respond = { [unowned self] cut, partition, _, status in
      if partition == 1, steps.count <= 3 { status.kind = cut.step == .open ? .locked : .lost }
    }
    #expect(readAll(scans: scans) == "open open open open")
    #expect(steps.joined() == "open0open1read1open0open1")
  }

  @Test(arguments: [false, true]) func aNodeWithoutCutsMakesTheReadPlain(scans: Bool) {
    respond = { _, partition, _, status in status.kind = partition == 0 ? .locked : .uncut }
    #expect(readAll(scans: scans) == "plain plain plain plain")
  }

  @Test func weakerLevelsAndTheOptOutSendNoCut() {
    var plain = CallOptions()
    plain.usesCut = false
    for options in [plain, CallOptions(consistency: .stale)] {
      #expect(run(.scan(ScanQuery()), options) == "plain plain plain plain")
    }
  }

  @Test(arguments: [false, true]) func laterPagesNameTheCut(byToken: Bool) throws {
    respond = { _, _, _, status in status.awaitsRelease = true }
    var query = ScanQuery()
    query.advance(past: .page(try firstPage()))
    if byToken { query = ScanQuery(token: query.token) }
    #expect(run(.scan(query)).split(separator: " ").count == 3)
    let reads = requests.filter { $0.step == .read }
    #expect(!reads.isEmpty && reads.allSatisfy { $0.positions.map(\.position) == [LogIndex(10)] })
    #expect(Set(requests.map(\.reader)).count == 1)
    // The owner of a token may repeat the last page.
    #expect(steps.filter { $0.hasPrefix("release") }.count == (byToken ? 0 : 2))
  }

  @Test(arguments: ["read read read", "scanExpired", "down"])
  func aLaterPageFallsBackOnTheFormerLeader(expected: String) throws {
    let token = try #require(try firstPage().next)
    cluster.leaders[2] = NodeID(3)
    if expected == "down" { cluster.kill(NodeID(2)) }
    respond = { cut, partition, node, status in
      let isLost = partition == 1 && (node == NodeID(3) || expected == "scanExpired")
      if cut.step == .read, isLost { status.kind = .lost }
    }
    #expect(run(.scan(ScanQuery(token: token))) == (expected == "down" ? "scanExpired" : expected))
    cluster.pageLimit = 9
    #expect(run(.scan(ScanQuery(token: PageToken.withoutCut(token)))) == "open open open")
  }

  /// Each cut follows the reader and the flag, and has a correct checksum.
  @Test(
    arguments: [
      ([0, 0, 0, 2, 10, 1, 0, 2], "read read read"), ([0, 1, 0, 1, 10, 2], "scanExpired"),
      ([15, 255, 0, 2, 10, 1, 0, 2], "malformed"), ([0, 0, 0, 3, 10, 1, 0, 2], "malformed"),
      ([0, 0, 0, 1] + [UInt8](repeating: 255, count: 11), "malformed"),
    ] as [([UInt8], String)])
  func aTokensCutIsValidated(cut: [UInt8], expected: String) throws {
    let token = try #require(try firstPage().next)
    var writer = ByteWriter()
    writer.append(raw: token[0..<token.count - 16])
    writer.append(raw: Bytes(cut))
    writer.append(writer.checksum(from: 0))
    let rebuilt = writer.take()
    #expect(run(.scan(ScanQuery(token: rebuilt))) == expected)
    #expect((rebuilt == token) == (expected == "read read read"))
  }

  @Test func severalCallsShareACutOfTheirKeys() throws {
    respond = { _, _, _, status in status.awaitsRelease = true }
    guard case .page(let page)? = cluster.run(.openCut(keys: [keys[0]])), let cut = page.cut else {
      throw WireError.invalid("outcome")
    }
    var options = CallOptions()
    options.cut = cut
    #expect(run(.multiGet(keys: [keys[1]]), options) == "read")
    #expect(run(.multiGet(keys: keys), options) == "scanExpired")
    for operation in [ClientOperation.renewCut(cut), .releaseCut(cut)] {
      _ = cluster.run(operation)
    }
    #expect(steps == ["locate0", "read0", "renew0", "release0"])
  }
}
