import Foundation
import KVBase
import KVLoop
import KVTLS
import Testing

@Suite struct TLSContextTests {
  let pki: TestPKI
  init() throws { pki = try TestPKI() }

  @Test func hashesAndRandomBytes() {
    #expect(Crypto.sha256("abc").hexadecimal.hasPrefix("ba7816bf8f01cfea414140de5dae2223"))
    #expect(Crypto.sha256("").hexadecimal.hasPrefix("e3b0c44298fc1c149afbf4c8996fb924"))
    #expect(Crypto.randomBytes(32).count == 32)
    #expect(Crypto.randomBytes(32) != Crypto.randomBytes(32))
  }

  @Test func expiriesFollowTheLocalChain() throws {
    func days(_ time: UInt64?) -> UInt64 {
      ((time ?? 0) + 3_600_000 - SystemClock.wallMilliseconds()) / 86_400_000
    }
    let node = try pki.context("node", trusting: "both")
    #expect(node.commonName == "kvnode-1")
    #expect(days(node.certificateExpiry) == 10)
    #expect(days(node.authorityExpiry) == 100)
    #expect(days(try pki.context("chain").authorityExpiry) == 50)
    let anonymous = try pki.context(nil, trusting: "both")
    #expect(anonymous.certificateExpiry == nil)
    #expect(days(anonymous.authorityExpiry) == 200)
  }

  @Test func filesLoadAsPeopleSaveThem() throws {
    _ = try pki.context("rsa")
    _ = try pki.context("rsa", key: "pkcs1")
    _ = try pki.context("node", key: "sec1")
    _ = try pki.context("leaf", trusting: "middle")
    let joined = try ["chain.crt", "chain.key"].map(pki.text).joined()
    let variants = [
      Data(("\u{FEFF}" + joined.replacing("\n", with: "\r\n")).utf8),
      Data(("Bag Attributes\n  " + joined.replacing("\n", with: " \n  ") + "\nthe end").utf8),
      Data(joined.replacing("-----\n-----", with: "----------").dropLast().utf8),
      try #require(joined.data(using: .utf16)),
    ]
    for variant in variants {
      try pki.write(variant, to: "saved.crt")
      try pki.write(variant, to: "saved.key")
      #expect(try pki.context("saved").commonName == "leaf")
    }
  }

  @Test(arguments: [
    ("node", "user", "key mismatch"), ("node", "rsa", "key mismatch"),
    ("node", "locked", "is encrypted"), ("node", "legacy", "is encrypted"),
    ("node", "absent", "No such file"), ("der", "node", "DER format"),
    ("expired", "expired", "expired at 2002-01-01"), ("future", "future", "not yet valid"),
    ("foreign", "foreign", "unknown CA (CN=other)"), ("leaf", "leaf", "unknown CA (CN=middle)"),
    ("weak", "weak", "too weak"), (nil, "node", "has no certificate file"),
  ])
  func loadingNamesTheProblem(certificate: String?, key: String, expected: String) {
    #expect(tlsError { try pki.context(certificate, key: key) }.contains(expected))
  }

  @Test func damagedAuthorityFilesAreRejected() throws {
    let both = try pki.text("both.crt")
    for (text, expected) in [
      (String(both.dropLast(100)), "is truncated"), ("", "contains no PEM certificate"),
      (both.replacing("MII", with: "AAA"), "damaged"), (try pki.text("ca.key"), "PRIVATE KEY"),
    ] {
      try pki.write(Data(text.utf8), to: "bad.crt")
      #expect(tlsError { try pki.context(nil, trusting: "bad") }.contains(expected))
    }
    #expect(tlsError { try TLSContext(TLSFiles(authority: pki.path(""))) }.contains("regular"))
  }

  @Test func reloadTakesEffectOrChangesNothing() throws {
    try pki.copy("both.crt", to: "trust.crt")
    let server = try pki.context("node", trusting: "trust")
    let foreign = try pki.context("foreign", trusting: "both")
    let established = try TLSSession.pair(client: foreign, server: server)

    try pki.copy("ca.crt", to: "trust.crt")
    try pki.copy("rsa.crt", to: "node.crt")
    #expect(tlsError { try server.reload() }.contains("key mismatch"))
    try pki.copy("rsa.key", to: "node.key")
    #expect(tlsError { try server.reload { "not \($0 ?? "")" } } == "not rsa")
    #expect(
      try TLSSession.pair(client: foreign, server: server).client.peerIdentity?.commonName
        == "kvnode-1")

    try server.reload()
    #expect(server.commonName == "rsa")
    #expect(
      tlsError { try TLSSession.pair(client: foreign, server: server) }.contains("unknown CA"))
    try established.client.encrypt([1])
    #expect(established.server.decrypt(bytes: established.client.takeOutput()).plaintext.count == 1)
  }

  @Test(arguments: [
    ("localhost", true), ("LOCALHOST.", true), ("a.db.test", true),
    ("127.0.0.1", true), ("0:0::1", true), ("::1%lo", true),
    ("a.b.db.test", false), ("kvnode-1", false), ("127.0.0.2", false),
    ("::2", false), ("", false), (".", false), (".db.test", false),
    ("localhost\0x", false),
  ])
  func hostVerification(host: String, isAccepted: Bool) throws {
    let client = try pki.context(nil)
    let server = try pki.context("node")
    let result = tlsError {
      try TLSSession.pair(client: client, server: server, host: host)
    }
    #expect(result.contains(isAccepted ? "no error" : "host name"))
  }

  @Test(arguments: [
    ("user", "alice"), ("chain", "leaf"), ("twice", nil), ("nul", nil), ("kelvin", nil), (nil, nil),
  ])
  func identity(certificate: String?, expected: String?) throws {
    let pair = try TLSSession.pair(client: pki.context(certificate), server: pki.context("chain"))
    #expect(pair.server.peerIdentity?.commonName == expected)
    #expect(pair.client.peerIdentity?.commonName == "leaf")
  }

  @Test(arguments: [1, 5, 4099, 16406, 100_000])
  func recordsSurviveAnySplit(step: Int) throws {
    let (client, server) = try TLSSession.pair(
      client: pki.context(nil), server: pki.context("node"), bytesPerKey: 1)
    let sent = payload(step < 10 ? 17_000 : 70_000, seed: 1).array
    try client.encrypt(sent)
    try client.encrypt(sent)
    let wire = client.takeOutput()
    var received: [UInt8] = []
    for start in stride(from: 0, to: wire.count, by: step) {
      received += server.decrypt(bytes: wire[start..<min(wire.count, start + step)]).plaintext.array
    }
    #expect(received == sent + sent)
    #expect(!server.hasPartialRecord)
  }

  @Test(arguments: [true, false])
  func tamperingAndKeyUpdateFloodsFail(tampers: Bool) throws {
    let (client, server) = try TLSSession.pair(
      client: pki.context(nil), server: pki.context("node"), bytesPerKey: 1)
    for _ in 0..<(tampers ? 2 : 100) { try client.encrypt([7]) }
    var wire = client.takeOutput().array
    if tampers { wire[wire.count - 1] ^= 1 }
    let (plaintext, stream) = server.decrypt(bytes: Bytes(wire))
    guard case .failed(let error) = stream else { throw TestFailure("the stream is \(stream)") }
    #expect(error.description.contains(tampers ? "bad record mac" : "too many"))
    if tampers { #expect(plaintext.array == [7]) }
  }
}
