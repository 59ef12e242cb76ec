import KVBase
import KVCommand
import KVNodeContract
import KVState
import KVWire
import TestSupport
import Testing

@testable import KVQuorumAndSagaTests

/// Redis calls on three replicas. The simulator covers their races with other writers.
@Suite struct RedisCallTests {
  private let cluster: TestCluster
  private let group = GroupID(1)
  private let large = String(repeating: "x", count: 600)

  init() throws {
    cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 2000)
  }

  private func call(_ lines: [String], _ kind: RedisCall.Kind = .pipeline) -> RedisCall {
    var call = RedisCall(kind, lines.map { $0.split(separator: " ").map { Bytes(String($0)) } })
    if case .mutate(let command, _) = cluster.mutation(.endSession).body {
      call.stamp = command.session
    }
    return call
  }

  private func send(_ call: RedisCall) throws -> RedisResult {
    let reply = try cluster.askLeader(Request(.redis(call), group: group))
    guard case .redis(let result)? = reply?.commandResult else {
      Issue.record("unexpected reply \(String(describing: reply))")
      return RedisResult(.refused)
    }
    return result
  }

  /// Returns the last line of each reply.
  @discardableResult private func run(_ lines: String...) throws -> [String] {
    try lastLines(send(call(lines)))
  }

  private func lastLines(_ result: RedisResult) -> [String] {
    result.replyList.map { String(($0.text ?? "").split(separator: "\r\n").last ?? "") }
  }

  /// The number of rows of a kind on each running replica, after pending expiries.
  private func rows(_ kind: RedisRow.Kind) throws -> Set<Int> {
    try cluster.run(milliseconds: 300)
    let scan = ScanCommand(
      keyspace: .redis, from: Bytes(), to: nil, descending: false, keysOnly: true, limit: 1024)
    var counts: Set<Int> = []
    for (node, isDown) in zip(cluster.nodes, cluster.isDown) where !isDown {
      guard case .page(let rows, _)? = try node.machines.read(group, .scan(scan), tier: .all) else {
        continue
      }
      counts.insert(rows.count { $0.key[4] == kind.rawValue })
    }
    return counts
  }

  private func watch(_ content: WatchRequest.Content, after: LogIndex) throws -> WatchProgress? {
    var poll = WatchRequest(
      keyspace: .default, range: KeyRange(prefix: "k"),
      cursors: [.init(PartitionID(0), after: after)],
      waitMilliseconds: 0)
    poll.hasMarks = true
    poll.content = content
    guard case .watch(let parts)? = try cluster.askLeader(Request(.watch(poll))) else { return nil }
    return parts.first
  }

  private func lastIndex() throws -> LogIndex {
    let leader = try #require(cluster.leader(of: group))
    return try #require(cluster.nodes[leader].report(group, cluster.now)).last
  }

  private func fill(keys count: Int) throws {
    for start in stride(from: 0, to: count, by: 4000) {
      let pairs = (start..<min(count, start + 4000)).map { "k\($0) 1" }
      #expect(try run("mset " + pairs.joined(separator: " ")) == ["+OK"])
    }
  }

  @Test(arguments: [1, 600, Limits.valueBytes])
  func aRetryUnderTheNextLeaderGetsTheSameElement(size: Int) throws {
    let element = String(repeating: "e", count: size)
    try run("rpush q \(element) second")
    let pop = call(["lpop q"])
    let first = try send(pop)
    try cluster.setDown(try #require(cluster.leader(of: group)))
    try cluster.run(milliseconds: 3000)
    #expect(try send(pop) == first && first.isRecorded)
    #expect(try run("llen q") == [":1"])
  }

  @Test func aCallDoesNotTakeTheMemoryOfItsOwnEntry() throws {
    let small = try TestCluster(partitions: 1) { $0.memory.uncommittedBytes = 500 }
    try small.run(milliseconds: 2000)
    var push = call(["rpush q \(large)"])
    if case .mutate(let command, _) = small.mutation(.endSession).body {
      push.stamp = command.session
    }
    let reply = try small.askLeader(Request(.redis(push), group: group))
    guard case .redis(let result)? = reply?.commandResult else {
      Issue.record("unexpected reply \(String(describing: reply))")
      return
    }
    #expect(lastLines(result) == [":1"])
  }

  @Test(.fullOnly) func aRetryWhoseLargeReplyHasExpiredDoesNotRunAgain() throws {
    try run("rpush q \(large) second")
    let pop = call(["lpop q"])
    _ = try send(pop)
    #expect(try rows(.reply) == [1])
    try cluster.run(milliseconds: RedisCallLimits.replyMilliseconds + 1000)
    #expect(try rows(.reply) == [0])
    #expect(try send(pop).status == .stored)
    #expect(try run("llen q") == [":1"])
  }

  @Test func aRetryWithoutAnEffectStopsADelayedFirstAttempt() throws {
    let first = call(["lpop q"])
    var retry = first
    retry.isRetry = true
    #expect(try lastLines(send(retry)) == ["$-1"])
    try run("rpush q job")
    #expect(try lastLines(send(first)) == ["$-1"])
  }

  @Test(
    .fullOnly,
    arguments: ["del k", "set k 1", "pexpire k 5", "rename other k", "native", "flushdb"])
  func thePagesOfALostCollectionAreReclaimed(command: String) throws {
    try run("rpush k \(large) \(large) \(large)", "set other 1")
    #expect(try rows(.page).allSatisfy { $0 > 0 })
    if command == "native" {
      _ = try cluster.askLeader(cluster.put("k", "1"))
    } else {
      try run(command)
    }
    #expect(try rows(.page) == [0] && rows(.orphan) == [0])
  }

  @Test func anExpiryThatReclaimsOneCollectionDoesNotForgetTheNext() throws {
    for key in 0..<4 { try run("rpush k\(key) \(large) \(large)") }
    _ = try send(call((0..<4).map { "pexpire k\($0) \(10 * ($0 + 1))" }))
    #expect(try rows(.page) == [0] && rows(.orphan) == [0])
  }

  @Test func pagesFollowTheirHeadWithinOneEntry() throws {
    try run("rpush sample \(large) \(large)")
    let ofOneList = try rows(.page)
    try #require(ofOneList.count == 1 && ofOneList != [0])
    try run("del sample")
    try run("rpush a \(large) \(large)", "rename a b", "rpush c \(large) \(large)", "del c")
    #expect(try rows(.page) == ofOneList)
    #expect(try run("rename b d", "lindex d 1") == ["+OK", large])
    #expect(try rows(.page) == ofOneList)
  }

  /// The summary makes a backup need cluster version 3, without which a head would be misread.
  /// A stored reply and its deadline would have the same effect.
  @Test func aBackupHasTheSummaryOnlyAfterACollection() throws {
    func summaries() throws -> Int? {
      let leader = try #require(cluster.leader(of: group))
      let view = try cluster.nodes[leader].machines.beginBackup(of: group)
      return try view?.page(from: nil).0.rows.count { $0.requiredVersion == .third }
    }
    _ = try send(call(["set k \(large)", "getset k 1"], .transaction))
    #expect(try rows(.summary) == [1] && rows(.reply) != [0])
    #expect(try summaries() == 0)
    try run("sadd small 1")
    #expect(try summaries() == 1)
  }

  @Test func nativeMutationsDoNotChangeAHead() throws {
    try run("hset k f v")
    for mutation in [KeyMutation.append(suffix: "x"), .add(delta: 1)] {
      let request = cluster.mutation(.mutate(keyspace: .default, key: "k", mutation))
      let result = try #require(try cluster.askLeader(request)?.commandResult)
      if case .effective = result.conclusion { Issue.record("\(mutation) took effect") }
    }
    #expect(try run("hget k f") == ["v"])
    guard case .read(.record(let head?), _)? = try cluster.askLeader(cluster.get("k")) else {
      throw WireError.invalid("no head")
    }
    // A copy of the head is a string, and gives no access to pages.
    _ = try cluster.askLeader(cluster.put("copy", head.value))
    #expect(try run("type copy") == ["+string"])
  }

  @Test func theCountIncludesEarlierAndNativeKeysAndSurvivesARestart() throws {
    for key in ["a", "b", "c"] as [Bytes] { _ = try cluster.askLeader(cluster.put(key, "1")) }
    #expect(try run("dbsize", "set d 1 px 50", "del a", "dbsize") == [":3", "+OK", ":1", ":3"])
    for key in ["b", "e"] as [Bytes] { _ = try cluster.askLeader(cluster.put(key, "2")) }
    try cluster.run(milliseconds: 300)
    for at in cluster.nodes.indices {
      try cluster.nodes[at].flushState(cluster.now)
      try cluster.restart(at)
    }
    try cluster.run(milliseconds: 3000)
    var reader = ByteReader(try #require(try send(call([], .summary)).replyList.first))
    let summary = try DatabaseSummary(from: &reader)
    #expect(summary.keys == 3 && summary.expiringKeys == 0 && summary.uncounted == nil)
  }

  @Test func aUnitThatDoesNotFitEndsItsCallOrFailsWithoutAnEffect() throws {
    let grow = (0..<4).map { "setrange k\($0) \(Limits.valueBytes - 1) x" }
    #expect(try send(call(grow, .transaction)).status == .tooLarge)
    #expect(try run("dbsize") == [":0"])
    #expect(try send(call(Array(grow.prefix(3)), .transaction)).status == .done)
    #expect(try run("set a 1", "get k0", "set b 1") == ["+OK"])
    #expect(try send(call(["mget k0 k1 k2 k0"])).status == .tooLarge)
    #expect(try run("exists a b") == [":1"])
  }

  /// A new leader has a recorded result in its rows, and must repeat a read.
  @Test(.fullOnly, arguments: [false, true], [false, true])
  func aLargeResultArrivesInParts(writes: Bool, losesLeader: Bool) throws {
    try run("setrange k \(Limits.valueBytes - 1) x")
    var large = call([writes ? "incr n" : "exists k", "mget k k k k"], .transaction)
    large.allowsLarge = true
    let first = try #require(ResultPart(try send(large)))
    try run("setrange k 0 y")
    if losesLeader {
      try cluster.setDown(try #require(cluster.leader(of: group)))
      try cluster.run(milliseconds: 3000)
    }
    large.nextPart = first.position.next
    let second = try #require(ResultPart(try send(large)))
    guard writes || !losesLeader else {
      #expect(second.position.number == 0 && second.position != first.position)
      return
    }
    #expect(second.position == large.nextPart && second.isLast && !first.isLast)
    var reader = ByteReader(Bytes(first.bytes.array + second.bytes.array))
    let replies = try RedisResult(from: &reader).replyList
    #expect(replies.map(\.count) == [4, 4 + 4 * (Limits.valueBytes + 12)])
    #expect(try run("get n") == [writes ? "1" : "$-1"])
  }

  @Test(.fullOnly, arguments: [false, true])
  func aLargeFlushIsARangeDeletionUnlessTheKeysAreWatched(isWatched: Bool) throws {
    try fill(keys: 8200)
    try run("rpush list \(large) \(large)", "expire k1 100")
    let before = try lastIndex()
    if isWatched { _ = try watch(.changes, after: before) }
    let result = try send(call(["flushdb", "set k1 new"]))
    #expect(result.status == (isWatched ? .tooLarge : .done) && result.replyList.count == 1)
    #expect(try run("dbsize", "exists k2") == (isWatched ? [":8201", ":1"] : [":0", ":0"]))
    guard !isWatched else { return }
    #expect(try rows(.page) == [0])
    #expect(try watch(.changes, after: before)?.status == .tooOld)
    #expect(try watch(.messages, after: before)?.status == .ok)
  }

  /// Reading the old records of so many keys would keep a replica from answering heartbeats.
  @Test(.fullOnly) func aLargeEntryReadsItsRecordsInTheBackground() throws {
    try run("set k 1")
    try cluster.run(milliseconds: 300)
    for keys in [2000, 4000] {
      let before = cluster.nodes[0].lookupCount
      try fill(keys: keys)
      try cluster.run(milliseconds: 300)
      #expect(cluster.nodes[0].lookupCount - before == (keys == 2000 ? 0 : 1))
    }
  }

  @Test(arguments: [false, true])
  func aCallThatOnlyReadsHasTheReceiptOfANativeRead(usesLease: Bool) throws {
    let cluster = try TestCluster(partitions: 1) {
      $0.linearizableReads = usesLease ? .lease : .readIndex
    }
    try cluster.run(milliseconds: 2000)
    // The lease of an idle group may have ended, and this read renews it.
    _ = try cluster.askLeader(cluster.get("k"))
    let call = Request(.redis(RedisCall(.pipeline, [["llen", "q"]])), group: group)
    guard case .applied(_, let receipt)? = try cluster.askLeader(call),
      case .read(_, let native)? = try cluster.askLeader(cluster.get("k"))
    else {
      Issue.record("a read has failed")
      return
    }
    #expect(native.served == (usesLease ? .lease : .readIndex))
    #expect(receipt.served == native.served)
    #expect(receipt.replicas == native.replicas)
  }

  @Test func onlySubscribersSeeMessages() throws {
    let before = try lastIndex()
    try run("publish k2 first", "set k 1", "publish k1 second", "publish other x")
    #expect(try watch(.messages, after: before)?.changes.map(\.value) == ["first", "second"])
    #expect(try watch(.changes, after: before)?.changes.map(\.key) == ["k"])
  }

  @Test func aFullDiskAdmitsOnlyCommandsThatRemoveData() throws {
    try run("rpush q a b", "set k 1")
    try cluster.fill([0, 1, 2], to: .full)
    let refused = try cluster.askLeader(Request(.redis(call(["rpush q c"])), group: group))
    #expect(refused?.refusal?.code == .resourceExhausted)
    #expect(try run("lpop q", "del k", "llen q", "set k 2") == ["a", ":1", ":1"])
  }

  @Test(.fullOnly, arguments: [false, true])
  func aHeldElementReturnsUnlessItIsConfirmed(isConfirmed: Bool) throws {
    try run("rpush q a b c")
    var number = ByteWriter()
    number.append(try send(call(["blpop q 0"], .trackedPop)).delivery)
    _ = try send(call(["blpop q 0"], .trackedPop))
    if isConfirmed {
      var confirmation = RedisCall(.confirmation, [[number.take()]])
      confirmation.stamp = call([]).stamp
      #expect(try send(confirmation).status == .done)
    }
    try cluster.run(milliseconds: 29_000)
    #expect(try run("lindex q 0") == ["c"])
    try cluster.run(milliseconds: 1100)
    #expect(try run("lindex q 0") == [isConfirmed ? "b" : "a"])
    #expect(try rows(.page) == [0])
  }
}
