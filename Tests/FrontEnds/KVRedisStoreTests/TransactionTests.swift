import KVBase
import KVCommand
import TestSupport
import Testing

@Suite(.ownProcess) struct TransactionTests {
  private func setBeforeNextWrite(_ key: Bytes, in fixture: Fixture) {
    fixture.change {
      $0.beforeWrite = { state in
        state.apply(Transaction(then: [.mutate(key, .put(value: "10"), .standard)]))
        return nil
      }
    }
  }

  @Test func aConflictIsEvaluatedAgain() async throws {
    let fixture = try Fixture()
    setBeforeNextWrite("a", in: fixture)
    #expect(try await fixture.pipeline(["INCRBYFLOAT a 1.5", "GET a"]) == ["11.5", "11.5"])
  }

  @Test func aRateLimiterHasNoConflicts() async throws {
    var fixture = try Fixture()
    setBeforeNextWrite("a", in: fixture)
    #expect(try await fixture.exec(["INCR a", "EXPIRE a 5"]) == "[:11 :1]")
    #expect(fixture.writes == 1)
  }

  @Test func aKeptExpiryIsRead() async throws {
    var fixture = try Fixture()
    try await fixture.pipeline(["SET a 1 EX 5"])
    #expect(try await fixture.exec(["SET a 2 KEEPTTL", "TTL a"]) == "[OK :5]")
  }

  @Test(arguments: [
    (["SET other 1"], "[OK]"), (["SET present 1"], "aborted"), (["EXPIRE present 5"], "aborted"),
    (["DEL present"], "aborted"), (["SET absent 1"], "aborted"), (["DEL absent"], "[OK]"),
    (["SET absent 1", "GET absent", "DEL absent"], "aborted"),
  ])
  func watchNoticesChanges(between: [String], expected: String) async throws {
    var fixture = try Fixture()
    try await fixture.pipeline(["SET present 1"])
    #expect(await fixture.watch("present absent") == "OK")
    try await fixture.pipeline(between)
    #expect(await fixture.watch("present absent") == "OK")
    #expect(try await fixture.exec(["SET result 1"]) == expected)
  }

  @Test func watchGuardsTheCommit() async throws {
    var fixture = try Fixture()
    #expect(await fixture.watch("a") == "OK")
    setBeforeNextWrite("a", in: fixture)
    #expect(try await fixture.exec(["SET b 1"]) == "aborted")
    #expect(try await fixture.pipeline(["GET b"]) == ["null"])
  }

  @Test func watchAbortsWithoutHistory() async throws {
    var fixture = try Fixture()
    #expect(await fixture.watch("a") == "OK")
    try await fixture.pipeline(["SET other 1"])
    fixture.change { $0.hasHistory = false }
    #expect(try await fixture.exec(["SET b 1"]) == "aborted")
  }

  @Test func execNeverRunsUnguarded() async throws {
    var fixture = try Fixture()
    #expect(await fixture.watch((0...128).map { "k\($0)" }.joined(separator: " ")) == "-ERR")
    #expect(try await fixture.exec(["SET b 1"]) == "-EXECABORT")
    #expect(await fixture.watch("a") == "OK")
    #expect(try await fixture.exec(["SET b 1"], database: 1) == "-ERR")
    #expect(fixture.writes == 0)
  }
}
