import KVBase
import KVCommand
import KVNodeContract
import KVWire
import Testing

@testable import KVWatch

@Suite struct PollTests {
  @Test func theEndOfTheWaitReportsProgress() throws {
    var bench = WatchBench(partitions: 2)
    try bench.poll(KeyRange(key: "a"), after: [0, 7], deadline: .milliseconds(400))
    bench.turn()
    bench.put("ab")
    bench.put("a", keyspace: KeyspaceID(2))
    bench.put("a", in: 1)
    #expect(bench.turn(after: 299).isEmpty)
    let parts = bench.turn(after: 1).first?.parts
    #expect(parts?.map(\.through) == [LogIndex(2), LogIndex(7)])
    #expect(parts?.flatMap(\.changes) == [])
  }

  @Test func unrelatedChangesNeitherWakeNorOvertakeAParkedPoll() throws {
    var bench = WatchBench(partitions: 3, feedBytes: 1024)
    try bench.poll(KeyRange(prefix: "a/"), after: [0, 0, nil])
    bench.turn()
    for number in 0..<100 {
      bench.put("b/", in: number % 2, bytes: 100)
      bench.put("a/1", in: 2)
      #expect(!bench.watches.hasReadyPolls)
      bench.turn()
    }
    bench.put("a/1")
    let parts = bench.turn().first?.parts
    #expect(parts?.map(\.status) == [.ok, .ok] && parts?[0].changes.map(\.key) == ["a/1"])
  }

  @Test func rangesThatShareAnAnchorAreRemovedAndWokenSeparately() throws {
    var bench = WatchBench()
    let callers = try (10..<40).map { try bench.poll(KeyRange(from: Bytes("\($0)"), to: nil)) }
    bench.turn()
    var outputs = NodeOutputs()
    for at in [0, 29, 7, 8] { bench.watches.cancel(callers[at], &outputs) }
    for (key, woken): (Bytes, [Int]) in [("13", [1, 2, 3]), ("20", [4, 5, 6, 9, 10])] {
      bench.put(key)
      #expect(Set(bench.turn().map(\.caller)) == Set(woken.map { callers[$0] }))
    }
    bench.put("99")
    #expect(bench.turn().count == 18 && bench.watches.pollCount == 0)
  }

  @Test func anUnavailableReplicaEndsTheWait() throws {
    var bench = WatchBench(partitions: 2)
    try bench.poll(after: [0, 0])
    try bench.poll(after: [0])
    bench.turn()
    bench.report(1, isAvailable: false)
    #expect(bench.turn().map { $0.parts.map(\.status) } == [[.ok, .unavailable]])
  }

  @Test func partitionsShareAReply() throws {
    var bench = WatchBench(partitions: 2) { $0.reply.bytes = 1280 }
    for partition in 0..<2 { for _ in 0..<20 { bench.put("a", in: partition, bytes: 100) } }
    #expect(try bench.read(after: [0, 0]).map(\.changes.count) == [5, 5])
  }

  @Test func anEntryIsSentWholeUnlessItCannotFitInAFrame() throws {
    var bench = WatchBench {
      $0.reply.bytes = 100
      $0.entryBytes = 1000
    }
    bench.put("a", "b", bytes: 200)
    bench.put("a", "b", bytes: 500)
    let first = try bench.read()[0]
    #expect(first.changes.count == 2 && first.through == LogIndex(1) && first.status == .ok)
    #expect(try bench.read(after: [1])[0].status == .tooOld)
    #expect(try bench.read(KeyRange(key: "a"), after: [1])[0].changes.count == 1)
  }

  @Test func aDistantCursorAdvancesInSteps() throws {
    var bench = WatchBench { $0.reply.visits = 10 }
    for _ in 0..<25 { bench.put("a") }
    try bench.poll(KeyRange(key: "b"))
    #expect(bench.turn().first?.parts[0].through == LogIndex(10))
  }

  @Test func theRepliesToOneChangeAreSpreadOverIterations() throws {
    var bench = WatchBench()
    for _ in 0..<200 { try bench.poll(KeyRange(key: "a")) }
    bench.turn()
    bench.put("a", bytes: 256 << 10)
    #expect((0..<50).map { _ in bench.turn().count } == Array(repeating: 4, count: 50))
    #expect(bench.watches.pollCount == 0)
  }

  @Test func limitsApplyUntilPollsAreReleased() throws {
    var bench = WatchBench {
      $0.node.polls = 3
      $0.connection.polls = 2
    }
    let first = try bench.poll()
    try bench.poll()
    #expect(throws: Failure.self) { try bench.poll() }
    bench.turn()
    try bench.poll(connection: 2)
    #expect(throws: Failure.self) { try bench.poll(connection: 3) }
    var outputs = NodeOutputs()
    bench.watches.cancel(first, &outputs)
    bench.watches.clientDisconnected(ConnectionID(2))
    #expect(outputs.replies.map(\.caller) == [first] && bench.watches.pollCount == 1)
    try bench.poll()
    bench.put("a")
    #expect(bench.turn().count == 2 && bench.turn(after: 2000).isEmpty)
  }

  @Test func aCongestedConnectionHoldsOnlyCursors() throws {
    var bench = WatchBench(feedBytes: 1024)
    try bench.poll(connection: 1)
    let other = try bench.poll(connection: 2)
    bench.turn()
    bench.watches.setCongested(ConnectionID(1), true)
    bench.put("a", bytes: 2000)
    #expect(bench.turn().map(\.caller) == [other] && !bench.watches.hasReadyPolls)
    bench.watches.setCongested(ConnectionID(1), false)
    #expect(bench.turn().first?.parts[0].status == .tooOld)
  }

  /// Every watcher must receive exactly the matching changes, without the help of a time-out.
  @Test(arguments: 0..<20 as Range<UInt64>) func watchersAgreeWithTheLog(seed: UInt64) throws {
    var random = SeededRandom(seed: seed)
    func draw(_ count: Int) -> Int { Int(random.next() % UInt64(count)) }
    func key(atLeast count: Int) -> Bytes {
      Bytes((0..<count + draw(3)).map { _ in [0, 97, 255][draw(3)] })
    }
    var bench = WatchBench(partitions: 2, feedBytes: 64 << 10) {
      $0.reply = .init(bytes: 300, visits: 12)
      $0.iteration = .init(bytes: 600, visits: 400)
    }
    let ranges = (0..<12).map {
      switch $0 % 3 {
      case 0: KeyRange(key: key(atLeast: 1))
      case 1: KeyRange(prefix: key(atLeast: 0))
      default: KeyRange(from: key(atLeast: 0), to: draw(4) == 0 ? nil : key(atLeast: 1))
      }
    }
    var received = ranges.map { _ in [[Change]](repeating: [], count: 2) }
    var owners: [Caller: Int] = [:]
    for at in ranges.indices { owners[try bench.poll(ranges[at], after: [0, 0])] = at }
    var step = 0
    while step < 100 || bench.watches.hasReadyPolls {
      step += 1
      if step < 100 {
        bench.put(key(atLeast: 1), key(atLeast: 4), in: draw(2), bytes: draw(200))
        if draw(4) > 0 { continue }
      }
      for (caller, parts) in bench.turn(after: step < 80 ? UInt64(draw(400)) : 0) {
        let at = try #require(owners[caller])
        for partition in 0..<2 { received[at][partition] += parts[partition].changes }
        owners[try bench.poll(ranges[at], after: parts.map(\.through.rawValue))] = at
      }
    }
    for (range, changes) in zip(ranges, received) {
      #expect(changes == bench.logs.map { $0.filter { range.contains($0.key) } })
    }
  }
}
