import KVBase
import KVCommand
import KVNodeContract
import KVState
import Testing

@testable import KVCPEngine
@testable import KVSaga

@Suite struct ResolvedSagaLogTests {
  private static func lines(
    of count: Int, at seconds: UInt64, _ log: inout ResolvedSagaLog
  ) -> [String] {
    var step = SagaOperation(KeyspaceID(100), "a\nb", .add(delta: 1), role: .pivot)
    step.name = "pay"
    var record = SagaRecord(
      SagaID(createdMilliseconds: 1, name: "one"), digest: 1, [step],
      run: SagaRun(coordinator: GroupID(1), index: LogIndex(1)), milliseconds: 1)
    record.state = .ended(.resolved)
    var updates = SagaUpdates()
    updates.records = Array(repeating: record, count: count)
    var map = ClusterMap.empty
    map.keyspaces = [KeyspaceDescriptor(id: KeyspaceID(100), name: "bank", mode: .cp)]
    var outputs = NodeOutputs()
    log.report(updates, in: map, now: Instant(nanoseconds: seconds * 1_000_000_000), &outputs)
    return outputs.events.compactMap { event -> String? in
      guard case .note(.warning, let text) = event else { return nil }
      return text
    }
  }

  @Test func everySagaOfABurstIsLoggedWithItsKeys() {
    var log = ResolvedSagaLog()
    let line: String =
      "saga 'one' ended as resolved: some of its effects may remain; "
      + "step 'pay' has key 'a\\nb' in keyspace 'bank'"
    #expect(Self.lines(of: 100, at: 1, &log) == Array(repeating: line, count: 100))
  }

  @Test func theRestOfAFloodIsCounted() throws {
    var log = ResolvedSagaLog()
    let logged: Int = Self.lines(of: 5000, at: 1, &log).count
    let later: [String] = Self.lines(of: 1, at: 3, &log)
    let next: String = try #require(later.first)
    #expect(logged < 5000)
    #expect(next.hasSuffix("(\(5000 - logged) similar messages suppressed)"))
  }
}
