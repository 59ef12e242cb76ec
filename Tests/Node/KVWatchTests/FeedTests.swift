import KVBase
import KVCommand
import KVWire
import Testing

@testable import KVWatch

@Suite struct FeedTests {
  private let owner = SavedFeed.Owner(cluster: 1, directory: 2)

  @Test func evictionKeepsTheBudgetAndWholeEntries() throws {
    var bench = WatchBench(partitions: 2, feedBytes: 16 << 10)
    for _ in 0..<200 {
      bench.put("a", "b", "c", bytes: 100)
      bench.turn()
      #expect(bench.watches.feedBytes <= 16 << 10)
    }
    #expect(bench.watches.feedBytes > 14 << 10)
    let replies = try (0...200).map { try bench.read(after: [$0, 0]) }
    let horizon = try #require(replies.firstIndex { $0[0].status == .ok })
    #expect((150..<180).contains(horizon))
    #expect(replies[horizon][0].changes == Array(bench.logs[0][(horizon * 3)...]))
    #expect(replies[horizon - 1][0].through == LogIndex(UInt64(horizon - 1)))
    #expect(replies[0][1].status == .ok)
  }

  @Test func aParkedPollGetsAnEntryThatExceedsTheBudget() throws {
    var bench = WatchBench(feedBytes: 0)
    try bench.poll()
    bench.turn()
    bench.put("a")
    #expect(bench.turn().first?.parts[0].changes == bench.logs[0])
    #expect(bench.watches.feedBytes == 0)
  }

  @Test(arguments: [false, true]) func aSnapshotRaisesTheHorizon(isFollowedByEntry: Bool) throws {
    var bench = WatchBench()
    bench.put("a")
    try bench.poll(KeyRange(key: "z"), after: [0])
    bench.turn()
    bench.skip(0, entries: 4)
    if isFollowedByEntry { bench.put("b") } else { bench.report(0) }
    let part = bench.turn().first?.parts[0]
    #expect(part?.status == .tooOld && part?.through == LogIndex(1))
    #expect(try bench.read(after: [4])[0].status == .tooOld)
    #expect(try bench.read(after: [5])[0].changes.map(\.key) == (isFollowedByEntry ? ["b"] : []))
  }

  @Test func theMessagesOfANewKeyspaceNeedNoCursor() throws {
    var bench = WatchBench(feedBytes: 16 << 10)
    func evictAll() {
      for _ in 0..<200 {
        bench.put("key", bytes: 300)
        bench.turn()
      }
    }
    evictAll()
    bench.put("channel", kind: .message)
    bench.content = .messages
    #expect(try bench.read()[0].changes.map(\.key) == ["channel"])
    evictAll()
    #expect(try bench.read()[0].status == .tooOld)
  }

  @Test func entriesThatANewReplicaAppliesAgainAreIgnored() throws {
    var bench = WatchBench()
    let first = bench.put("a")
    bench.put("b")
    bench.watches.applied(first)
    #expect(try bench.read()[0].changes == bench.logs[0])
  }

  /// Returns a saved feed, and a restarted node that has not loaded it.
  private func restart(_ states: [(applied: UInt64, term: UInt64)]) -> ([UInt8], WatchBench) {
    var bench = WatchBench(partitions: states.count)
    for partition in states.indices {
      bench.put("a", "b", in: partition)
      bench.put("c", in: partition, bytes: 70_000)
      bench.put("d", in: partition)
      bench.put(in: partition)
    }
    let file = bench.watches.saved(by: owner).encoded()
    bench.watches = Watches(feedBytes: 1 << 20, limits: WatchLimits())
    for (at, state) in states.enumerated() {
      bench.watches.start(
        PartitionID(UInt16(at)), at: LogIndex(state.applied), term: Term(state.term))
      bench.report(at)
    }
    return (file, bench)
  }

  @Test func aSavedFeedIsLoadedForThePartitionsThatMatch() throws {
    var (file, bench) = restart([(4, 1), (5, 1), (4, 2)])
    try bench.watches.load(Bytes(file), of: owner)
    bench.put("e")
    let parts = try bench.read(after: [0, 0, 0])
    #expect(parts.map(\.status) == [.ok, .tooOld, .tooOld])
    #expect(parts[0].changes == bench.logs[0])
    bench.content = .events
    let statuses = try [3, 4].map { try bench.read(KeyRange(key: "x"), after: [$0])[0].status }
    #expect(statuses == [.tooOld, .ok])
  }

  @Test func aParkedPollReportsTheRevisionBeforeAGapInItsKeyspace() throws {
    var bench = WatchBench()
    bench.content = .events
    try bench.poll(KeyRange(key: "a"))
    bench.turn()
    bench.put("b", gaps: [KeyspaceID(77)])
    #expect(bench.turn().isEmpty)
    bench.put("b", gaps: [.default])
    let part = bench.turn().first?.parts[0]
    #expect(part?.status == .tooOld && part?.revision == 11)
    bench.put("a")
    bench.put("b")
    let later = try bench.read(KeyRange(key: "a"), after: [2])[0]
    #expect(later.events.map(\.revision) + [later.revision] == [13, 14])
  }

  @Test func anOversizedEntryReportsTheRevisionBeforeIt() throws {
    var bench = WatchBench { $0.entryBytes = 100 }
    bench.content = .events
    bench.put("a", bytes: 100)
    let part = try bench.read()[0]
    #expect(part.status == .tooOld && part.revision == 10)
  }

  @Test func aFeedWithMarksHasFormat2() {
    var feed = ChangeFeed(budget: 1024)
    feed.include(0)
    feed.restart(0, at: LogIndex(4), term: Term(5), lineage: 0xBEEF)
    let expected = """
      00000002 0000000000000001 0000000000000002
      00000001 0000000000000004 0000000000000004 0000000000000005
      00000000
      00000001 0000000000000004 0000beef
      """
    let body = SavedFeed(feed: feed, owner: owner).encoded().dropLast(8)
    #expect(Bytes(Array(body)).hexadecimal == expected.filter(\.isHexDigit))
  }

  @Test func aDamagedOrForeignFileChangesNothing() throws {
    var (file, bench) = restart([(4, 1)])
    var flipped = file
    flipped[100] ^= 1
    let attempts: [([UInt8], SavedFeed.Owner)] = [
      (flipped, owner), (Array(file.dropLast()), owner), ([], owner),
      (file, .init(cluster: 9, directory: 2)), (file, .init(cluster: 1, directory: 9)),
    ]
    for (bytes, owner) in attempts {
      #expect(throws: WireError.self) { try bench.watches.load(Bytes(bytes), of: owner) }
    }
    #expect(try bench.read()[0].status == .tooOld)
  }
}
