import Glibc
import KVBase
import KVTLS
import TestSupport
import Testing

@testable import KVLoop

@Suite(.ownProcess, .timeLimit(.minutes(1))) struct TLSConnectionTests {
  let pki: TestPKI
  init() throws { pki = try TestPKI() }

  /// Runs `body` with a client and the server's side of their connection, after "hello" arrived.
  private func withPair(_ body: (Endpoint, Endpoint) async throws -> Void) async throws {
    try await withLoop { loop in
      let server = try await TestServer(loop, tls: pki.context("node"), echoes: false)
      let client = await Endpoint.connect(loop, server.address, tls: try pki.context("user"))
      let accepted = try await server.accepted()
      try #require(await accepted.receives("hello"))
      try await body(client, accepted)
    }
  }

  @Test(arguments: [(true, true), (true, false), (false, true)])
  func oneListenerServesBothKinds(usesTLS: Bool, asks: Bool) async throws {
    try await withLoop { loop in
      let server = try await TestServer(loop, tls: pki.context("node"), asksForCertificate: asks)
      let sent = payload(600_000, seed: 3)
      let client = await Endpoint.connect(
        loop, HostPort(host: "localhost", port: server.address.port),
        tls: usesTLS ? try pki.context("user") : nil, first: sent)
      #expect(await client.receives(sent))
      #expect(client.events.isOpened)
      let accepted = try await server.accepted()
      for side in [client, accepted] {
        #expect(try await side.with { $0.isEncrypted == usesTLS && $0.isLoopback })
      }
      #expect(try await client.with { $0.peerIdentity?.commonName } == (usesTLS ? "kvnode-1" : nil))
      #expect(
        try await accepted.with { $0.peerIdentity?.commonName } == (usesTLS && asks ? "alice" : nil)
      )
    }
  }

  @Test(arguments: [
    ("foreign", "user", "unknown CA (CN=other)", "rejected the certificate"),
    ("nameless", "user", "no subject alternative name", "lacks the host name"),
    ("node", "nameless", "wrong key usage", "wrong key usage"),
    ("user", "user", "wrong key usage", "wrong key usage"),
  ])
  func bothSidesNameTheCause(
    own: String, presented: String, atClient: String, atServer: String
  ) async throws {
    try await withLoop { loop in
      let server = try await TestServer(loop, tls: pki.context(own, trusting: "both"))
      let client = await Endpoint.connect(
        loop, HostPort(host: "localhost", port: server.address.port),
        tls: try pki.context(presented))
      let accepted = try await server.accepted()
      let messages = (try await client.failure(), try await accepted.failure())
      #expect(messages.0.contains(atClient))
      #expect(messages.1.contains(atServer))
      #expect(accepted.events.received.isEmpty)
    }
  }

  @Test func aRejectedClientReadsTheAlertWhileItIsSending() async throws {
    try await withLoop { loop in
      let server = try await TestServer(loop, tls: pki.context("node"))
      let client = await Endpoint.connect(
        loop, server.address, tls: try pki.context("foreign", trusting: "both"),
        first: Bytes([UInt8](repeating: 1, count: 8 << 20)))
      #expect(try await client.failure().contains("foreign.crt: unknown CA"))
      let accepted = try await server.accepted()
      #expect(try await accepted.failure().contains("(CN=kvnode-2) is signed by an unknown CA"))
      #expect(await client.isCertificateRejected())
      #expect(await !accepted.isCertificateRejected())
      #expect(accepted.events.received.isEmpty)
    }
  }

  @Test func aPlaintextServerIsNamedOnBothSides() async throws {
    try await withLoop { loop in
      let server = try await TestServer(loop, tls: nil)
      let client = await Endpoint.connect(loop, server.address, tls: try pki.context(nil))
      #expect(try await client.failure().contains("answered in plaintext"))
      #expect(try await server.accepted().failure().contains("the peer uses TLS"))
      #expect(!client.events.isOpened)
      await #expect(throws: LoopError.self) { try await TestServer(loop, tls: pki.context(nil)) }
    }
  }

  @Test(arguments: [true, false])
  func aServerThatDoesNotAnswerFailsTheHandshake(closes: Bool) async throws {
    try await withLoop { loop in
      let port = try await loop.on {
        try Listener(
          loop: loop, on: HostPort(host: "127.0.0.1", port: 0), connectionLimit: 1,
          handler: SilentServer(closes: closes)
        ).port
      }
      let client = await Endpoint.connect(
        loop, HostPort(host: "127.0.0.1", port: port), tls: try pki.context(nil),
        timeout: closes ? .seconds(20) : .milliseconds(100))
      let message = try await client.failure(closes ? .tls : .timedOut)
      #expect(message.contains(closes ? "TLS is enabled" : "timed out"))
    }
  }

  @Test func congestionPausingAndAFinalFlush() async throws {
    try await withPair { client, server in
      let sent = Bytes([UInt8](repeating: 9, count: 24 << 20))
      try await client.with { $0.pauseReading() }
      #expect(
        try await server.with {
          $0.write(sent)
          return $0.isCongested && !$0.hasDrained()
        })
      #expect(client.events.received.isEmpty)
      try await client.with { $0.resumeReading() }
      #expect(await eventually { server.events.drains == 1 })
      #expect(try await server.with { $0.hasDrained() })
      try await server.with {
        $0.write(sent)
        $0.write("end")
        $0.closeAfterFlush(within: .seconds(20))
      }
      #expect(await client.closeReason() == .endOfStream)
      #expect(client.events.received.count == 2 * sent.count + 3)
      #expect(await server.closeReason() == .requested)
    }
  }

  @Test func theOutputLimitApplies() async throws {
    try await withPair { client, server in
      try await client.with { $0.pauseReading() }
      try await server.with {
        $0.outputLimit = 1 << 20
        $0.write(Bytes([UInt8](repeating: 9, count: 24 << 20)))
      }
      guard case .outputLimit = await server.closeReason() else { throw TestFailure("no limit") }
    }
  }

  @Test(arguments: [true, false])
  func cleanAndTruncatedEndsOfTheStreamAreHandled(isTruncated: Bool) async throws {
    try await withLoop { loop in
      let server = try await TestServer(loop, tls: pki.context("node"))
      let session = try TLSSession(
        pki.context(nil), as: .client(host: "localhost"))
      _ = try session.handshake("")
      let raw = try LoopbackSocket(connectingTo: server.address.port)
      try raw.send(session.takeOutput().array)
      while try session.handshake(Bytes(raw.receive(atMost: 16384))) == nil {}
      try session.encrypt(Array("whole".utf8))
      if isTruncated { try session.encrypt(Array("partial".utf8)) } else { session.endOutput() }
      let wire = session.takeOutput()
      try raw.send(Array(wire.array.dropLast(isTruncated ? 1 : 0)))
      // The answer is sent even though `close_notify` arrived in the same read as the request.
      #expect(try session.decrypt(bytes: Bytes(raw.receive(atMost: 16384))).plaintext == "whole")
      let accepted = try await server.accepted()
      if isTruncated {
        raw.close()
        #expect(try await accepted.failure(.reset).contains("truncated"))
      } else {
        #expect(await accepted.closeReason() == .endOfStream)
        raw.close()
      }
      #expect(Bytes(accepted.events.received) == "whole")
    }
  }

  // MARK: Bounds

  @Test func handshakesAreBoundedInTimeAndBytes() async throws {
    try await withLoop { loop in
      let hasty = try await TestServer(loop, tls: pki.context("node"), timeout: .milliseconds(50))
      _ = await Endpoint.connect(loop, hasty.address, tls: nil, first: Bytes([22]))
      #expect(try await hasty.accepted().failure(.timedOut).contains("handshake timed out"))

      // Five full records of a ClientHello that declares 120 KiB.
      let server = try await TestServer(loop, tls: pki.context("node"))
      let record: [UInt8] = [22, 3, 1, 0x40, 0, 1, 1, 0xE0] + repeatElement(0, count: 16381)
      let flood = Bytes(Array(repeatElement(record, count: 5).joined()))
      _ = await Endpoint.connect(loop, server.address, tls: nil, first: flood)
      #expect(try await server.accepted().failure().contains("exceeds 65536 bytes"))
    }
  }

  @Test func aStalledHandshakeGivesUpItsSlot() async throws {
    try await withLoop { loop in
      let server = try await TestServer(loop, tls: pki.context("node"), handshakes: 1)
      let tls = try pki.context(nil)
      for _ in 0..<2 {
        _ = await Endpoint.connect(loop, server.address, tls: nil, first: Bytes([22]))
      }
      #expect(try await server.accepted(1).failure().contains("handshake limit reached (1)"))
      try await Task.sleep(for: .seconds(1))
      // A completed handshake frees its slot too.
      for _ in 0..<2 {
        #expect(await Endpoint.connect(loop, server.address, tls: tls).receives("hello"))
      }
      #expect(try await server.accepted(0).failure().contains("stalled"))
    }
  }

  @Test func aFloodOfHandshakesLeavesTimeForOtherWork() async throws {
    try await withLoop { loop in
      let server = try await TestServer(loop, tls: pki.context("rsa"))
      let tls = try pki.context(nil)
      let established = await Endpoint.connect(loop, server.address, tls: tls, first: "a")
      try #require(await established.receives("a"))
      let session = try TLSSession(tls, as: .client(host: "localhost"))
      _ = try session.handshake("")
      let hello = session.takeOutput()
      let flood = (0..<150).map { _ in Endpoint() }
      let (began, cpuBefore) = await loop.on {
        let clocks = (SystemClock.instant(), SystemClock.threadNanoseconds())
        for client in flood {
          Connection.connect(loop: loop, to: server.address, handler: client).write(hello)
        }
        return clocks
      }
      // A plaintext client closes when the server's answer arrives.
      let answered = { @Sendable in flood.count { $0.events.closeReason != nil } }
      try #require(await eventually { answered() > 0 })
      try await established.with { $0.write("b") }
      #expect(await established.receives("ab"))
      #expect(await eventually { answered() == flood.count })
      // Without the budget, the loop would be busy all the time. A slow or loaded machine only
      // lowers its share. The margin is for the loop's other work, such as the clients' sockets.
      let cpu = await loop.on { SystemClock.threadNanoseconds() } - cpuBefore
      let burst = UInt64(LoopLimits.handshakeBurstMilliseconds) * 1_000_000
      #expect(cpu < burst + (SystemClock.instant() - began).nanoseconds * 3 / 4)
    }
  }
}

/// Accepts connections, and either closes them or never reads from them.
private final class SilentServer: ListenerHandler, Sendable {
  private let closes: Bool
  init(closes: Bool) { self.closes = closes }

  func listener(_ listener: Listener, didRefuse error: LoopError) {}

  func listener(_ listener: Listener, didAccept connection: Connection) {
    guard !closes else { return }
    connection.handler = Endpoint()
    connection.pauseReading()
  }
}
