import Foundation
import KVClient
import TestSupport
import Testing

@testable import Loopback

/// Uses ap keyspaces through the public methods, over real sockets.
@Suite(.ownProcess, .timeLimit(.minutes(1))) struct QuorumClientTests {
  private let carts = Options(keyspace: "carts")

  private func with(_ body: (Client) async throws -> Void) async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    try await body(client)
    await client.close()
  }

  @Test func noReadHidesASibling() async throws {
    try await with { client in
      try await client.put("7", "tea", options: carts)
      try await client.put("7", "milk", timeToLive: .seconds(60), options: carts)
      let scan = client.scan(options: carts)
      let errors = [
        await #expect(throws: KVError.self) { try await client.get("7", options: carts) },
        await #expect(throws: KVError.self) { try await client.multiGet(["7"], options: carts) },
        await #expect(throws: KVError.self) { for try await _ in scan {} },
      ]
      #expect(errors.allSatisfy { $0?.kind == .conditionFailed })
      var counts: [Int] = []
      for try await entry in scan.withSiblings { counts.append(entry.siblings.count) }
      #expect(counts == [2])
      #expect(try await client.timeToLive(of: "7", options: carts) == .permanent)
    }
  }

  @Test func siblingsAreReturnedAndResolvedWithAStoredContext() async throws {
    try await with { client in
      try await client.put("7", "tea", consistency: .one, options: carts)
      let second = try await client.put("7", "milk", options: carts)
      let found = try await client.find("7", consistency: .all, options: carts)
      #expect(found.siblings.map(\.text) == ["tea", "milk"] && found.value?.text == "milk")
      #expect(found.value?.version == second.version && found.value?.replica == 1)
      #expect(found.receipt.served == "all" && found.receipt.replicas == 2)
      #expect(found.receipt.quorum?.answered == [1, 2] && found.receipt.quorum?.repaired == [2])
      let stored = try JSONEncoder().encode(try #require(found.context))
      let context = try JSONDecoder().decode(ReadContext.self, from: stored)
      try await client.put(
        "7", "tea,milk", context: context, timeToLive: .seconds(60), options: carts)
      let merged = try await client.find("7", options: carts)
      #expect(merged.siblings.map(\.text) == ["tea,milk"])
      let expiry = try #require(merged.value?.expiry)
      #expect(expiry == (merged.value?.version ?? 0) >> 16 + 60_000)
      #expect(
        try await client.multiGet(["7", "8"], options: carts).map { $0?.text } == ["tea,milk", nil])
      var scanned: [String?] = []
      for try await entry in client.scan(options: carts) { scanned.append(entry.keyText) }
      #expect(scanned == ["7"])
      let deleted = try await client.delete("7", context: merged.context, options: carts)
      #expect(deleted.existed == nil)
      #expect(try await client.get("7", options: carts) == nil)
    }
  }

  /// The context is `nil`, as it is in last-write-wins keyspaces.
  @Test func aReadWithoutAContextReturnsNil() async throws {
    try await with { client in
      try await client.put("crowded", "tea", options: carts)
      let found = try await client.find("crowded", options: carts)
      #expect(found.value?.text == "tea" && found.context == nil)
    }
  }

  @Test func aSessionTokenServesBothModesAndCanBeStored() async throws {
    try await with { client in
      var session = SessionToken()
      session.add(try await client.put("a", "b").receipt)
      session.add(try await client.put("a", "c", options: carts).receipt)
      let stored = try JSONEncoder().encode(session)
      let read = try JSONDecoder().decode(SessionToken.self, from: stored)
      #expect(read == session)
      #expect(try await client.get("a", consistency: .session(read))?.text == "b")
      let found = try await client.find("a", consistency: .session(read), options: carts)
      #expect(found.value?.text == "c" && found.receipt.served == "session")
      #expect(throws: KVError.self) { try SessionToken(bytes: [1, 2, 3]) }
      #expect(throws: DecodingError.self) {
        try JSONDecoder().decode(SessionToken.self, from: Data("[1,2]".utf8))
      }
    }
  }

  @Test func anOperationThatTheModeLacksIsAnInvalidArgument() async throws {
    try await with { client in
      let add = await #expect(throws: KVError.self) { try await client.add("n", options: carts) }
      #expect(add?.kind == .invalidArgument && add?.outcome == .rejected)
      let level = await #expect(throws: KVError.self) {
        try await client.get("n", consistency: .one)
      }
      #expect(level?.message.contains("use linearizable, quorum, session or stale") == true)
      let keyspaces = try await client.keyspaces()
      #expect(keyspaces.map(\.mode) == [.cp, .ap(conflict: .siblings)])
    }
  }
}
