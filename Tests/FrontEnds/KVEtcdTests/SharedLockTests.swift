import KVEtcdWire
import TestSupport
import Testing

@Suite(.ownProcess) struct SharedLockTests {
  @Test func aRepeatedCallOutlastsTheCancellationOfTheFirst() async throws {
    let etcd = try await EtcdFixture()
    for id in 1...3 { try await etcd.call(.grant, #"{"ID":\#(id),"TTL":600}"#) }
    func lock(_ lease: Int) throws -> RecordedCall {
      try etcd.start(.lock, #"{"name":\#(base64("l")),"lease":\#(lease)}"#)
    }
    let holder = try await lock(1).next()
    let queue = try etcd.start(.watch, #"{"create_request":{"key":"AA==","range_end":"AA=="}}"#)
    #expect(try await queue.next()["created"].isSet)
    var calls: [RecordedCall] = []
    for lease in [2, 2, 3] {
      calls.append(try lock(lease))
      #expect(try await queue.next()["events"].list.map(\.["kv"]["key"].decoded) == ["l/\(lease)"])
    }
    calls[0].cancel()
    calls[2].cancel()
    #expect(try await queue.next()["events"].list.map(\.["kv"]["key"].decoded) == ["l/3"])
    try await etcd.call(.unlock, #"{"key":"\#(holder["key"].text ?? "")"}"#)
    #expect(try await calls[1].next()["key"].decoded == "l/2")
  }

  @Test func aFailedWaiterDoesNotCreateADroppedKeyspace() async throws {
    let etcd = try await EtcdFixture()
    let lock = #"{"name":\#(base64("l"))}"#
    try await etcd.call(.lock, lock)
    let queue = try etcd.start(.watch, #"{"create_request":{"key":"AA==","range_end":"AA=="}}"#)
    #expect(try await queue.next()["created"].isSet)
    let waiter = try etcd.start(.lock, lock)
    #expect(try await queue.next()["events"].list.count == 1)
    queue.cancel()
    try await etcd.kvctl("keyspace", "drop", "etcd", "--yes")
    await #expect(throws: EtcdError.self) { try await waiter.next() }
    #expect(try await !etcd.kvctl("keyspace", "ls").contains("etcd"))
  }
}
