import Foundation
import KVAccess
import KVBase
import KVClientCore
import KVCommand
import KVFrontEnd
import KVHTTP
import KVHTTPAPI
import KVLoop
import KVWire
import TestSupport
import Testing

@testable import Loopback

/// The server has 1,100 keys, which are two pages, and loses cuts after their first call.
@Suite(.ownProcess, .timeLimit(.minutes(2))) struct LostCutTests {
  private func withServer(losses: Int, _ body: (LoopbackServer) async throws -> Void) async throws {
    let server = try await LoopbackServer.startWithCuts(keys: 1100, losses: losses)
    defer { server.stop() }
    try await body(server)
    #expect(server.cuts.losses == 0)
  }

  private func run(_ script: String, _ server: LoopbackServer) async throws -> String {
    let folder = try TemporaryDirectory()
    defer { withExtendedLifetime(folder) {} }
    let environment = ["KVCTL_ENDPOINTS": server.endpoint, "KVCTL_TIMEOUT": "1m"]
    let shell = try TestProgram.bash(["-c", script], environment: environment, in: folder.path)
    return try await shell.runOnOwnThread(errors: .discarded).text
      .split(separator: "\n").joined(separator: " ")
  }

  private func send(
    _ method: String, _ path: String, query: String = "", body: String = "",
    _ server: LoopbackServer
  ) async throws -> (status: UInt32, fields: [String: Any]) {
    let frontEnd = FrontEnd(
      FrontEnd.Node(endpoints: [server.endpoint], policy: { AccessPolicy(AccessTable(), .off) }))
    defer { frontEnd.closeClients() }
    let request = HTTPRequest(
      method: method, path: path, query: query, headers: [("content-type", "application/json")],
      isEncrypted: false, isLoopback: true, remote: "test")
    let admission = HTTPAPI(frontEnd: frontEnd).admit(request, on: server.loop)
    guard case .accept(_, _, _, _, let handler) = admission else { return (0, [:]) }
    let response: HTTPResponse = await handler(Array(body.utf8))
    let json: Any = try JSONSerialization.jsonObject(with: Data(response.body))
    return (response.status, try #require(json as? [String: Any]))
  }

  @Test(arguments: [(3, "1100 0"), (4, "5")])
  func aCountRestartsThreeTimes(losses: Int, expected: String) async throws {
    try await withServer(losses: losses) { server in
      let output: String = try await run("kvctl scan --count; echo $?", server)
      #expect(output == expected)
    }
  }

  @Test(arguments: ["", "$(seq -f --key=%g 10000 11099)"], [(3, "0 1100"), (4, "5 1")])
  func anExportToAFileRestartsThreeTimes(flags: String, test: (losses: Int, expected: String))
    async throws
  {
    try await withServer(losses: test.losses) { server in
      let script = "echo old >out; kvctl export out \(flags); echo $?; wc -l <out"
      let output: String = try await run(script, server)
      #expect(output == test.expected)
    }
  }

  /// The server's elapsed time is always 0, so the deadline is also the time that remains.
  @Test func anExportTakesLifetimesFromItsCut() async throws {
    try await withServer(losses: 0) { server in
      _ = await server.loop.result {
        server.data["10000"]?.deadline = ExpiryDeadline(3_600_000)
        server.data["10001"]?.lease = 7
        server.data["10002"]?.isCollection = true
      }
      let script = """
        before=$(date +%s); kvctl export out --allow-loss; after=$(date +%s); wc -l <out
        read=$(($(grep -oP 'expires_at_ms":\\K\\d+' out) / 1000 - 3600))
        echo $((before - 1 <= read && read <= after + 1))
        """
      let output: String = try await run(script, server)
      #expect(output == "1098 1")
    }
  }

  /// A transaction would read the keys again, outside the cut.
  @Test(arguments: ["export out", "export out --key 10000 --key 10001", "get 10000 10001 --meta"])
  func aLaggingMapDoesNotBypassTheCut(command: String) async throws {
    try await withServer(losses: 0) { server in
      server.shared.withLock {
        $0.adjustMap = { $0.version = .oldestServed }
        $0.transaction = { _ in .transactionRefused(.tooLarge) }
      }
      let output: String = try await run("kvctl \(command) >printed; echo $?", server)
      #expect(output == "0" && server.cuts.requests.contains(where: \.includesLifetimes))
    }
  }

  @Test func anExportToAPipeDoesNotRestart() async throws {
    try await withServer(losses: 1) { server in
      let output: String = try await run("kvctl export - | cat >out; echo $PIPESTATUS", server)
      #expect(output == "5")
      #expect(server.cuts.count(of: .open) == 1)
    }
  }

  @Test func moreKeysThanAMultiGetTakesShareOneCut() async throws {
    try await withServer(losses: 0) { server in
      let last: Int = 10000 + ClientLimits.multiGetKeys
      let script = "kvctl export out $(seq -f --key=%g 10000 \(last)) 2>&1; echo $?"
      let output: String = try await run(script, server)
      #expect(output == "kvctl: key '11100' not found 3")
      #expect(Set(server.cuts.requests.map(\.reader)).count == 1)
    }
  }

  @Test(arguments: ["simple", "table"])
  func aScanPrintsTheTokenAfterItsLastRecord(form: String) async throws {
    try await withServer(losses: 1) { server in
      let script = """
        kvctl scan -o \(form) >out 2>error; echo $?
        kvctl scan --token "$(sed 's/.*--token //' error)" >>out; echo $?
        grep -c ^1 out
        """
      let output: String = try await run(script, server)
      #expect(output == "4 0 1100")
    }
  }

  @Test func aPrintedTokenKeepsItsCut() async throws {
    try await withServer(losses: 0) { server in
      let script = """
        kvctl scan --limit 9 >out 2>error
        kvctl scan --token "$(sed 's/.*--token //' error)" >>out; wc -l <out
        """
      let output: String = try await run(script, server)
      #expect(output == "1100")
      #expect(server.cuts.count(of: .open) == 1 && server.cuts.count(of: .release) == 0)
      // The output may have blocked for long, so the token's lifetime starts when it is printed.
      #expect(server.cuts.count(of: .renew) == 1)
    }
  }

  @Test func aPrefixDeletionNeedsNoCut() async throws {
    try await withServer(losses: 0) { server in
      let output: String = try await run("kvctl del --prefix 1000 >out; echo $?", server)
      let deletion = try await send("DELETE", "/v1/kv/default", query: "prefix=1001", server)
      #expect(output == "0" && deletion.status == 200 && server.cuts.requests.isEmpty)
    }
  }

  @Test func anExpiredHTTPScanHasATokenForTheRest() async throws {
    try await withServer(losses: 1) { server in
      var query: String = "limit=1000"
      var pages: [String] = []
      for _ in 0..<3 {
        let (status, fields) = try await send("GET", "/v1/kv/default", query: query, server)
        pages.append("\(status) \(fields["code"] ?? (fields["records"] as? [Any])?.count ?? 0)")
        query = "limit=1000&token=\(fields["next"] as? String ?? "")"
      }
      #expect(pages == ["200 1000", "410 scan_expired", "200 100"])
    }
  }

  @Test(arguments: [(128, 1), (129, 3), (1024, 3)])
  func anHTTPBatchTakesFewRounds(keys: Int, rounds: Int) async throws {
    try await withServer(losses: 0) { server in
      let body = "{\"keys\": \((10000..<10000 + keys).map { "\($0)" })}"
      let (_, fields) = try await send("POST", "/v1/batch-get/default", body: body, server)
      #expect((fields["records"] as? [Any])?.count == keys)
      #expect(server.cuts.requests.count { $0.step != .release } == rounds)
    }
  }

  @Test func anHTTPBatchOfLargeValuesTakesShortStepsInOneCut() async throws {
    try await withServer(losses: 0) { server in
      let refusals = Locked(0)
      server.shared.withLock {
        $0.failure = { request in
          guard case .read(.multiGet) = request.body, refusals.withLock({ $0 }) == 0 else {
            return nil
          }
          refusals.withLock { $0 += 1 }
          return Failure(.resourceExhausted, .none, notStarted: true, "too large")
        }
      }
      let body = "{\"keys\": \((10000..<10100).map { "\($0)" })}"
      let (_, fields) = try await send("POST", "/v1/batch-get/default", body: body, server)
      #expect((fields["records"] as? [Any])?.count == 100)
      #expect(server.cuts.count(of: .locate) == 1)
    }
  }

  @Test(arguments: [3, 4]) func anHTTPBatchRestartsWithOneCutForAllSteps(losses: Int) async throws {
    try await withServer(losses: losses) { server in
      let body = "{\"keys\": \((10000..<10200).map { "\($0)" })}"
      let (status, fields) = try await send("POST", "/v1/batch-get/default", body: body, server)
      #expect(status == (losses == 3 ? 200 : 503))
      #expect((fields["records"] as? [Any])?.count == (losses == 3 ? 200 : nil))
      #expect(server.cuts.count(of: .locate) == 4 && server.cuts.count(of: .open) == 0)
    }
  }
}
