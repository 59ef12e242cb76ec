import KVBase
import TestSupport
import Testing

@testable import KVLoop

@Suite(.ownProcess) struct NameResolverTests {
  private func address(_ host: String, _ port: UInt16) throws -> SocketAddress {
    try #require(SocketAddress(numeric: host, port: port))
  }

  @Test func aRememberedAddressIsUsedWhileLookupsFail() async throws {
    try await withLoop { loop in
      let target = HostPort(host: "no-such-host.invalid", port: 1)
      let worker = EchoWorker(loop)
      let port = try await worker.listen().port
      let known = try address("127.0.0.1", port)
      await loop.on { loop.resolver.record([known], of: target) }
      _ = try await TestClient.open(loop, target)
      while await loop.on({ loop.resolver.hasPendingLookups }) {
        try await Task.sleep(for: .milliseconds(10))
      }
      _ = try await TestClient.open(loop, target)
    }
  }

  @Test func anAbandonedAttemptMakesTheNextOneTryAnotherAddress() async throws {
    try await withLoop { loop in
      let target = HostPort(host: "no-such-host.invalid", port: 1)
      let workers = [EchoWorker(loop), EchoWorker(loop)]
      let first = try address("127.0.0.1", await workers[0].listen().port)
      let second = try address("127.0.0.1", await workers[1].listen().port)
      await loop.on {
        loop.resolver.record([first, second], of: target)
        Connection.connect(loop: loop, to: target, handler: EventRecorder()).close()
        // A new lookup must not restore the original order.
        loop.resolver.record([first, second], of: target)
      }
      let client = try await TestClient.open(loop, target)
      #expect(await loop.on { client.connection.remoteAddress } == second.description)
    }
  }

  @Test func aBriefConnectionMakesTheNextOneTryAnotherAddress() async throws {
    try await withLoop { loop in
      let target = HostPort(host: "no-such-host.invalid", port: 1)
      let workers = [EchoWorker(loop), EchoWorker(loop)]
      let first = try address("127.0.0.1", await workers[0].listen().port)
      let second = try address("127.0.0.1", await workers[1].listen().port)
      await loop.on { loop.resolver.record([first, second], of: target) }
      for expected in [first, second, first] {
        let client = try await TestClient.open(loop, target)
        #expect(await loop.on { client.connection.remoteAddress } == expected.description)
        await loop.on { client.connection.close() }
      }
    }
  }

  @Test func anUnresponsiveAddressGivesWayWithinOneAttempt() async throws {
    try await withLoop { loop in
      // The kernel ignores connection requests while the listener's queue is full.
      let full = try LoopbackSocket(backlog: 0)
      defer { full.close() }
      var fillers: [TestClient] = []
      for _ in 0..<3 { fillers.append(await TestClient.start(loop, full.address)) }
      let target = HostPort(host: "no-such-host.invalid", port: 1)
      let worker = EchoWorker(loop)
      let silent = try address("127.0.0.1", full.address.port)
      let working = try address("127.0.0.1", await worker.listen().port)
      await loop.on { loop.resolver.record([silent, working], of: target) }
      let client = try await TestClient.open(loop, target)
      #expect(await loop.on { client.connection.remoteAddress } == working.description)
      withExtendedLifetime(fillers) {}
    }
  }

  @Test func aLinkLocalAddressKeepsItsZone() throws {
    #expect(try address("fe80::1%lo", 7401).description == "[fe80::1%lo]:7401")
    #expect(try address("::1", 7401).description == "[::1]:7401")
  }
}
