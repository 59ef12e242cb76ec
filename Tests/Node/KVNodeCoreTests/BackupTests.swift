import KVBase
import KVCommand
import KVLeaderless
import KVNodeContract
import KVNodeCore
import KVState
import KVWire
import Testing

@testable import KVQuorumAndSagaTests

/// The holds and views of backups, on whole nodes with one partition.
@Suite struct BackupTests {
  private let group = GroupID(1)
  private let cluster: TestCluster
  private let leader: Int

  init() throws {
    cluster = try TestCluster(partitions: 1)
    try cluster.run(milliseconds: 3000)
    leader = try #require(cluster.leader(of: group))
    _ = try cluster.roundTrip(leader, cluster.put("before", "v"), timeout: 500)
  }

  private func roundTrip(_ action: BackupRequest.Action, at node: Int? = nil, attempt: UInt64 = 1)
    throws
    -> Reply?
  {
    let request = Request(.backup(BackupRequest(attempt: attempt, action)))
    return try cluster.roundTrip(node ?? leader, request, timeout: 200)
  }

  @discardableResult
  private func commit(_ action: BackupRequest.Action, attempt: UInt64 = 1) throws -> LogIndex {
    try #require(index(of: try roundTrip(action, attempt: attempt)))
  }

  private func index(of reply: Reply?) -> LogIndex? {
    if case .applied(_, let receipt)? = reply { receipt.index } else { nil }
  }

  /// Sends a put that must wait, and returns a function that looks for its reply.
  private func waitingPut() throws -> () -> Reply? {
    let stream = cluster.nextStream
    #expect(try cluster.roundTrip(leader, cluster.put("during", "v"), timeout: 100) == nil)
    return { cluster.nodes[leader].replies.first { $0.stream == stream }?.reply }
  }

  /// Returns the keys in a view, or `nil` if the node has none.
  private func keys(_ plane: Plane = .cp, at node: Int? = nil, attempt: UInt64 = 1) throws
    -> [Bytes]?
  {
    var keys: [Bytes] = []
    var start: KeyName?
    repeat {
      let reply = try roundTrip(.read(group, plane, from: start), at: node, attempt: attempt)
      guard case .admin(.backup(.page(_, let rows, let next)))? = reply else { return nil }
      keys += try BackupPage(decoding: rows).rows.map(\.key)
      start = next
    } while start != nil
    return keys
  }

