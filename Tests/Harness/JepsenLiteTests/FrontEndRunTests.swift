import KVBase
import KVCommandLine
import Testing

@testable import JepsenCluster
@testable import JepsenRun

@Suite struct FrontEndRunTests {
  private func arguments(_ flags: String) throws -> RunArguments {
    try RunArguments("--out out \(flags)".split(separator: " ").map(String.init)) { _ in nil }
  }

  @Test(arguments: [
    ("--via http", 2000), ("--via redis", 4000), ("--via redis --timeout 2", 2000),
    ("--workload queue --redeliver", 4000),
  ])
  func aReplayKeepsTheFrontEndAndTheTimeout(flags: String, milliseconds: Int) throws {
    let first = try arguments(flags)
    let stored = StoredCommand.arguments(first.command.dropFirst("jepsen-lite run".count))
    #expect(try RunArguments(stored) { _ in nil } == first)
    #expect(first.frontEnd != nil && first.timeoutMilliseconds == milliseconds)
  }

  @Test(arguments: ["a b", "a!b", "a\n\"$b", "--force"])
  func aReplayKeepsAnyPath(path: String) throws {
    let first = try RunArguments(["--out=\(path)"]) { _ in nil }
    let stored = StoredCommand.arguments(first.command.dropFirst("jepsen-lite run".count))
    #expect(try RunArguments(stored) { _ in nil } == first)
  }

  @Test(arguments: [
    "--via grpc", "--via http --workload watch", "--via redis --workload locks",
    "--via redis --mode ap", "--via http --system etcd --bin bin",
    "--via etcd --mode ap", "--via etcd --workload transfers",
    "--via http --workload queue", "--via redis --redeliver",
  ])
  func runsThatAFrontEndCannotExpressAreRefused(flags: String) {
    #expect(throws: UsageError.self) { try arguments(flags) }
  }

  @Test func framesOfAFrontEndAreNeverDuplicatedOrReordered() {
    let abilities = ClusterCapabilities(
      nodes: 3, hasFramedLinks: true, usesFaultLibrary: true, forwardsAsClient: true)
    #expect(NemesisCatalog.problem(["flip-bytes", "mix"], abilities) == nil)
    #expect(NemesisCatalog.problem(["duplicate"], abilities)?.contains("--via") == true)
  }

  @Test func onlyTheOutcomeFieldRejectsAnHTTPRequest() {
    func outcome(_ status: Int, _ body: String) -> CallResult.Outcome {
      KVHTTPClient.result(ofRead: HTTPResponse(status: status, body: Array(body.utf8))).outcome
    }
    #expect(outcome(503, #"{"outcome":"rejected","detail":"x"}"#) == .refused("x"))
    #expect(outcome(503, #"{"outcome":"unknown","detail":"x"}"#) == .unknown("x"))
    #expect(outcome(503, "starting") == .unknown("HTTP status 503"))
    #expect(outcome(412, #"{"outcome":"rejected","code":"condition_failed"}"#) == .mismatch)
    #expect(outcome(404, #"{"outcome":"rejected","code":"key_not_found"}"#) == .done)
    #expect(
      outcome(404, #"{"outcome":"rejected","code":"not_found","detail":"x"}"#) == .refused("x"))
  }

  @Test func onlyADocumentedCodeRejectsARedisCommand() {
    func outcome(_ reply: RedisReply) -> CallResult.Outcome {
      KVRedisClient.result(of: .replace(key: "k", .init(version: 0), new: "v"), reply: reply)
        .outcome
    }
    #expect(outcome(.array([.status("OK")])) == .done && outcome(.null) == .mismatch)
    #expect(outcome(.error("TRYAGAIN x")) == .refused("TRYAGAIN x"))
    #expect(outcome(.array([.error("UNKNOWN x")])) == .unknown("UNKNOWN x"))
    #expect(outcome(.error("ERR x")) == .unknown("ERR x"))
  }

  @Test func aRedisReplyIsCompleteOnlyWithItsLastByte() {
    let bytes = Array("*5\r\n+OK\r\n-ERR x\r\n:-7\r\n$-1\r\n$3\r\na\r\n\r\n".utf8)
    var parser = RedisReplyParser()
    for byte in bytes.dropLast() {
      guard case .more = parser.feed(Bytes([byte])) else {
        Issue.record("the reply ended early")
        return
      }
    }
    guard case .complete(let reply) = parser.feed(Bytes("\n")) else {
      Issue.record("the reply did not end")
      return
    }
    #expect(reply == .array([.status("OK"), .error("ERR x"), .integer(-7), .null, .text("a\r\n")]))
  }

  @Test(arguments: ["\n", "?\r\n", "$-2\r\n", "$1\r\nabc", "*1\r\n*0\r\n", "+OK\r\n+OK\r\n"])
  func aMalformedRedisReplyIsDetected(text: String) {
    var parser = RedisReplyParser()
    if case .broken = parser.feed(Bytes(text)) { return }
    Issue.record("the reply was accepted")
  }
}
