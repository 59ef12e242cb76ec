import Foundation
import KVBase
import KVCommand
import KVCommandLine
import KVJSONForms
import KVSaga
import TestSupport
import Testing

@testable import Loopback
@testable import kvctl

@Suite(.ownProcess) struct TransactionFileTests {
  @Test func everyFormIsParsed() throws {
    let text = """
      {"compare": [{"key": "a", "exists": true}, {"key": "a", "op": ">=", "number": -3},
                   {"key": "a", "version": 7}, {"key": "/w==", "key_base64": true, "value": ""}],
       "then": [{"put": {"key": "a", "value": 1, "ttl": "1m", "if_absent": true}},
                {"add": {"key": "a", "delta": "-2", "minimum": 0, "ttl": 5, "keep_ttl": true}},
                {"append": {"key": "a", "value": "x", "keep_ttl": true}}, {"delete": {"key": "a"}},
                {"expire": {"key": "a", "ttl": "1ms"}}, {"persist": {"key": "a"}}],
       "else": [{"get": {"key": "a"}}, {"delete_range": {"from": "a", "to": "c"}},
                {"range": {"prefix": "a", "limit": 2, "descending": true}}]}
      """
    let parsed = try TransactionFile().parse(text)
    let comparisons: [Comparison] = [
      .init("a", .notEqual, .version(.zero)), .init("a", .greaterOrEqual, .number(-3)),
      .init("a", .equal, .version(LogIndex(7))), .init(Bytes([255]), .equal, .value("")),
    ]
    let then: [TransactionOperation] = [
      .mutate("a", .put(value: "1", condition: .ifAbsent), .timeToLive(milliseconds: 60_000)),
      .mutate("a", .add(delta: -2, minimum: 0), .timeToLiveIfNone(milliseconds: 5000)),
      .mutate("a", .append(suffix: "x"), .keep), .mutate("a", .delete(), .standard),
      .setLifetime("a", .timeToLive(milliseconds: 1)), .setLifetime("a", .permanent),
    ]
    let otherwise: [TransactionOperation] = [
      .get("a"), .deleteRange(KeyRange(from: "a", to: "c")),
      .range(KeyRange(prefix: "a"), limit: 2, descending: true, keysOnly: false),
    ]
    #expect(parsed == Transaction(comparisons: comparisons, then: then, otherwise: otherwise))
  }

