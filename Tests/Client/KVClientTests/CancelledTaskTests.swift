import KVBase
import KVClient
import TestSupport
import Testing

@testable import Loopback

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct CancelledTaskTests {
  private static var saga: SagaBuilder {
    var saga = SagaBuilder("s")
    saga.put("a", "1")
    return saga
  }

  private static let calls: [String: @Sendable (Client) async throws -> Void] = [
    "get": { _ = try await $0.get("a") },
    "multiGet": { _ = try await $0.multiGet(["a", "b"]) },
    "put": { try await $0.put("a", "1") },
    "delete": { try await $0.delete("a") },
    "compareAndSet": { _ = try await $0.compareAndSet("a", expected: .absent, "1") },
    "add": { try await $0.add("n") },
    "append": { try await $0.append("a", "1") },
    "scan": { for try await _ in $0.scan() {} },
    "handle": { try await $0.keyspace("default").put("a", "1") },
    "createKeyspace": { try await $0.createKeyspace("x") },
    "dropKeyspace": { try await $0.dropKeyspace("x") },
    "keyspaces": { _ = try await $0.keyspaces() },
    "health": { _ = try await $0.health() },
    "startSaga": { try await $0.startSaga(saga) },
    "runSaga": { _ = try await $0.runSaga(saga) },
    "saga": { _ = try await $0.saga("s") },
    "sagas": { _ = try await $0.sagas() },
    "progress": { for try await _ in $0.progress(ofSaga: "s") {} },
    "abortSaga": { try await $0.abortSaga("s") },
  ]

  @Test(arguments: calls.keys.sorted())
  func aCancelledTaskSendsNothing(name: String) async throws {
    let call = try #require(Self.calls[name])
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    // With a connection and a cluster map, a call would be sent at once.
    _ = try await client.get("a")
    let before = server.shared.withLock { $0.requests }
    let task = Task {
      unsafe withUnsafeCurrentTask { unsafe $0?.cancel() }
      try await call(client)
    }
    let error = await #expect(throws: KVError.self) { try await task.value }
    #expect(error?.kind == .cancelled && error?.outcome == .rejected)
    // The server handles this read after any request that was sent before it.
    _ = try await client.get("a")
    #expect(server.shared.withLock { $0.requests } == before + 1)
    await client.close()
  }
}
