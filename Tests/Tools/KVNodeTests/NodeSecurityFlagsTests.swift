import KVBase
import KVCommandLine
import KVNodeContract
import KVServer
import KVTLS
import KVWire
import Testing

@testable import kvnode

@Suite struct NodeSecurityFlagsTests {
  private func server(_ arguments: String...) throws -> ServerConfiguration {
    let settings = Settings(NodeFlags.run, try NodeFlags.run.parse(["--id", "2"] + arguments))
    return try NodeSettings.configuration(settings, version: "test")
  }

  @Test func certificatesImplyTheModeRequire() throws {
    #expect(try server().node.security.mode == .off && server().node.security.sha256 != nil)
    let secure = try server("--certs-dir", "d", "--key-file", "k")
    #expect(secure.node.security.mode == .require)
    #expect(
      secure.tlsFiles == TLSFiles(authority: "d/ca.crt", certificate: "d/node-2.crt", key: "k"))
    #expect(try server("--certs-dir", "d", "--tls-mode", "accept").node.security.mode == .accept)
  }

  @Test func anIncompleteConfigurationNeverFallsBackToPlaintext() {
    #expect(throws: UsageError.self) { try server("--tls-mode", "require") }
    #expect(throws: UsageError.self) { try server("--ca-file", "ca") }
    #expect(throws: UsageError.self) { try server("--cert-file", "c", "--key-file", "k") }
    #expect(throws: UsageError.self) { try server("--certs-dir", "d", "--tls-mode", "off") }
  }

  @Test func anAuditRecordIsLoggedAtEveryLevel() throws {
    let format = LogFormat(node: 3, isJSON: true, lowestLevel: .error)
    let line = try #require(format.line(#"audit: {"user":"a\\n"}"#, wallMilliseconds: 0))
    #expect(try JSON(parsing: line.utf8)["audit"]?["user"] == .text(#"a\n"#))
    #expect(format.line(#"warning: audit: {"user":"a"}"#, wallMilliseconds: 0) == nil)
  }
}
