import KVBase
import KVLoop
import KVTLS
import TestSupport
import Testing

/// Tests against the `openssl` program, which also presents certificates that kvstore won't load.
@Suite(.ownProcess, .timeLimit(.minutes(1))) struct OpenSSLInteropTests {
  let pki: TestPKI
  init() throws { pki = try TestPKI() }

  private func withClient(
    _ options: String, _ body: (Program, Endpoint) async throws -> Void
  ) async throws {
    try await withLoop { loop in
      let server = try await TestServer(loop, tls: pki.context("node"))
      let client = try pki.openssl(
        "s_client -connect \(server.address) -CAfile ca.crt -verify_return_error \(options)")
      defer { client.finish() }
      try await body(client, server.accepted())
    }
  }

  private func withServer(
    _ options: String, host: String = "127.0.0.1", certificate: String? = nil,
    _ body: (Program, Endpoint) async throws -> Void
  ) async throws {
    let server = try pki.openssl("s_server -accept 127.0.0.1:0 -naccept 1 \(options)")
    defer { server.finish() }
    let text = server.read(until: "ACCEPT 127.0.0.1:")
    let port = try #require(text.split(separator: ":").last.flatMap { UInt16($0.dropLast()) })
    try await withLoop { loop in
      let target = HostPort(host: host, port: port)
      try await body(server, Endpoint.connect(loop, target, tls: pki.context(certificate)))
    }
  }

  @Test(arguments: [
    ("-tls1_3", "TLS_AES_128_GCM_SHA256"), ("-tls1_2", "ECDHE-ECDSA-AES128-GCM-SHA256"),
  ])
  func aClientIsServedWithoutTickets(version: String, cipher: String) async throws {
    try await withClient("\(version) -cert user.crt -key user.key") { client, accepted in
      try client.send("marco\n")
      #expect(client.read(until: "marco").contains(cipher))
      #expect(try await accepted.with { $0.peerIdentity?.commonName } == "alice")
      try await accepted.with { $0.closeAfterFlush() }
      // `s_client` prints "closed" only after `close_notify`.
      let output = client.read(until: "\nclosed")
      #expect(output.contains("\nclosed"))
      #expect(!output.contains("session ticket"))
      #expect(version == "-tls1_3" || output.contains("Session-ID: \n"))
    }
  }

  @Test(arguments: [
    ("-cert expired.crt -key expired.key", "expired at", "certificate expired"),
    ("-cert future.crt -key future.key -tls1_2", "not yet valid", "bad certificate"),
    ("-cert foreign.crt -key foreign.key -tls1_2", "unknown CA", "unknown ca"),
    ("-tls1_1 -cipher ALL:@SECLEVEL=0", "no common TLS version", "protocol version"),
    ("-tls1_2 -cipher ECDHE-ECDSA-AES128-SHA256", "no common TLS version", "handshake failure"),
    ("-tls1_3 -groups ffdhe2048", "no common TLS version", "handshake failure"),
  ])
  func aClientIsRejected(options: String, message: String, alert: String) async throws {
    try await withClient(options) { client, accepted in
      #expect(client.read(until: alert).contains(alert))
      let failure = try await accepted.failure()
      #expect(failure.contains(message))
    }
  }

  @Test func renegotiationIsRefused() async throws {
    try await withClient("-tls1_2") { client, _ in
      try client.send("R\n")
      #expect(client.read(until: "no renegotiation").contains("no renegotiation"))
    }
  }

  @Test(arguments: [("-tls1_3", "localhost"), ("-tls1_2", "127.0.0.1")])
  func aServerIsUsedAndGetsOnlyNamesAsSNI(version: String, host: String) async throws {
    let options = "\(version) -cert node.crt -key node.key -CAfile ca.crt -Verify 1 -tlsextdebug"
    try await withServer(options, host: host, certificate: "user") { server, client in
      let output = server.read(until: "hello")
      #expect(output.contains("alice"))
      #expect(output.contains("\"server name\"") == (host == "localhost"))
      try server.send("polo\n")
      #expect(await client.receives("polo\n"))
    }
  }

  @Test(arguments: [
    ("-cert expired.crt -key expired.key", "(CN=old) expired at 2002-01-01"),
    ("-cert future.crt -key future.key", "not yet valid"),
    ("-cert node.crt -key node.key -Verify 1", "requires a client certificate"),
  ])
  func aServerFailureIsNamed(options: String, message: String) async throws {
    try await withServer(options) { _, client in
      let failure = try await client.failure()
      #expect(failure.contains(message))
      #expect(await client.isCertificateRejected() == options.contains("-Verify"))
    }
  }
}
