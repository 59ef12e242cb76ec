import KVBase
import KVClient
import KVCommand
import TestSupport
import Testing

@testable import Loopback

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct TransactionClientTests {
  private func withHandle(
    returning result: CommandResult, _ body: (KeyspaceHandle) async throws -> Void
  ) async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    server.shared.withLock {
      $0.clusterVersion = .second
      $0.transaction = { _ in result }
    }
    let client = try Client(endpoints: [server.endpoint])
    try await body(client.keyspace("default"))
    await client.close()
  }

  private func result(_ results: [OperationResult]?) -> CommandResult {
    .transaction(
      TransactionResult(
        version: LogIndex(9), succeeded: true, elapsedMilliseconds: 400, results: results))
  }

  @Test func resultsAreTyped() async throws {
    var record = Record(version: LogIndex(3), value: "v")
    record.deadline = 1000
    let results: [OperationResult] = [.record(record), .mutated(.added(value: 5, version: .zero))]
    try await withHandle(returning: result(results)) { handle in
      let response = try await handle.transaction(
        if: [.present("a")], then: [.get("a"), .add("b")])
      #expect(response.succeeded && response.version == 9)
      #expect(response.results?.map(\.value?.text) == ["v", nil])
      #expect(response.results?.map(\.sum) == [nil, 5])
      #expect(try await handle.timeToLive(of: "a") == .remaining(.milliseconds(600)))
    }
  }

  @Test func discardedResultsAreNotAnError() async throws {
    try await withHandle(returning: result(nil)) { handle in
      let response = try await handle.transaction(then: [.put("a", "1")])
      #expect(response.succeeded && response.results == nil)
    }
  }

  @Test func anErrorNamesTheFailedOperation() async throws {
    let failed = CommandResult.transactionFailed(succeeded: false, operation: 1, .notAnInteger)
    try await withHandle(returning: failed) { handle in
      let error = await #expect(throws: KVError.self) {
        try await handle.transaction(then: [.add("a")])
      }
      #expect(error?.kind == .outOfRange && error?.outcome == .rejected)
      #expect(error?.message.hasPrefix("operation 2 of the else branch failed") == true)
    }
  }

  @Test func expireReportsAMissingKey() async throws {
    try await withHandle(returning: result([.count(0)])) { handle in
      let exists = try await handle.expire("a", after: .seconds(1))
      #expect(!exists)
    }
  }
}
