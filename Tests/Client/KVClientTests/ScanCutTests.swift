import KVBase
import KVClientCore
import KVCommand
import TestSupport
import Testing

@testable import KVClient
@testable import Loopback

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct ScanCutTests {
  private let polling = Polling(times: 10_000, every: .milliseconds(2))

  @Test func aLostCutFailsTheScanUntilItIsResumed() async throws {
    let server = try await LoopbackServer.startWithCuts(keys: 5, losses: 2)
    defer { server.stop() }
    let scan: Scan = try Client(endpoints: [server.endpoint]).scan(pageSize: 2)
    var iterator: Scan.Iterator = scan.makeAsyncIterator()
    #expect(try await iterator.next()?.keyText == "10000")
    #expect(try await iterator.next()?.keyText == "10001")
    // A plain retry must not continue in another cut.
    await #expect(throws: KVError.self) { try await iterator.next() }
    let error: KVError? = await #expect(throws: KVError.self) { try await iterator.next() }
    #expect(error?.kind == .scanExpired && error?.outcome == .rejected)
    var rest: [String?] = []
    for try await entry in scan.resumed(at: try #require(error?.scanToken)) {
      rest.append(entry.keyText)
    }
    #expect(rest == ["10002", "10003", "10004"])
    #expect(server.cuts.count(of: .open) == 2)
  }

  @Test func anAbandonedIteratorReleasesItsCut() async throws {
    let server = try await LoopbackServer.startWithCuts(keys: 5)
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    for try await _ in client.scan(pageSize: 2) { break }
    #expect(try await polling.suspend { server.cuts.count(of: .release) == 1 })
    await client.close()
  }

  @Test func aKeeperRenewsItsCutAndLeavesItToAToken() async throws {
    let server = try await LoopbackServer.startWithCuts(keys: 5)
    defer { server.stop() }
    let client = try Client(endpoints: [server.endpoint])
    let outcome: Outcome = await client.perform(.scan(ScanQuery(limit: 2)), CallOptions())
    guard case .page(let page) = outcome, let cut: ReadCut = page.cut else {
      throw KVError(outcome)
    }
    do {
      let keeper = CutKeeper(cut, client, CallOptions(), interval: .milliseconds(2))
      #expect(try await polling.suspend { server.cuts.count(of: .renew) >= 3 })
      await keeper.handOver()
    }
    // A release would precede this request.
    _ = try await client.get("10000")
    #expect(server.cuts.count(of: .release) == 0)
  }
}
