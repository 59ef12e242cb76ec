import Foundation
import KVBase
import KVCertificates
import KVClient
import KVCommandLine
import KVTLS
import KVWire
import TestSupport
import Testing

@testable import Loopback
@testable import kvctl

/// The client's certificates and tokens, with real TLS connections.
@Suite(.ownProcess, .timeLimit(.minutes(1))) final class ClientSecurityTests {
  private static let token = "kvt_" + String(repeating: "0123456789abcdef", count: 4)
  private let temporary: TemporaryDirectory
  private var folder: URL { temporary.url }
  private let certs: String

  init() throws {
    temporary = try TemporaryDirectory()
    certs = temporary.path + "/certs"
    try Self.createAuthority(certs)
  }

  private static func createAuthority(_ path: String) throws {
    try CertificateDirectory.create(
      path, nodes: [(NodeID(1), [try CertificateHost(parsing: "127.0.0.1")])])
  }

  private func startServer() async throws -> LoopbackServer {
    try await LoopbackServer.start(
      tls: try TLSContext(CertificateFiles(directory: certs).files(ofNode: NodeID(1))))
  }

  private func caller(_ server: LoopbackServer, _ security: Client.Security) async throws -> String?
  {
    try await Client(endpoints: [server.endpoint], security: security).authenticatedUser()
  }

  private func security(_ arguments: [String], token: String? = nil) throws -> Client.Security {
    let spec = CommandSpec("tool", "", examples: [], flags: SecurityFlags.client)
    return try SecurityFlags.security(
      Settings(spec, try spec.parse(arguments)),
      environment: token.map { ["KVCTL_TOKEN": $0] } ?? [:])
  }

  private func write(_ data: Data, to name: String) throws -> String {
    try data.write(to: folder.appending(path: name))
    return folder.appending(path: name).path
  }

  private func read(_ path: String) throws -> Data { try Data(contentsOf: URL(filePath: path)) }

  @Test func theDirectorySelectsTheCredential() async throws {
    try CertificateDirectory(certs).add(user: "alice")
    let server = try await startServer()
    defer { server.stop() }
    #expect(try await caller(server, .init(certificateDirectory: certs)) == "admin")
    #expect(try await caller(server, .init(certificateDirectory: certs, user: "alice")) == "alice")
    #expect(try await caller(server, .init(caFile: certs + "/ca.crt")) == nil)
    #expect(try await caller(server, .init(token: "kvt_1\n")) == "kvt_1")
    #expect(try security(["--certs-dir", certs], token: "kvt_1").description == "TLS, token")

    try CertificateDirectory(certs).add(user: "bob")
    try FileManager.default.removeItem(atPath: certs + "/user-admin.crt")
    let error = #expect(throws: UsageError.self) { try self.security(["--certs-dir", self.certs]) }
    #expect(error?.description.contains("(alice, bob)") == true)
    try FileManager.default.removeItem(atPath: certs + "/user-bob.crt")
    #expect(try security(["--certs-dir", certs]).description == "TLS, certificate of alice")
  }

  @Test func theUserFlagIsNotOverriddenByAnotherUsersCertificate() throws {
    let files = [
      "--certs-dir", certs, "--cert-file", certs + "/user-admin.crt", "--key-file",
      certs + "/user-admin.key",
    ]
    let error = #expect(throws: UsageError.self) { try self.security(files + ["--user", "alice"]) }
    #expect(error?.description.contains("certificate of 'admin'") == true)
    #expect(try security(files + ["--user", "admin"]).description == "TLS, certificate of admin")
  }

  @Test func aClientWithTLSSendsNothingToAPlaintextNode() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    await #expect(throws: KVError.self) {
      try await self.caller(server, .init(certificateDirectory: self.certs, token: Self.token))
    }
    #expect(server.shared.withLock { $0.credentials.isEmpty })
  }

  @Test(arguments: [true, false]) func aWrongCAIsNamed(_ trustsNode: Bool) async throws {
    let other = folder.path + "/other"
    try Self.createAuthority(other)
    let trusted = try read(other + "/ca.crt") + (trustsNode ? read(certs + "/ca.crt") : Data())
    let security = try security(["--certs-dir", other, "--ca-file", try write(trusted, to: "ca")])
    let server = try await startServer()
    defer { server.stop() }
    let error = await #expect(throws: KVError.self) { try await self.caller(server, security) }
    #expect(error?.kind == (trustsNode ? .permissionDenied : .unavailable))
    #expect(error?.message.contains("unknown CA") == true, "\(String(describing: error))")
  }

  @Test func aReloadAdoptsANewCAButNoOtherUser() async throws {
    let security = try Client.Security(certificateDirectory: certs)
    try CertificateDirectory(certs).rotateAuthority()
    try CertificateDirectory(certs).renew()
    try CertificateDirectory(certs).dropOldAuthorities()
    try CertificateDirectory(certs).add(user: "alice")
    try security.reloadCertificates()
    for type in ["crt", "key"] {
      _ = try write(try read("\(certs)/user-alice.\(type)"), to: "certs/user-admin.\(type)")
    }
    let error = #expect(throws: KVError.self) { try security.reloadCertificates() }
    #expect(error?.message.contains("from 'admin' to 'alice'") == true)
    let server = try await startServer()
    defer { server.stop() }
    #expect(try await caller(server, security) == "admin")
  }

  @Test func aTokenFileMayBeSavedInManyWays() throws {
    let token = Self.token
    for text in [token, "\(token)\r\n", "\u{FEFF}\(token)\n", "# alice\n \"\(token)\" \n\n"] {
      for encoding in [String.Encoding.utf8, .utf16LittleEndian, .utf16BigEndian] {
        let marked = encoding == .utf8 ? text : "\u{FEFF}" + text
        let path = try write(try #require(marked.data(using: encoding)), to: "token")
        #expect(try security(["--token-file", path], token: "kvt_2").token?.secret.text == token)
      }
    }
  }

  @Test func noTextShowsAToken() throws {
    let token = Self.token
    let security = try Client.Security(token: token)
    var shown = "\(security) \(String(reflecting: security))"
    dump(security, to: &shown)
    let twice = try write(Data("\(token)\n\(token)\n".utf8), to: "token")
    for (arguments, variable) in [
      (["--token-file", token], nil), (["--token-file", twice], nil), ([], "Bearer \(token)"),
      (["--certs-dir", certs], ""),
    ] as [([String], String?)] {
      let error = #expect(throws: UsageError.self) { try self.security(arguments, token: variable) }
      shown += error?.description ?? ""
    }
    #expect(!shown.contains("0123"), "\(shown)")
  }

  @Test(arguments: [
    ["--user", "a"], ["--cert-file", "a"], ["--cert-file", "a", "--key-file", "b"],
  ])
  func incompleteFlagsDoNotFallBackToPlaintext(_ arguments: [String]) {
    #expect(throws: UsageError.self) { try self.security(arguments) }
  }

  @Test func onlyARateLimitSetsRetryAfter() {
    var failure = Failure(
      .resourceExhausted, .overloaded, notStarted: true, "wait", retryAfter: .seconds(2))
    #expect(
      KVError(.rejected, failure)
        == KVError(outcome: .rejected, kind: .resourceExhausted, message: "wait"))
    failure.reason = .rateLimited
    #expect(KVError(.rejected, failure).retryAfter == .seconds(2))
  }
}
