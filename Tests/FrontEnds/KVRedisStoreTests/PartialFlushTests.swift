import KVBase
import KVRESP
import TestSupport
import Testing

@testable import KVRedisStore

@Suite(.ownProcess) struct PartialFlushTests {
  /// A restore replaces the keyspace before the second partition's keys are deleted in pages.
  @Test(arguments: [true, false])
  func onlyAFlushWithoutEffectFollowsTheName(hasEmptiedFirst: Bool) async throws {
    let fixture = try Fixture()
    let leader = PreparedLeader()
    leader.isPinned.withLock { $0 = false }
    leader.answers.withLock { $0 = [hasEmptiedFirst ? .done : .tooLarge, .tooLarge, .replaced] }
    let store = RedisStore(leader, keyspace: "redis", loop: fixture.store.loop)
    let reply = await store.runOnKeyspace(["flushdb"], for: fixture.caller(age: .seconds(-60)))
    let calls = leader.calls.withLock { $0.map(\.commands) }
    let flush = ["flushdb", "flushdb"]
    #expect(calls == flush + ["scan"] + (hasEmptiedFirst ? [] : flush))
    #expect(hasEmptiedFirst ? reply.summary == "-UNKNOWN" : reply == .ok)
  }
}
