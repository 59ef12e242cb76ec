import Foundation
import KVBase
import KVCertificates
import KVTLS
import TestSupport
import Testing

/// Each test starts with a new directory that has the certificates of two nodes and the admin.
@Suite final class CertificateDirectoryTests {
  private let temporary: TemporaryDirectory
  private let path: String
  private let manager = FileManager.default

  init() throws {
    temporary = try TemporaryDirectory()
    path = temporary.path + "/certs"
    try CertificateDirectory.create(
      path, nodes: [node(1, "kv1", "10.0.0.1", "localhost"), node(2, "[fd00::2]")])
  }

  private func node(_ id: UInt32, _ hosts: String...) throws -> (NodeID, [CertificateHost]) {
    (NodeID(id), try hosts.map { try CertificateHost(parsing: $0) })
  }

  private func url(_ name: String) -> URL { URL(filePath: "\(path)/\(name)") }

  private func contents() throws -> [String: Data] {
    let names = try manager.contentsOfDirectory(atPath: path)
    return Dictionary(uniqueKeysWithValues: try names.map { ($0, try Data(contentsOf: url($0))) })
  }

  private func mode(_ name: String) throws -> Int? {
    try manager.attributesOfItem(atPath: url(name).path)[.posixPermissions] as? Int
  }

  /// Loads a certificate and its key as a node or a client would, and returns the common name.
  private func load(_ stem: String) throws -> String? {
    let files = TLSFiles(
      authority: "\(path)/ca.crt", certificate: "\(path)/\(stem).crt", key: "\(path)/\(stem).key")
    return try TLSContext(files).commonName
  }

  private func verifies(_ stem: String, _ options: String...) throws -> Bool {
    try openssl(
      ["verify", "-x509_strict", "-auth_level", "3", "-CAfile", "\(path)/ca.crt"] + options
        + ["\(path)/\(stem).crt"])
  }

  private func openssl(_ arguments: [String]) throws -> Bool {
    try TestProgram("/usr/bin/openssl", arguments).run().code == 0
  }

