import KVClient
import TestSupport
import Testing

@testable import Loopback

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct KeyspaceHandleTests {
  @Test func aHandlePassesOnItsArguments() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    let handle = client.keyspace("default", options: Options(keyspace: "x", timeout: .seconds(30)))
    #expect(handle.name == "default" && handle.options.timeout == .seconds(30))
    let written = try await handle.put("a", "1", if: .absent)
    await #expect(throws: KVError.self) { try await handle.put("a", "2", if: .absent) }
    #expect(try await handle.compareAndSet("a", expected: .absent, "2") == nil)
    #expect(try await handle.find("a").value?.version == written.version)
    #expect(try await handle.append("a", "0").length == 2)
    #expect(try await handle.add("a", 5).value == 15)
    await #expect(throws: KVError.self) { try await handle.add("a", within: 0...15) }
    await #expect(throws: KVError.self) { try await handle.get("a", consistency: .one) }
    #expect(try await handle.multiGet(["a", "b"]).map { $0?.text } == ["15", nil])
    try await handle.put("b", "2")
    var keys: [String?] = []
    for try await entry in handle.scan(.prefix("b")) { keys.append(entry.keyText) }
    #expect(keys == ["b"])
    #expect(try await handle.delete("a").existed == true)
    await client.close()
  }

  @Test func everyCallOfAHandleUsesItsKeyspace() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    let handle = client.keyspace("absent")
    let calls: [() async throws -> Void] = [
      { _ = try await handle.get("a") }, { _ = try await handle.find("a") },
      { _ = try await handle.multiGet(["a"]) }, { for try await _ in handle.scan() {} },
      { try await handle.put("a", "1") }, { try await handle.delete("a") },
      { _ = try await handle.compareAndSet("a", expected: .absent, "1") },
      { try await handle.add("a") }, { try await handle.append("a", "1") },
    ]
    for call in calls {
      let error = await #expect(throws: KVError.self) { try await call() }
      #expect(error?.message.contains("keyspace 'absent' does not exist") == true)
    }
    await client.close()
  }
}