  @Test func writesWaitForTheReleaseAndAreInNoView() throws {
    let hold = try commit(.hold(group))
    let put = try waitingPut()
    guard case .read? = try cluster.roundTrip(leader, cluster.get("before"), timeout: 100) else {
      throw TestFailure()
    }
    #expect(try commit(.release(group)) == hold.next)
    try cluster.run(milliseconds: 200)
    #expect(index(of: put()) == hold.next.next)
    for node in 0..<3 { #expect(try keys(at: node) == ["before"]) }
  }

  @Test func internalEntriesWaitForTheRelease() throws {
    let hold = try commit(.hold(group))
    _ = try cluster.roundTrip(leader, Request(.verify, group: group))
    try cluster.run(milliseconds: 500)
    #expect(try commit(.release(group)) == hold.next)
    _ = try cluster.roundTrip(leader, Request(.verify, group: group))
    try cluster.run(milliseconds: 500)
    #expect(try cluster.nodes[leader].commands(of: group).last?.body == .digestState)
  }

  @Test func aHoldTimesOutEvenIfItIsRepeated() throws {
    try commit(.hold(group))
    let put = try waitingPut()
    try cluster.run(milliseconds: 500)
    let hold = try commit(.hold(group), attempt: 2)
    try cluster.run(milliseconds: 500)
    #expect(index(of: put()) == hold.next)
    #expect(try commit(.release(group), attempt: 2) > hold.next)
  }

  /// Returns the client of a hold that has this timeout.
  private func hold(seconds: UInt64) throws -> TestConnection {
    var request = Request(.backup(BackupRequest(attempt: 1, .hold(group))))
    request.deadline = .seconds(seconds)
    let client = try TestConnection(cluster, at: leader)
    try #require(index(of: try client.roundTrip(request)) != nil)
    return client
  }

  @Test(arguments: [(2, 2), (3600, 30)] as [(UInt64, UInt64)])
  func aHoldLastsForItsTimeoutUpToALimit(timeout: UInt64, expected: UInt64) throws {
    _ = try hold(seconds: timeout)
    let put = try waitingPut()
    try cluster.run(milliseconds: expected * 1000 - 300)
    #expect(put() == nil)
    try cluster.run(milliseconds: 400)
    #expect(index(of: put()) != nil)
  }

  @Test func aHoldEndsWhenItsClientDisconnects() throws {
    let client: TestConnection = try hold(seconds: 10)
    let put = try waitingPut()
    try cluster.nodes[leader].feed(.closed(client.id, isRefused: false), cluster.now)
    try cluster.run(milliseconds: 50)
    #expect(index(of: put()) != nil)
  }

  @Test func leaderBalancingWaitsForTheRelease() throws {
    try cluster.run(milliseconds: 3000)
    _ = try hold(seconds: 10)
    let other: Int = (leader + 1) % 3
    let gather = MetaCommand.gatherLeaders(cluster.nodes[other].configuration.node)
    let meta = try #require(cluster.leader(of: .meta))
    _ = try cluster.roundTrip(meta, cluster.mutation(.meta(gather)), timeout: 500)
    try cluster.run(milliseconds: 4000)
    try #require(cluster.leader(of: group) == leader)
    try commit(.release(group))
    try cluster.run(milliseconds: 4000)
    #expect(cluster.leader(of: group) == other)
  }

  @Test func anOverloadedLeaderAcceptsTheStepsOfABackup() throws {
    for node in cluster.nodes { node.isUnderPressure = true }
    try cluster.run(milliseconds: 20)
    #expect(try cluster.roundTrip(leader, cluster.put("refused", "v"))?.refusal != nil)
    #expect(try roundTrip(.hold(group)) == nil && roundTrip(.release(group)) == nil)
    for node in cluster.nodes { node.isUnderPressure = false }
    try cluster.run(milliseconds: 100)
    let bodies: [CommandBody] = try cluster.nodes[leader].commands(of: group).map(\.body)
    #expect(bodies.suffix(2) == [.backupHold(attempt: 1), .backupRelease(attempt: 1)])
  }

  @Test func theReleaseOfAnotherAttemptDoesNotEndAHold() throws {
    try commit(.hold(group))
    try commit(.release(group), attempt: 2)
    _ = try waitingPut()
  }

  @Test func aWaitingWriteFailsAsNotStartedWhenLeadershipEnds() throws {
    try commit(.hold(group))
    let put = try waitingPut()
    for node in 0..<3 where node != leader { try cluster.setDown(node) }
    try cluster.run(milliseconds: 900)
    guard case .failed(let failure)? = put() else { throw TestFailure() }
    #expect(failure.notStarted && failure.reason == .notLeader)
  }

  @Test func aFollowerThatAppliesLateHasTheSameView() throws {
    let follower = (leader + 1) % 3
    try cluster.setDown(follower)
    try commit(.hold(group))
    try commit(.release(group))
    _ = try cluster.roundTrip(leader, cluster.put("later", "v"), timeout: 200)
    try cluster.restart(follower)
    try cluster.run(milliseconds: 3000)
    let read = try cluster.roundTrip(follower, cluster.get("later", .stale))
    guard case .read(.record(_?), _)? = read else { throw TestFailure() }
    let found = try keys(at: follower)
    #expect(found == ["before"])
  }

  @Test func pagesContinueWithoutGaps() throws {
    let value = Bytes([UInt8](repeating: 1, count: BackupPage.targetBytes / 2))
    for key: Bytes in ["c", "d", "e"] {
      _ = try cluster.roundTrip(leader, cluster.put(key, value), timeout: 500)
    }
    try commit(.hold(group))
    #expect(try keys() == ["before", "c", "d", "e"])
  }

  @Test func viewsEndWhenTheyAreClosedOrNotRenewed() throws {
    for attempt: UInt64 in 1...3 { try commit(.hold(group), attempt: attempt) }
    _ = try roundTrip(.close, attempt: 1)
    #expect(try keys(attempt: 1) == nil)
    for _ in 0..<2 {
      cluster.milliseconds += 16_000
      _ = try roundTrip(.renew, attempt: 3)
      try cluster.run(milliseconds: 10)
    }
    #expect(try keys(attempt: 2) == nil && keys(attempt: 3) != nil)
  }

  @Test func newAttemptsReplaceOnlyViewsWithoutAReader() throws {
    try commit(.hold(group))
    #expect(try keys() != nil)
    for attempt: UInt64 in 2...9 { try commit(.hold(group), attempt: attempt) }
    #expect(try keys(attempt: 1) != nil && keys(attempt: 2) == nil && keys(attempt: 9) != nil)
  }

  @Test func aDelayedRequestOpensNoViewForAnAttemptThatHasEnded() throws {
    func opens(_ attempt: UInt64) throws -> Bool {
      if case .admin(.backup)? = try roundTrip(.open, attempt: attempt) { true } else { false }
    }
    // The fifth attempt replaces the first.
    for attempt: UInt64 in 1...5 { #expect(try opens(attempt)) }
    #expect(try !opens(1))
    _ = try roundTrip(.close, attempt: 2)
    try commit(.hold(group), attempt: 2)
    #expect(try keys(attempt: 2) == nil)
    cluster.milliseconds += 31_000
    try cluster.run(milliseconds: 10)
    #expect(try !opens(3))
  }

  /// Creates a keyspace with periodic durability, and returns a function that writes a key in it.
  private func periodicWriter() throws -> (Bytes) throws -> Void {
    let create = MetaCommand.createKeyspace(
      name: "notes", mode: .ap, quorum: APSettings(isPeriodic: true))
    let meta = try #require(cluster.leader(of: .meta))
    _ = try cluster.roundTrip(meta, cluster.mutation(.meta(create)), timeout: 500)
    try cluster.run(milliseconds: 1000)
    let notes = try #require(cluster.nodes[0].map.keyspace(named: "notes")).id
    return { key in
      let request = cluster.mutation(.mutate(keyspace: notes, key: key, .put(value: "v")))
      guard case .stored? = try cluster.roundTrip(leader, request, timeout: 500) else {
        throw TestFailure()
      }
    }
  }

  @Test(arguments: [BackupRequest.Action.open, .renew])
  func aRequestWaitsForASlowDiskButNotForAStalledOne(action: BackupRequest.Action) throws {
    let put = try periodicWriter()
    try put("first")
    try cluster.run(milliseconds: 20)
    cluster.nodes[leader].isDiskStuck = true
    try put("second")
    let stream: UInt32 = cluster.nextStream
    #expect(try roundTrip(action) == nil)
    try cluster.run(milliseconds: 2000)
    let reply: Reply? = cluster.nodes[leader].replies.first { $0.stream == stream }?.reply
    guard case .admin(.backup(.replicas(let epochs)))? = reply else { throw TestFailure() }
    #expect(epochs == [nil])
  }

  @Test func theAPViewHasWritesThatWereAcknowledgedBeforeTheyWereApplied() throws {
    let put = try periodicWriter()
    try put("first")
    try cluster.run(milliseconds: 20)
    try put("second")
    guard case .admin(.backup(.replicas(let epochs)))? = try roundTrip(.open) else {
      throw TestFailure()
    }
    #expect(epochs == [cluster.nodes[0].map.replicaSet(of: group)?.apEpoch])
    try put("third")
    _ = try roundTrip(.open)
    #expect(try keys(.ap) == ["first", "second"])
  }

  private struct TestFailure: Error {}
}
