import Foundation
import KVAccess
import KVBase
import KVCertificates
import KVClient
import KVClientCore
import KVCommand
import KVLoop
import KVMetrics
import KVNodeContract
import KVTLS
import KVWire
import TestSupport
import Testing

@testable import KVServer

@Suite(.ownProcess) struct NodeCertificateTests {
  private static let day: UInt64 = 86_400_000
  private let temporary: TemporaryDirectory
  private var certs: String { temporary.path + "/certs" }

  init() throws {
    temporary = try TemporaryDirectory()
    try Self.issue(in: certs)
  }

  private static func issue(in path: String, validFor time: Duration = .seconds(200 * 86_400))
    throws
  {
    let hosts = [try CertificateHost(parsing: "127.0.0.1")]
    try CertificateDirectory.create(
      path, nodes: [(NodeID(1), hosts), (NodeID(2), hosts)], validFor: time)
  }

  private func configuration(_ name: String = "node-1") -> ServerConfiguration {
    var configuration = DataDirectoryTests.configuration(temporary.path + "/n1", partitions: 1)
    configuration.node.security.mode = .require
    configuration.tlsFiles = TLSFiles(
      authority: certs + "/ca.crt", certificate: "\(certs)/\(name).crt", key: "\(certs)/\(name).key"
    )
    return configuration
  }

  private func copy(_ name: String, from directory: String, to target: String) throws {
    try Data(contentsOf: URL(filePath: "\(directory)/\(name)"))
      .write(to: URL(filePath: "\(certs)/\(target)"))
  }

