import KVBase
import TestSupport
import Testing

@testable import KVRedisStore

@Suite(.ownProcess) struct PartialWriteTests {
  /// Returns the error of a command on the keys a and b, in which those in `refused` fail.
  private func error(refusing refused: Set<Bytes>) async throws -> StoreError {
    let fixture = try Fixture()
    try await fixture.pipeline(["get a"])
    let requests = Requests(cluster: fixture.cluster, caller: fixture.caller())
    let layout: DatabaseLayout? = DatabaseLayout(name: "redis", in: try await requests.fetchMap())
    let database = Database(layout: try #require(layout), requests: requests)
    let error: StoreError? = await #expect(throws: StoreError.self) {
      try await database.countFound(["a", "b"]) { (key) throws(StoreError) in
        guard !refused.contains(key) else { throw .timedOut }
        return true
      }
    }
    return try #require(error)
  }

  @Test func onlyACommandWithoutEffectIsRetryable() async throws {
    #expect(try await error(refusing: ["a", "b"]).isRetryable)
    let partial: StoreError = try await error(refusing: ["b"])
    #expect(partial.reply.summary == "-UNKNOWN")
    #expect(partial.message.contains("only 1 of 2 writes"))
  }
}
