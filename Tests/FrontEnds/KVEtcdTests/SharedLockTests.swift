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

  private let secondLock = #"{"name":\#(base64("l")),"lease":2}"#
  private let secondKey = #"{"key":\#(base64("l/2"))}"#

  /// Returns a call of `secondLock` that has written its key and waits for the holder.
  private func startWaiter(in etcd: EtcdFixture) async throws -> RecordedCall {
    for id in 1...2 { try await etcd.call(.grant, #"{"ID":\#(id),"TTL":600}"#) }
    try await etcd.put("l/1", "", lease: 1)
    let watch = try etcd.start(.watch, #"{"create_request":\#(secondKey)}"#)
    defer { watch.cancel() }
    try #require(try await watch.next()["created"].isSet)
    let waiter = try etcd.start(.lock, secondLock)
    try #require(try await watch.next()["events"].list.count == 1)
    return waiter
  }

  @Test func aCancelledCallLeavesTheKeyOfItsRetry() async throws {
    let etcd = try await EtcdFixture()
    let retry = try await startWaiter(in: etcd)
    let cancelled = try etcd.open(.lock, requiresLeader: false)
    try await etcd.withFrozenNode {
      try cancelled.request(secondLock)
      // The loop first starts the call's task, and then runs it up to its first request.
      for _ in 0..<2 { await etcd.synchronize() }
      cancelled.cancel()
      await etcd.synchronize()
    }
    try await cancelled.awaitEnd()
    try await etcd.call(.revoke, #"{"ID":1}"#)
    #expect(try await retry.next()["key"].decoded == "l/2")
  }

  @Test func aCancelledWaiterRemovesItsKeyAfterAnOutage() async throws {
    let etcd = try await EtcdFixture()
    let waiter = try await startWaiter(in: etcd)
    etcd.killNode()
    waiter.cancel()
    // These outlast a pending read of the waiter, and then its first attempt at the removal.
    for _ in 0..<2 { await #expect(throws: EtcdError.self) { try await etcd.put("a", "1") } }
    try etcd.restartNode()
    try await etcd.kvctl("health", "--wait", "60s")
    try await waiter.awaitEnd()
    #expect(try await etcd.call(.range, secondKey)["kvs"].list.isEmpty)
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

  @Test func waitersOfOneQueueWinInTheOrderOfTheirKeys() async throws {
    let etcd = try await EtcdFixture()
    let first = try await startWaiter(in: etcd)
    let watch = try etcd.start(.watch, #"{"create_request":{"key":"AA==","range_end":"AA=="}}"#)
    try #require(try await watch.next()["created"].isSet)
    var later: [Int: RecordedCall] = [:]
    for lease in [9, 3, 7] {
      try await etcd.call(.grant, #"{"ID":\#(lease),"TTL":600}"#)
      later[lease] = try etcd.start(.lock, #"{"name":\#(base64("l")),"lease":\#(lease)}"#)
      try #require(try await watch.next()["events"].list.count == 1)
    }
    for lease in [3, 1] { try await etcd.call(.revoke, #"{"ID":\#(lease)}"#) }
    #expect(try await first.next()["key"].decoded == "l/2")
    try await etcd.call(.revoke, #"{"ID":2}"#)
    #expect(try await later[9]?.next()["key"].decoded == "l/9")
    #expect(later[7]?.isSilent == true)
    try await etcd.call(.revoke, #"{"ID":9}"#)
    #expect(try await later[7]?.next()["key"].decoded == "l/7")
    await #expect(throws: EtcdError.self) { try await later[3]?.next() }
  }

  @Test func aWaiterSeesContendersBeyondTheFirstListing() async throws {
    let etcd = try await EtcdFixture()
    for hundred in 0..<4 {
      let puts = (0..<100).map { #"{"request_put":{"key":\#(base64("l/x\(hundred)\($0)"))}}"# }
      try await etcd.call(.transaction, #"{"success":[\#(puts.joined(separator: ","))]}"#)
    }
    let waiter = try await startWaiter(in: etcd)
    try await etcd.call(.delete, #"{"key":\#(base64("l/x")),"range_end":\#(base64("l/y"))}"#)
    for _ in 0..<20 { try await etcd.put("other", "") }
    #expect(waiter.isSilent)
    try await etcd.call(.revoke, #"{"ID":1}"#)
    #expect(try await waiter.next()["key"].decoded == "l/2")
  }
}