  /// Expects that an operation fails and leaves all files unchanged.
  private func refuses(
    _ kind: CertificateError.Kind, _ text: String, _ body: () throws -> Void,
    sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    let before = try contents()
    let error = #expect(throws: CertificateError.self, sourceLocation: sourceLocation) {
      try body()
    }
    #expect(error?.kind == kind, sourceLocation: sourceLocation)
    #expect(error?.description.contains(text) == true, "\(error)", sourceLocation: sourceLocation)
    #expect(try contents() == before, sourceLocation: sourceLocation)
  }

  @Test func opensslAcceptsEachCertificateOnlyForItsPurposeAndHosts() throws {
    #expect(try verifies("node-1", "-purpose", "sslserver", "-verify_hostname", "kv1"))
    #expect(try verifies("node-1", "-purpose", "sslclient", "-verify_ip", "10.0.0.1"))
    #expect(try verifies("node-2", "-verify_ip", "fd00::2", "-verify_hostname", "localhost"))
    #expect(try !verifies("node-2", "-verify_hostname", "kv1"))
    #expect(try verifies("user-admin", "-purpose", "sslclient"))
    #expect(try !verifies("user-admin", "-purpose", "sslserver"))
    #expect(try verifies("node-1", "-attime", "\(time(nil) - 1800)"))
    #expect(try (load("node-2"), load("user-admin")) == ("kvnode-2", "admin"))
  }

  @Test func keysArePrivate() throws {
    #expect(try mode(".") == 0o700)
    for name in try contents().keys {
      #expect(try mode(name) == (name.hasSuffix(".key") ? 0o600 : 0o644), "\(name)")
    }
  }

  @Test func filesAreOverwrittenOnlyOnRequest() throws {
    try refuses(.conflict, "already exists") { try CertificateDirectory.create(path, nodes: []) }
    let directory = try CertificateDirectory(path)
    let nodes = try [node(3, "kv3"), node(2, "kv2")]
    try refuses(.conflict, "node-2.crt") { try directory.add(nodes: nodes) }
    try refuses(.conflict, "--replace") { try directory.add(user: "admin") }
    #expect(try directory.add(nodes: nodes, replaces: true).map(\.name) == ["node-3", "node-2"])
    #expect(try verifies("node-2", "-verify_hostname", "kv2"))
  }

  @Test(arguments: ["kvnode-1", "../x", "", "a b"])
  func anInvalidUserNameIsRefused(_ name: String) throws {
    try refuses(.invalid, "user name") { try CertificateDirectory(path).add(user: name) }
  }

  @Test func aRenewalKeepsHostsAndPermissionsAndChangesTheKey() throws {
    try manager.setAttributes([.posixPermissions: 0o646], ofItemAtPath: url("node-1.key").path)
    let directory = try CertificateDirectory(path)
    let before = try contents()
    try refuses(.notFound, "node-3") { try directory.renew(["node-1", "node-3"]) }
    let renewed = try #require(try directory.renew(["node-1"], validFor: .seconds(60)).first)
    #expect(
      renewed.hosts.map(\.description) == ["kv1", "10.0.0.1", "localhost", "127.0.0.1", "::1"])
    #expect((0...60).contains(renewed.expiry - time(nil)))
    let changed = try contents().filter { before[$0.key] != $0.value }.keys.sorted()
    #expect(changed == ["node-1.crt", "node-1.key"])
    #expect(try mode("node-1.key") == 0o640 && load("node-1") == "kvnode-1")
  }

  @Test func noCertificateOutlivesItsCA() throws {
    let directory = try CertificateDirectory(path)
    let authority = try directory.rotateAuthority(validFor: .seconds(600))
    #expect(try directory.renew().allSatisfy { $0.expiry == authority.expiry })
    try directory.rotateAuthority(validFor: .seconds(-1))
    try refuses(.conflict, "has expired") { try directory.renew() }
    try directory.rotateAuthority()
    try directory.add(user: "late", validFor: .seconds(-1))
    #expect(try !verifies("user-late"))
  }

  @Test func aRotationTakesItsStepsInOrder() throws {
    let directory = try CertificateDirectory(path)
    try manager.copyItem(at: url("node-1.crt"), to: url("old.crt"))
    let old = try directory.list()[0].commonName
    #expect(try directory.dropOldAuthorities().isEmpty)
    let new = try directory.rotateAuthority().commonName
    #expect(try directory.list().prefix(2).map(\.commonName) == [new, old] && new != old)
    try directory.renew(["node-1", "node-2"])
    #expect(try verifies("old") && verifies("node-1"))
    try refuses(.conflict, "in progress") { try directory.rotateAuthority() }
    try refuses(.conflict, "not signed user-admin") { try directory.dropOldAuthorities() }
    try directory.renew()
    #expect(try directory.dropOldAuthorities().map(\.commonName) == [old])
    #expect(try !verifies("old") && verifies("node-1") && verifies("user-admin"))
  }

  @Test func aRotationRecoversFromAnUnusableCAKey() throws {
    let directory = try CertificateDirectory(path)
    try Data(contentsOf: url("node-1.key")).write(to: url("ca.key"))
    try refuses(.failed, "key mismatch") { try directory.add(user: "a") }
    try Data().write(to: url("ca.key"))
    try refuses(.failed, "no PEM private key") { try directory.add(user: "a") }
    try manager.removeItem(at: url("ca.key"))
    try refuses(.notFound, "rotate-ca") { try directory.add(user: "a") }
    #expect(try directory.list().map(\.name) == ["ca", "node-1", "node-2", "user-admin"])
    try directory.rotateAuthority()
    try directory.add(user: "a")
    #expect(try verifies("user-a") && mode("ca.key") == 0o600)
  }

  @Test func aDamagedOrMisnamedCertificateIsReported() throws {
    let directory = try CertificateDirectory(path)
    try manager.copyItem(at: url("node-1.crt"), to: url("user-x.crt"))
    try refuses(.failed, "certificate of 'kvnode-1'") { try directory.renew() }
    let authority = try Data(contentsOf: url("ca.crt"))
    try (authority + authority.prefix(100)).write(to: url("ca.crt"))
    try refuses(.failed, "ca.crt is truncated") { try directory.rotateAuthority() }
  }

  @Test func filesThatANodeAcceptsCanBeRenewed() throws {
    for name in ["ca.crt", "ca.key", "node-1.crt"] {
      let text = try String(contentsOf: url(name), encoding: .utf8)
      try text.replacing("\n", with: "\r\n  ").write(
        to: url(name), atomically: false, encoding: .utf16)
    }
    #expect(try load("node-1") == "kvnode-1")
    #expect(try CertificateDirectory(path).renew(["node-1"]).map(\.commonName) == ["kvnode-1"])
  }

  @Test func aCertificateWithSeveralCommonNamesIsNotRenewed() throws {
    #expect(
      try openssl([
        "req", "-x509", "-key", "\(path)/node-1.key", "-subj", "/CN=kvnode-1/CN=x", "-out",
        "\(path)/node-1.crt",
      ]))
    try refuses(.failed, "no single common name") { try CertificateDirectory(path).renew() }
  }

  @Test func aRotationKeepsTheTrustSettingsOfAnOldCA() throws {
    let file = "\(path)/ca.crt"
    #expect(
      try openssl([
        "x509", "-in", file, "-addreject", "clientAuth", "-addtrust", "serverAuth", "-out", file,
      ]))
    try CertificateDirectory(path).rotateAuthority()
    #expect(try verifies("node-1", "-purpose", "sslserver"))
    #expect(try !verifies("node-1", "-purpose", "sslclient"))
  }

  @Test func aSecondUserOfTheDirectoryIsRefused() throws {
    let directory = try CertificateDirectory(path)
    try refuses(.failed, "in use") { _ = try CertificateDirectory(path) }
    #expect(try directory.list().count == 4)
  }

  /// Rebuilds the state that a crash leaves before the commit, and after each later step.
  @Test(arguments: 0...4) func anInterruptedRenewalIsDiscardedOrFinished(_ steps: Int) throws {
    let old = try contents()
    try CertificateDirectory(path).renew(["node-1"])
    let new = try contents()
    let folder = steps == 0 ? ".staging" : ".committed"
    try manager.createDirectory(at: url(folder), withIntermediateDirectories: false)
    for name in ["node-1.key", "node-1.crt"].dropFirst(max(0, steps - 2)) {
      try manager.moveItem(at: url(name), to: url("\(folder)/\(name)"))
      if steps < 2 || name == "node-1.key" { try old[name]?.write(to: url(name)) }
    }
    _ = try CertificateDirectory(path)
    #expect(try contents() == (steps == 0 ? old : new))
  }

  @Test func aFailedMoveLeavesNoKeyBesideAnotherCertificate() throws {
    try manager.removeItem(at: url("node-2.key"))
    try manager.createDirectory(at: url("node-2.key"), withIntermediateDirectories: false)
    #expect(throws: CertificateError.self) { try CertificateDirectory(path).renew() }
    #expect(!manager.fileExists(atPath: url("node-1.crt").path))
    try manager.removeItem(at: url("node-2.key"))
    #expect(try CertificateDirectory(path).list().count == 4)
    #expect(try (load("node-1"), load("node-2")) == ("kvnode-1", "kvnode-2"))
  }
}