  @Test(arguments: [
    (#"value("a") = "1""#, "expected a JSON object"),
    ("{\n\"comapre\": []}", "line 2, comapre: a transaction has an unknown field 'comapre': did"),
    ("{\"then\": [\n{\"putt\": {}}]}", "line 2, then[0].putt"),
    (#"{"then": [{"get": {"key": "a"}, "delete": {"key": "a"}}]}"#, "exactly one"),
    (#"{"then": [{"get": {"keyspace": "x", "key": "a"}}]}"#, "-k NAME"),
    (#"{"then": [{"delete_range": {}}]}"#, "either the field prefix"),
    (#"{"then": [{"delete_range": {"prefix": "a", "to": "b"}}]}"#, "either the field prefix"),
    (#"{"then": [{"delete": {"key": "a", "ttl": 1}}]}"#, "unknown field 'ttl'"),
    (#"{"then": [{"put": {"key": "a", "value": 1, "lease": "7"}}]}"#, "expected NUMBER@KEY"),
    (#"{"then": [{"add": {"key": "a", "delta": 1, "lease": "7@a", "ttl": 1}}]}"#, "with ttl"),
    (#"{"then": [{"expire": {"key": "a", "ttl": 0}}]}"#, "at least 1 ms"),
    (#"{"compare": [{"key": "a", "op": "<", "exists": true}]}"#, "unknown field 'op'"),
    (#"{"compare": [{"key": "a", "op": "~", "value": ""}]}"#, "unknown operator"),
    (#"{"compare": [{"key": "a", "version": -1}]}"#, "cannot be negative"),
  ])
  func mistakesAreExplained(text: String, message: String) {
    let problem = #expect(throws: SagaProblem.self) { try TransactionFile().parse(text) }
    #expect(problem?.description.contains(message) == true, "\(problem?.description ?? "")")
  }
}

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct TransactionCommandTests {
  private let temporary: TemporaryDirectory
  private var file: URL { temporary.url.appending(path: "file") }

  init() throws { temporary = try TemporaryDirectory() }

  private static func result(_ results: [OperationResult], succeeded: Bool = true) -> CommandResult
  {
    .transaction(
      TransactionResult(
        version: LogIndex(9), succeeded: succeeded, elapsedMilliseconds: 0, results: results))
  }

  private func start(
    _ result: @escaping @Sendable (Transaction) -> CommandResult
  ) async throws -> LoopbackServer {
    let server = try await LoopbackServer.start()
    server.shared.withLock {
      $0.clusterVersion = .second
      $0.transaction = result
    }
    return server
  }

  private func run(_ words: [String], _ server: LoopbackServer) async -> ExitCode {
    await Kvctl.run(words + ["--endpoints", server.endpoint])
  }

  @Test(arguments: [true, false]) func theExitCodeShowsTheBranch(succeeded: Bool) async throws {
    let server = try await start { _ in Self.result([], succeeded: succeeded) }
    defer { server.stop() }
    try #"{"else": [{"delete": {"key": "a"}}]}"#.write(
      to: file, atomically: false, encoding: .utf16)
    #expect(await run(["txn", file.path], server) == (succeeded ? .ok : .conflict))
    #expect(await run(["txn", file.path, "--max-age", "1s"], server) == .usage)
    #expect(await run(["txn", file.path, "--consistency", "stale"], server) == .usage)
  }

  @Test func aMissingKeyExitsWithThree() async throws {
    let server = try await start { Self.result([$0.isReadOnly ? .record(nil) : .count(0)]) }
    defer { server.stop() }
    for words in [
      ["ttl", "a"], ["expire", "a", "1s"], ["persist", "a"], ["get", "a", "--meta"],
    ] {
      #expect(await run(words, server) == .notFound, "\(words)")
    }
    #expect(await run(["ttl", "a", "-k", "carts"], server) == .notFound)
    #expect(await run(["put", "a", "v", "-k", "carts"], server) == .ok)
    #expect(await run(["ttl", "a", "-k", "carts"], server) == .ok)
    #expect(await run(["persist", "a", "-k", "carts"], server) == .usage)
    #expect(await run(["keyspace", "create", "a", "--pinned", "--mode", "ap"], server) == .usage)
  }

  /// The server accepts only one key at a time, as if the values were large.
  @Test func anExportMakesNoRecordPermanent() async throws {
    let server = try await start { transaction in
      guard transaction.then.count == 1, case .get(let key) = transaction.then[0] else {
        return .transactionRefused(.tooLarge)
      }
      var record = Record(version: LogIndex(1), value: "v")
      record.deadline = key == "expiring" ? 60_000 : 0
      record.lease = key == "leased" ? 5 : 0
      return Self.result([.record(key == "gone" ? nil : record)])
    }
    defer { server.stop() }
    let input = ["expiring", "gone", "leased", "plain"].map { #"{"key":"\#($0)","value":"v"}"# }
    try input.joined(separator: "\n").write(to: file, atomically: false, encoding: .utf8)
    #expect(await run(["import", file.path], server) == .ok)
    #expect(await run(["export", file.path], server) == .ok)
    let lines = try String(contentsOf: file, encoding: .utf8).split(separator: "\n")
    #expect(lines.count == 2 && lines.last == #"{"key":"plain","value":"v"}"#)
    #expect(lines.first?.hasPrefix(#"{"key":"expiring","value":"v","expires_at_ms":"#) == true)
  }
}
