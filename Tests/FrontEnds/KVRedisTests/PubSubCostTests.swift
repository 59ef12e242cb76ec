import Foundation
import KVAccess
import KVBase
import KVFrontEnd
import KVLoop
import KVRedisStore
import TestSupport
import Testing

import struct KVNodeContract.UserID

@testable import KVRedis

/// The time that subscriptions take from their loop and from other commands.
@Suite(.ownProcess) struct PubSubCostTests {
  // MARK: Waits

  @Test func aBusyLoopDelaysAMessageOnlyBriefly() async throws {
    let fixture = try PubSubFixture(loops: 2) { $0.otherSubscriptionWait = .milliseconds(20) }
    try await expectReply(to: "publish a 1", of: fixture, after: try await fixture.connect())
  }

  @Test func aReadOnlyScriptWaitsForNoLoop() async throws {
    let fixture = try PubSubFixture(loops: 2)
    let subscriber = try await fixture.connect()
    _ = try await subscriber.call("subscribe b", lines: 6)
    try await expectReply(to: "eval_ro a 1", of: fixture, after: subscriber)
  }

  @Test func aScriptWaitsForNoLoopUntilAUserWithAGrantSubscribes() async throws {
    let fixture = try PubSubFixture(loops: 2)
    let stranger = try await fixture.connect()
    fixture.port.setUsers(["ann"])
    #expect(try await stranger.call("auth ann-token", "subscribe a")[1].hasPrefix("-NOPERM"))
    fixture.port.setUsers([], .off)
    try await expectReply(to: "eval a 1", of: fixture, after: stranger)
  }

  /// Runs the command on the second loop, while the loop of the first connection is blocked.
  private func expectReply(to command: String, of fixture: PubSubFixture, after first: RedisSocket)
    async throws
  {
    let client = try await fixture.connect()
    try await fixture.whileFirstLoopIsBlocked {
      let replies = try await client.call(command)
      #expect(replies == [":0"])
    }
    withExtendedLifetime(first) {}
  }

  @Test(arguments: [0, 700]) func theLimitCountsFromASubscriptionsArrival(age: Int) throws {
    var limits = RedisLimits()
    limits.ownSubscriptionWait = .seconds(600)
    let pending = PendingSubscriptions(on: try PortLoops(count: 1), limits: limits)
    let caller = Caller(
      user: .anonymous, database: 0, received: .now, order: PipelineOrder(),
      memory: RequestBudget.Reservation(in: RequestBudget()), requestBytes: 0)
    _ = pending.add(for: caller, received: .now - .seconds(age))
    #expect(pending.mustWait(caller, since: .now, forCommandsUpTo: .now) == (age == 0))
  }

  @Test func pubsubWaitsForAPlace() async throws {
    let single = try PubSubFixture { $0.subscriptionQueries = 1 }
    #expect(try await single.connect().call("pubsub numpat", "pubsub numpat") == [":0", ":0"])
    let full = try PubSubFixture { $0.subscriptionQueries = 0 }
    #expect(try await full.connect().call("pubsub channels")[0].hasPrefix("-TRYAGAIN overloaded"))
  }

  @Test func aUserGetsHalfOfThePlacesForPubSub() async throws {
    let port = try RedisFixture { $0.subscriptionQueries = 2 }
    port.setUsers(["greedy", "modest"], roles: ["admin"])
    // No command holds a place for as long as a test wants, so this takes one directly.
    let table = Mirror(reflecting: port).descendant("server", "tables", 0) as? SessionTable
    let gate = try #require(table).directory.subscriptionQueries
    try #require(gate.enterIfOpen(for: UserID(name: "greedy")))
    for (user, reply) in [("greedy", "-TRYAGAIN overloaded"), ("modest", ":0")] {
      let lines = try await port.connect().call("auth \(user)-token", "pubsub numpat")
      #expect(lines[1].hasPrefix(reply))
    }
  }

  // MARK: CPU time

  @Test func aUsersCallersShareOneSliceAndTakeTurns() async throws {
    let port = try RedisFixture()
    let pacer = Pacer(on: port.firstLoop)
    let executor = LoopTaskExecutor(loop: port.firstLoop)
    let order = Locked<[Int]>([])
    let loop = port.firstLoop
    let endOfIteration = -1
    let tasks = await loop.result {
      loop.onTurnEnd = { order.withLock { $0.append(endOfIteration) } }
      return ["ann", "ann", "ann", "bob"].enumerated().map { number, user in
        Task(executorPreference: executor) {
          for _ in 0..<(user == "ann" ? 3 : 1) {
            await pacer.run(for: user) {
              order.withLock { $0.append(number) }
              let end = ContinuousClock.now + RedisLimits.timeSlice
              while ContinuousClock.now < end {}
            }
          }
        }
      }
    }
    for task in try #require(tasks) { await task.value }
    let iterations = order.withLock { $0 }.split(separator: endOfIteration)
    #expect(iterations.allSatisfy { $0.count { $0 != 3 } <= 1 })
    let turns = Array(iterations.joined())
    #expect(turns.prefix(2) == [0, 3])
    #expect(Set(turns.prefix(5)).count == 4 && turns.count == 10)
    withExtendedLifetime(port) {}
  }

  @Test(arguments: [("", 16_000), ("p", 8000)])
  func subscriptionsComeAndGoInLinearTime(prefix: String, largest: Int) async throws {
    let fixture = try PubSubFixture()
    let client = try await fixture.connect()
    var times: [Double] = []
    // The first round starts the feed.
    for count in [100, 400, largest] {
      let time = try await loopSeconds(of: fixture) {
        try await send(prefix + "subscribe", count: count, on: client, expecting: count)
        try await send(prefix + "unsubscribe", count: count, on: client, expecting: 0)
      }
      times.append(time / Double(count))
    }
    #expect(times[2] < 3 * times[1])
  }

  @Test func pubsubStopsWhenItsClientHasLeft() async throws {
    let fixture = try PubSubFixture()
    let subscriber = try await fixture.connect(version: 3)
    try await send("subscribe", count: 2000, on: subscriber, expecting: 2000)
    let client = try await fixture.connect()
    let one = try await loopSeconds(of: fixture) { _ = try await client.call("pubsub channels x") }
    let abandoned = try await loopSeconds(of: fixture) {
      try await fixture.whileFirstLoopIsBlocked {
        try await client.write(String(repeating: "pubsub channels x\r\n", count: 100))
        client.endInput()
      }
      _ = try await client.readToEnd()
      repeat {
        try await Task.sleep(for: .milliseconds(50))
        try await subscriber.write("info clients\r\n")
      } while try await !subscriber.linesBeforeEcho().contains("connected_clients:1")
    }
    #expect(abandoned < 25 * one)
  }

  /// Sends the command for `count` names, and checks the number of subscriptions afterwards.
  private func send(_ command: String, count: Int, on client: RedisSocket, expecting total: Int)
    async throws
  {
    var last: String?
    for first in stride(from: 0, to: count, by: 100) {
      let names = (first..<first + 100).map(String.init).joined(separator: " ")
      last = try await client.call("\(command) \(names)", lines: 600).last
    }
    #expect(last == ":\(total)")
  }

  /// The CPU time of the port's thread, which does not depend on other load.
  private func loopSeconds(of fixture: PubSubFixture, during body: () async throws -> Void)
    async throws -> Double
  {
    let loop = fixture.port.firstLoop
    let start = try #require(await loop.result { threadSeconds() })
    try await body()
    return try #require(await loop.result { threadSeconds() }) - start
  }
}