  @Test(arguments: [("node-2", "belongs to node 2"), ("user-admin", "the user 'admin'")])
  func aForeignCertificatePreventsTheStart(_ name: String, _ expected: String) throws {
    var configuration = configuration(name)
    let error = try #require(throws: Server.StartError.self) {
      try configuration.loadCertificates { _ in }
    }
    #expect(error.description.contains(expected) && configuration.tls == nil)
    #expect(throws: Server.StartError.self) {
      _ = try Server(configuration, log: { _ in }, onStop: { _ in })
    }
  }

  @Test func aMissingHostIsAWarning() throws {
    var configuration = configuration()
    var warnings = [String]()
    try configuration.loadCertificates { warnings.append($0) }
    #expect(warnings == [])
    configuration.node.address = "db1.example:7401"
    try configuration.loadCertificates { warnings.append($0) }
    try #require(warnings.count == 1)
    #expect(warnings[0].contains("not valid for the host name or address db1.example"))
  }

  @Test func aKeyThatAllUsersCanReadIsRefused() throws {
    func setMode(_ mode: Int) throws {
      try FileManager.default.setAttributes(
        [.posixPermissions: mode], ofItemAtPath: certs + "/node-1.key")
    }
    var configuration = configuration()
    try setMode(0o640)
    try configuration.loadCertificates { _ in }
    try setMode(0o604)
    let reload = try #require(CertificateMonitor(configuration).reload().first)
    #expect(reload.contains("previous ones stay in use") && reload.contains("readable by all"))
    #expect(throws: Server.StartError.self) { try configuration.loadCertificates { _ in } }
  }

  @Test func aFailedReloadKeepsTheCertificateAndARenewalEndsTheAlarm() throws {
    var configuration = configuration()
    try configuration.loadCertificates { _ in }
    let monitor = CertificateMonitor(configuration)
    let expiry = try #require(configuration.tls?.certificateExpiry)
    func alarm(at time: UInt64) -> String? { monitor.alarms(wallMilliseconds: time).first?.message }
    #expect(alarm(at: expiry - 31 * Self.day) == nil)
    #expect(alarm(at: expiry - 29 * Self.day)?.contains("node-1.crt expires at") == true)
    #expect(alarm(at: expiry)?.contains("node-1.crt expired at") == true)
    #expect(alarm(at: expiry + 3440 * Self.day)?.contains("a CA of") == true)

    try copy("node-2.crt", from: certs, to: "node-1.crt")
    #expect(monitor.reload().first?.contains("key mismatch") == true)
    try copy("node-2.key", from: certs, to: "node-1.key")
    #expect(monitor.reload().first?.contains("belongs to node 2") == true)
    #expect(configuration.tls?.commonName == "kvnode-1")
    var writer = MetricsWriter()
    monitor.writeMetrics(to: &writer)
    #expect(writer.text.contains("kv_tls_reload_failures_total 2\n"))
    #expect(writer.text.contains("kv_tls_certificate_expiry_time_seconds \(expiry / 1000)\n"))

    try CertificateDirectory(certs)
      .add(nodes: [(NodeID(1), [try CertificateHost(parsing: "127.0.0.1")])], replaces: true)
    #expect(monitor.reload().map { $0.hasPrefix("reloaded") } == [true])
    #expect(alarm(at: expiry) == nil)
  }

  @Test func aShortLivedCertificateRaisesTheAlarmInItsLastQuarter() throws {
    try FileManager.default.removeItem(atPath: certs)
    try Self.issue(in: certs, validFor: .seconds(8 * 86_400))
    var configuration = configuration()
    try configuration.loadCertificates { _ in }
    let monitor = CertificateMonitor(configuration)
    let expiry = try #require(configuration.tls?.certificateExpiry)
    #expect(
      [3, 1].map { monitor.alarms(wallMilliseconds: expiry - $0 * Self.day).count } == [0, 1])
  }

  @Test func anUnusableCertificateNeverReplacesAUsableOneAndRaisesAnAlarm() throws {
    func issue(_ host: String) throws {
      try CertificateDirectory(certs)
        .add(nodes: [(NodeID(1), [try CertificateHost(parsing: host)])], replaces: true)
    }
    func start(at address: String) throws -> CertificateMonitor {
      var configuration = configuration()
      configuration.listen = address
      configuration.node.address = ""
      try configuration.loadCertificates { _ in }
      return CertificateMonitor(configuration)
    }
    func alarms(_ monitor: CertificateMonitor) -> [Alarm.Kind] {
      monitor.alarms(wallMilliseconds: 0).map(\.kind)
    }
    try issue("db0.example")
    let usable = try start(at: "db0.example:1")
    let unusable = try start(at: "db1.example:1")
    #expect(alarms(usable) == [] && alarms(unusable) == [.certificateUnusable])
    for wildcard in ["0.0.0.0:1", "[::]:1"] { #expect(alarms(try start(at: wildcard)) == []) }

    try issue("db2.example")
    #expect(unusable.reload().first?.hasPrefix("reloaded") == true)
    #expect(alarms(unusable) == [.certificateUnusable])
    // The second refusal shows that the first one kept the usable certificate.
    for _ in 0..<2 { #expect(usable.reload().first?.contains("previous ones stay") == true) }
    #expect(alarms(usable) == [])

    try issue("db1.example")
    #expect(unusable.reload().count == 1 && alarms(unusable) == [])
  }

  @Test func aSecureNodeIdentifiesClientsAndOpensNoUDPPort() async throws {
    // Certificates are backdated by an hour, so this one is in its last quarter.
    try FileManager.default.removeItem(atPath: certs)
    try Self.issue(in: certs, validFor: .seconds(900))
    var configuration = configuration()
    configuration.listen = "127.0.0.1:\(try LoopbackSocket.freePort())"
    configuration.node.address = configuration.listen
    configuration.node.members[0].address = configuration.listen
    try configuration.loadCertificates { _ in }
    let lines = Locked<[String]>([])
    let (stopped, signal) = AsyncStream<Void>.makeStream()
    let server = try Server(
      configuration, log: { line in lines.withLock { $0.append(line) } },
      onStop: { _ in signal.finish() })
    func count(_ text: String) -> Int { lines.withLock { $0.count { $0.contains(text) } } }
    #expect(try LiveNode.wait { server.accessPolicy.enforcement == .on })
    let port = String(try #require(HostPort(parsing: server.address)).port, radix: 16).uppercased()
    let sockets = try String(contentsOfFile: "/proc/self/net/udp", encoding: .utf8)
    #expect(!sockets.contains("0100007F:\(port) "))

    let admin = try Client(
      endpoints: [server.address], security: .init(certificateDirectory: certs))
    #expect(try await admin.authenticatedUser() == "admin")
    // The HTTP port's copy of the policy has each change by the time it is acknowledged.
    for name in ["a", "b", "c"] {
      _ = await admin.perform(.changeMembers(.access(.addUser(User(name: name)))), CallOptions())
      let certificate = CertificateIdentity(commonName: name, issuedMilliseconds: 0)
      _ = try server.accessPolicy.authenticate(.certificate(certificate), wallMilliseconds: 0).get()
    }
    await admin.close()

    try Self.issue(in: certs + "2")
    let stranger = try Client(
      endpoints: [server.address], security: .init(certificateDirectory: certs + "2"))
    for _ in 0..<3 {
      await #expect(throws: KVError.self) {
        try await stranger.authenticatedUser(options: .init(timeout: .milliseconds(200)))
      }
    }
    await stranger.close()
    server.reopenFiles()
    #expect(try LiveNode.wait { count("reloaded the certificates") == 1 && count("rejected") > 0 })
    #expect(count("the peer rejected") == 1 && count("node-1.crt expires at") == 1)
    let page = await server.metrics()
    #expect(page.contains(#"kv_alarm{kind="certificate_expiry"} 1"#))
    #expect(!page.contains(#"kv_tls_handshake_failures_total{direction="inbound"} 0"#))
    server.beginShutdown()
    for await _ in stopped {}
  }
}
