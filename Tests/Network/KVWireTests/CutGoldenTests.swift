import GoldenBytes
import KVBase
import KVCommand
import KVWire
import Testing

/// The requests and replies of reads in a cut.
@Suite struct CutGoldenTests {
  private static func mark(_ partition: UInt16, _ position: UInt64) -> PartitionMark {
    PartitionMark(PartitionID(partition), at: LogIndex(position))
  }

  private static func encoded(_ command: ReadCommand, at positions: [PartitionMark] = []) -> Bytes {
    var cut = CutRequest(.read, hold: .scan, reader: 0xABCD)
    cut.includesLifetimes = true
    cut.partitions = 9
    cut.positions = positions
    var request = Request(.read(command))
    request.cut = CutRequest.Shared(cut)
    var writer = ByteWriter()
    request.encode(into: &writer)
    return writer.take()
  }

  private static let multiGet = ReadCommand.multiGet(keyspace: .default, keys: ["a"])

  static var reply: Bytes {
    let receipt = Receipt(
      served: .readIndex, node: NodeID(2), group: GroupID(5), term: Term(3), index: LogIndex(40),
      replicas: 2)
    var record = Record(version: LogIndex(31), value: "value")
    record.deadline = 70
    record.lease = 12
    var served = CutStatus(.served)
    served.state = CutState(position: LogIndex(40), needs: [mark(0, 7), mark(4, 31)])
    served.later = [CutState(position: LogIndex(44), needs: [mark(4, 42)])]
    served.elapsedMilliseconds = 50
    var locked = CutStatus(.locked)
    locked.state = CutState(position: LogIndex(20), needs: [mark(0, 9), mark(4, 30)])
    locked.hasParts = true
    locked.awaitsRelease = true
    var writer = ByteWriter()
    Reply.pages([
      GroupPage([record, nil].map(ScannedRecord.init(found:)), more: false, receipt, cut: served),
      GroupPage([], more: false, receipt, cut: locked),
    ]).encode(into: &writer)
    return writer.take()
  }

  @Test func theyHaveTheirGoldenBytes() throws {
    let request = Self.encoded(Self.multiGet, at: [Self.mark(0, 7), Self.mark(3, 9)])
    let samples = [("request", request.hexadecimal), ("reply", Self.reply.hexadecimal)]
    let problems = try GoldenBytes.problems("cuts", version: 12, samples)
    #expect(problems.isEmpty, "\(problems.joined(separator: "\n"))")
  }

  @Test func theFirstPageCarriesTheHighestNeedsOfAll() throws {
    guard case .pages(let pages) = try Reply(decoding: Self.reply) else {
      throw WireError.invalid("reply")
    }
    #expect(pages.map { $0.cut?.state.needs } == [[Self.mark(0, 9), Self.mark(4, 31)], []])
    #expect(pages[0].records.map(\.isBoundary) == [false, true])
    #expect(pages[0].records[0].record.deadline == 70 && pages[0].records[0].record.lease == 12)
  }

  @Test func twoListsOfNeedsAreMergedByTheirMaximum() {
    var needs = [Self.mark(1, 5), Self.mark(3, 5), Self.mark(4, 5)]
    needs.raise(to: [Self.mark(0, 1), Self.mark(1, 4), Self.mark(4, 6), Self.mark(7, 2)])
    let expected: [(UInt16, UInt64)] = [(0, 1), (1, 5), (3, 5), (4, 6), (7, 2)]
    #expect(needs == expected.map(Self.mark))
  }

  @Test func aRequestCanNameEveryPartition() throws {
    let all = (0..<Limits.partitions).map { Self.mark(UInt16($0), .max) }
    #expect(try Request(decoding: Self.encoded(Self.multiGet, at: all)).cut?.value.positions == all)
  }

  @Test func otherRequestsAndUnsortedPositionsAreRefused() {
    let refused = [
      Self.encoded(.get(keyspace: .default, key: "a")), Self.encoded(.pending(Self.multiGet)),
      Self.encoded(.multiGet(keyspace: .sagas, keys: ["a"])),
      Self.encoded(Self.multiGet, at: [Self.mark(3, 1), Self.mark(3, 2)]),
    ]
    for bytes in refused { #expect(throws: WireError.self) { try Request(decoding: bytes) } }
  }
}
