import KVAccess
import KVBase
import KVClient
import KVCommand
import KVLoop
import KVNodeContract
import KVTLS
import KVWire
import TestSupport
import Testing

@testable import KVFrontEnd

private func token(_ name: String) -> AccessToken? { AccessToken(Bytes("kvt_" + name)) }

@Suite(.ownProcess) struct FrontEndTests {
  private let policy = Locked(AccessPolicy(AccessTable(), .off))
  private let records = Locked<[AuditRecord]>([])
  private let frontEnd: FrontEnd

  init() {
    // No test starts a call, so the clients never connect.
    frontEnd = FrontEnd(
      FrontEnd.Node(
        endpoints: ["127.0.0.1:1"], policy: { [policy] in policy.withLock { $0 } },
        audit: { [records] record in records.withLock { $0.append(record) } }))
  }

  private func enforce(_ enforcement: AccessPolicy.Enforcement, users: [String] = ["app", "root"]) {
    var table = AccessTable()
    table.users = users.map {
      User(
        name: $0, roles: $0 == "root" ? [Role.admin] : [],
        tokens: [TokenRecord(hash: Crypto.sha256(Bytes("kvt_" + $0)), expiresMilliseconds: 0)])
    }
    policy.withLock { $0 = AccessPolicy(table, enforcement) }
  }

  private func login(_ name: String?, isConfidential: Bool = true) throws -> FrontEndUser {
    try frontEnd.authenticate(
      name.flatMap(token), isConfidential: isConfidential, remote: "caller:1", action: "http")
  }

  private func refusal(_ body: () throws -> FrontEndUser) -> FrontEndRefusal.Kind? {
    #expect(throws: FrontEndRefusal.self, performing: body)?.kind
  }

  @Test func aTokenIsNotForwardedWhileAuthenticationIsOff() throws {
    let user = try login("app", isConfidential: false)
    #expect(user.name.isEmpty && user.token == nil)
  }

  @Test func onlyAValidTokenOnAConfidentialConnectionIsAccepted() throws {
    enforce(.on)
    let app = try login("app")
    let root = try login("root")
    #expect(app.name == "app" && app.token == token("app") && !app.isAdmin && !app.mayMonitor)
    #expect(root.isAdmin && root.mayMonitor)
    #expect(refusal { try login(nil) } == .noCredentials)
    #expect(refusal { try login("stranger") } == .invalidCredentials)
    #expect(refusal { try login("root", isConfidential: false) } == .notConfidential)
    let audited = records.withLock { $0 }
    #expect(audited.map(\.remote) == ["caller:1", "caller:1", "caller:1"])
    #expect(!"\(audited)".contains("kvt_"))
  }

  @Test func aCertificateIsForwardedByNameUnlessThereIsAToken() throws {
    func present(_ name: String, _ token: AccessToken? = nil) throws -> FrontEndUser {
      try frontEnd.authenticate(
        token, certificate: CertificateIdentity(commonName: name, issuedMilliseconds: 1),
        isConfidential: true, remote: "", action: "")
    }
    #expect(try present("app").isAnonymous)
    enforce(.on)
    let app = try frontEnd.revalidate(present("app"), remote: "")
    #expect(app.token?.actsFor?.commonName == "app" && app.prefixes(.read, in: .default).isEmpty)
    #expect(try present("root", token("app")).token == token("app"))
    #expect(refusal { try present("app", AccessToken(actingFor: "root")) } == .invalidCredentials)
    enforce(.on, users: ["root"])
    #expect(refusal { try frontEnd.revalidate(app, remote: "") } == .invalidCredentials)
  }

  @Test func revalidationFollowsTheTable() throws {
    let anonymous = try login(nil)
    enforce(.on)
    #expect(refusal { try frontEnd.revalidate(anonymous, remote: "") } == .noCredentials)
    let user = try login("app")
    #expect(try frontEnd.revalidate(user, remote: "").name == "app")
    enforce(.on, users: ["root"])
    #expect(refusal { try frontEnd.revalidate(user, remote: "") } == .invalidCredentials)
  }

  @Test func aNodeThatIsStartingOrStoppingAdmitsNoCaller() {
    #expect(refusal { try FrontEnd().revalidate(.anonymous, remote: "") } == .notReady)
    for enforcement in [AccessPolicy.Enforcement.pending, .provisional] {
      enforce(enforcement)
      #expect(refusal { try login("root") } == .notReady)
    }
    enforce(.on)
    frontEnd.nodeIsStopping()
    #expect(refusal { try login("root") } == .notReady)
    #expect(records.withLock { $0.isEmpty })
  }

  @Test(.timeLimit(.minutes(1))) func aFloodOfRefusalsIsSummarized() async throws {
    enforce(.on)
    for _ in 0..<200 { _ = refusal { try login("stranger") } }
    while records.withLock({ $0.last?.action }) != "suppressed" {
      try await Task.sleep(for: .milliseconds(10))
    }
    #expect(records.withLock { $0.count } < 100)
  }

  @Test func clientsAreSharedPerTokenAndLoopUntilTheyAreEvicted() throws {
    let first = try EventLoop()
    let second = try EventLoop()
    let threads = [first, second].map { $0.start(name: "front-end") }
    defer {
      for loop in [first, second] { loop.stop() }
      for thread in threads { thread.join() }
    }
    func client(_ name: String, on loop: EventLoop) throws -> Client {
      let user = FrontEndUser(name: "app", token: token(name), isAdmin: false, mayMonitor: false)
      return try frontEnd.client(for: user, on: loop)
    }
    let busy = try client("a", on: first)
    let watching = try client("b", on: first)
    weak var idle: Client?
    idle = try client("c", on: first)
    #expect(busy !== watching && idle != nil)
    #expect(try client("a", on: second) !== busy)
    for other in 0..<ClientPool.capacity {
      _ = try client("other\(other)", on: first)
      #expect(try client("a", on: first) === busy)
    }
    #expect(idle == nil)
    #expect(try client("b", on: first) === watching)
  }
}
