import KVBase
import KVClientCore
import KVRESP
import TestSupport
import Testing

@testable import KVRedisStore

/// Commands that start without a task.
@Suite(.ownProcess) struct StartedCommandTests {
  private let leader = PreparedLeader()
  private let fixture: Fixture
  private let store: RedisStore

  /// The first command caches the layout.
  init() async throws {
    fixture = try Fixture()
    store = RedisStore(leader, keyspace: "redis", loop: fixture.store.loop)
    _ = await store.run([try Fixture.parse("incr a")], for: fixture.caller())
  }

  private var calls: [String] {
    leader.calls.withLock { $0.dropFirst() }.map { commands, options in
      "\(commands) \(options.onlyReads) \(options.plannedKeyspace?.rawValue ?? 0)"
    }
  }

  /// Returns `nil` if the store leaves the commands to `run`.
  private func start(_ lines: [String], for caller: Caller) async throws -> [RESPValue]? {
    let (replies, done) = AsyncStream.makeStream(of: [RESPValue].self)
    let commands = try lines.map(Fixture.parse)[...]
    guard await store.start(commands, for: caller, { done.yield($0) }) else { return nil }
    return await replies.first { _ in true }
  }

  @Test(
    arguments: [.done, .refused, .unknown, .replaced, .tooLarge] as [PreparedLeader.Answer],
    [["hset h f v", "incr a"], ["hget h f"]])
  func requestsAndRepliesEqualThoseOfATask(answer: PreparedLeader.Answer, lines: [String])
    async throws
  {
    let other = try await Self()
    for side in [self, other] { side.leader.answers.withLock { $0 = [answer] } }
    let commands = try lines.map(Fixture.parse)[...]
    let expected = await other.store.run(commands, for: other.fixture.caller())
    #expect(try await start(lines, for: fixture.caller()) == expected)
    #expect(calls == other.calls)
    #expect(fixture.caller().order.isRejecting == other.fixture.caller().order.isRejecting)
  }

  @Test func nothingOvertakesAnUnknownOutcome() async throws {
    let caller = fixture.caller()
    caller.order.recordUnknownOutcome()
    #expect(try await start(["incr a"], for: caller) == nil)
    #expect(calls.isEmpty)
  }

  @Test func popsOverdueCommandsAndNewDatabasesNeedATask() async throws {
    #expect(try await start(["incr a", "lpop q"], for: fixture.caller()) == nil)
    #expect(try await start(["incr a"], for: fixture.caller(age: .seconds(4))) == nil)
    #expect(try await start(["incr a"], for: fixture.caller(database: 1)) == nil)
    #expect(calls.isEmpty)
  }
}
