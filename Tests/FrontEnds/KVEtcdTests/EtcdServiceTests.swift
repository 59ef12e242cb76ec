import KVEtcdWire
import KVFrontEnd
import KVWire
import TestSupport
import Testing

/// Each test starts with an empty keyspace, whose revision is 1 as in etcd.
@Suite(.ownProcess) struct EtcdServiceTests {
  private let etcd: EtcdFixture
  private let allKeys = #""key":"AA==","range_end":"AA==""#
  private let key = #""key":\#(base64("a"))"#

  init() async throws { etcd = try await EtcdFixture() }

  private func records(_ fields: String) async throws -> [String] {
    try await etcd.call(.range, "{\(fields)}")["kvs"].list.map(\.record)
  }

  @Test func pastRevisionsAreReadableUntilTheyAreCompacted() async throws {
    #expect(try await etcd.put("a", "1").revision == 2)
    try await etcd.put("b", "2")
    try await etcd.put("a", "3")
    #expect(try await records(allKeys) == ["a=3@4", "b=2@3"])
    #expect(try await records(allKeys + #","revision":2"#) == ["a=1@2"])
    try await etcd.call(.compact, #"{"revision":3}"#)
    #expect(try await records(allKeys + #","revision":3"#) == ["a=1@2", "b=2@3"])
    for (revision, text) in [(2, "has been compacted"), (5, "is a future revision")] {
      await #expect(throws: EtcdError(.outOfRange, server: "mvcc: required revision \(text)")) {
        try await records(#"\#(key),"revision":\#(revision)"#)
      }
    }
  }

  @Test func aTransactionWritesOnlyIfItsComparisonHolds() async throws {
    try await etcd.put("a", "1")
    let update = """
      {"compare":[{\(key),"target":"MOD","mod_revision":2}],
       "success":[{"request_put":{\(key),"value":\(base64("2"))}},
                  {"request_put":{"key":\(base64("b")),"value":\(base64("2"))}}],
       "failure":[{"request_range":{\(key)}}]}
      """
    #expect(try await etcd.call(.transaction, update)["succeeded"].isSet)
    let second = try await etcd.call(.transaction, update)
    #expect(!second["succeeded"].isSet && second.revision == 3)
    let found = second["responses"].list.flatMap { $0["response_range"]["kvs"].list }
    #expect(found.map(\.record) == ["a=2@3"])
    #expect(try await records(allKeys) == ["a=2@3", "b=2@3"])
  }

  @Test func revokingALeaseDeletesItsKeys() async throws {
    try await etcd.call(.grant, #"{"ID":7,"TTL":600}"#)
    try await etcd.put("a", "1", lease: 7)
    try await etcd.put("b", "2")
    #expect(try await etcd.call(.keepAlive, #"{"ID":7}"#)["TTL"].number == 600)
    let lease = try await etcd.call(.timeToLive, #"{"ID":7,"keys":true}"#)
    #expect(lease["keys"].list.map(\.decoded) == ["a"])
    try await etcd.call(.revoke, #"{"ID":7}"#)
    #expect(try await records(allKeys) == ["b=2@3"])
    #expect(try await etcd.call(.timeToLive, #"{"ID":7}"#)["TTL"].number == -1)
    await #expect(throws: EtcdError(.notFound, server: "requested lease not found")) {
      try await etcd.put("a", "1", lease: 7)
    }
  }

  @Test func aWatchReplaysPastEventsAndThenFollowsNewOnes() async throws {
    try await etcd.put("a", "1")
    let watch = try etcd.start(.watch, #"{"create_request":{\#(key),"start_revision":2}}"#)
    #expect(try await watch.next()["created"].isSet)
    #expect(try await watch.next()["events"].list.map(\.["kv"].record) == ["a=1@2"])
    try await etcd.put("b", "2")
    try await etcd.call(.delete, "{\(key)}")
    let events = try await watch.next()["events"].list
    #expect(events.map { "\($0["type"].text ?? "PUT") \($0["kv"].record)" } == ["DELETE a=@4"])
    try watch.request(#"{"cancel_request":{"watch_id":0}}"#)
    #expect(try await watch.next()["canceled"].isSet)
  }

  @Test func aLockPassesToTheNextWaiter() async throws {
    for id in 1...2 { try await etcd.call(.grant, #"{"ID":\#(id),"TTL":600}"#) }
    let first = try await etcd.call(.lock, #"{"name":\#(base64("l")),"lease":1}"#)
    #expect(first["key"].decoded == "l/1")
    let waiter = try etcd.start(.lock, #"{"name":\#(base64("l")),"lease":2}"#)
    let queue = try etcd.start(.watch, #"{"create_request":{\#(allKeys),"start_revision":3}}"#)
    #expect(try await queue.next()["created"].isSet)
    #expect(try await queue.next()["events"].list.map(\.["kv"].record) == ["l/2=@3"])
    let release = try await etcd.call(.unlock, #"{"key":\#(base64("l/1"))}"#)
    let second = try await waiter.next()
    #expect(second["key"].decoded == "l/2")
    #expect(release.revision == 4 && second.revision == 4)
  }

  @Test func callsThatRequireALeaderEndWithoutAMajority() async throws {
    let watch = try etcd.start(.watch, #"{"create_request":{\#(key)}}"#, requiresLeader: true)
    #expect(try await watch.next()["created"].isSet)
    etcd.frontEnd.update(hasMajority: false)
    await #expect(throws: EtcdError.noLeader) { try await watch.next() }
    await #expect(throws: EtcdError.noLeader) {
      try await etcd.start(.range, "{\(key)}", requiresLeader: true).next()
    }
  }
}
