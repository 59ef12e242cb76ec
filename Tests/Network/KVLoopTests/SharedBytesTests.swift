import KVBase
import TestSupport
import Testing

@testable import KVLoop

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct SharedBytesTests {
  @Test(arguments: [false, true])
  func sharedAndOwnBytesKeepTheirOrderUntilTheEnd(usesTLS: Bool) async throws {
    let pki = try TestPKI()
    try await withLoop { loop in
      let server = try await TestServer(loop, tls: pki.context("node"), echoes: false)
      let client = await Endpoint.connect(
        loop, server.address, tls: usesTLS ? try pki.context("user") : nil)
      let accepted = try await server.accepted()
      try #require(await accepted.receives("hello"))
      let budget = RequestBudget()
      let bodies = [10, 100_000, 0, 10, 100_000].map { payload($0, seed: 1) }
      try await accepted.with { connection in
        let port = PortBuffers(budget)
        for body in bodies {
          connection.write("<", shared: PortBuffers.SharedBytes(body, of: port))
          connection.write(">")
        }
        connection.closeAfterFlush(within: .seconds(30))
      }
      let expected = bodies.flatMap { Array("<".utf8) + $0.array + Array(">".utf8) }
      #expect(await client.receives(Bytes(expected)))
      #expect(budget.usedBytes == 0)
    }
  }

  @Test func anExcessClosesTheConnectionsThatKeepSharedBytes() {
    let budget = RequestBudget(bufferLimit: 3 << 20)
    let port = PortBuffers(budget)
    let bytes = Bytes([UInt8](repeating: 0, count: 2 << 20))
    var kept: [Int: PortBuffers.SharedBytes] = [0: PortBuffers.SharedBytes(bytes, of: port)]
    kept[1] = kept[0]
    for reader in 0..<2 {
      PortBuffers.Share(of: port) { kept[reader] = nil }.setUnsent(own: 0, shared: bytes.count)
    }
    #expect(budget.closedConnections == 0)
    let next = PortBuffers.SharedBytes(bytes, of: port)
    #expect(budget.closedConnections == 2 && budget.usedBytes < 3 << 20)
    withExtendedLifetime(next) {}
  }
}
