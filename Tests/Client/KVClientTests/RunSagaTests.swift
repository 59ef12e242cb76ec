import KVBase
import KVClient
import KVCommand
import KVSaga
import KVWire
import TestSupport
import Testing

@testable import Loopback

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct RunSagaTests {
  private static var saga: SagaBuilder {
    var saga = SagaBuilder("count")
    saga.add("counter", 1)
    return saga
  }

  /// The server answers every poll at once, so no single request times out.
  @Test func theTimeoutCoversTheWait() async throws {
    let record = SagaRecord(
      SagaID(createdMilliseconds: 1, name: "slow"), digest: 1,
      [SagaOperation(.default, "counter", .add(delta: 1), role: .compensatable)],
      run: SagaRun(coordinator: GroupID(1), index: LogIndex(1)), milliseconds: 1)
    var writer = ByteWriter()
    record.encode(into: &writer)
    let encoded = writer.take()
    try await ClientTests().with { server, client in
      server.shared.withLock { $0.sagaRecord = encoded }
      let error = await #expect(throws: KVError.self) {
        try await client.runSaga(Self.saga, id: "slow", options: Options(timeout: .seconds(1)))
      }
      #expect(error?.kind == .deadlineExceeded && error?.outcome == .unknown)
      #expect(error?.message.contains("saga 'slow' started") == true)
    }
  }

  @Test func theMapIsFetchedOnlyAfterAKeyspaceIsRefused() async throws {
    try await ClientTests().with { server, client in
      try await client.startSaga(Self.saga)
      let maps = server.shared.withLock { $0.maps }
      try await client.startSaga(Self.saga)
      #expect(server.shared.withLock { $0.maps } == maps)
      let refusals = Locked(1)
      server.shared.withLock {
        $0.failure = { request in
          guard request.method == .mutate, refusals.withLock({ exchange(&$0, with: 0) }) == 1 else {
            return nil
          }
          return Failure(.notFound, .unknownKeyspace, notStarted: true, "dropped")
        }
      }
      try await client.startSaga(Self.saga)
      #expect(server.shared.withLock { $0.maps } > maps)
    }
  }

  @Test func stepsUseTheKeyspaceOfTheCall() async throws {
    try await ClientTests().with { _, client in
      let options = Options(keyspace: "lost")
      let started = await #expect(throws: KVError.self) {
        try await client.startSaga(Self.saga, options: options)
      }
      let run = await #expect(throws: KVError.self) {
        try await client.runSaga(Self.saga, options: options)
      }
      #expect(started?.message.contains("unknown keyspace 'lost'") == true)
      #expect(run?.message == started?.message)
    }
  }
}
