import KVAccess
import KVBase
import KVCommand
import KVCommandLine
import KVNodeContract
import KVTLS
import Testing

@testable import KVDashboard
@testable import KVHTTP
@testable import kvnode

private func basic(_ pair: String) -> String { "Basic " + Encodings.base64(Array(pair.utf8)) }

@Suite struct HTTPAccessTests {
  /// Each user's token is `kvt_` and the user's name.
  private func access(
    _ header: String?, _ enforcement: AccessPolicy.Enforcement = .on, isEncrypted: Bool = true,
    isLoopback: Bool = false
  ) -> HTTPAccess {
    func user(_ name: String, _ roles: [String], expires: UInt64 = 0) -> User {
      let hash = Crypto.sha256(Bytes("kvt_" + name))
      return User(
        name: name, roles: roles, tokens: [TokenRecord(hash: hash, expiresMilliseconds: expires)])
    }
    var table = AccessTable()
    table.users = [
      user("root", [Role.admin]), user("ops", [Role.monitor]), user("app", []),
      user("late", [Role.admin], expires: 1000),
    ]
    let request = HTTPRequest(
      headers: header.map { [("authorization", $0)] } ?? [], isEncrypted: isEncrypted,
      isLoopback: isLoopback, remote: "client:1")
    return HTTPAccess(
      request, path: "/", AccessPolicy(table, enforcement), servesAPI: false, hostNames: [],
      wallMilliseconds: 1000
    )
  }

  private func status(_ access: HTTPAccess) -> UInt32 {
    guard case .refused(let response, let record) = access else { return 200 }
    #expect(response.headers.contains { $0.name == "WWW-Authenticate" } == (response.status == 401))
    let outcomes: [UInt32: AuditRecord.Outcome] = [
      400: .unauthenticated, 401: .unauthenticated, 403: .denied,
    ]
    #expect(record?.outcome == outcomes[response.status])
    #expect(!"\(record as Any)\(String(decoding: response.body, as: UTF8.self))".contains("kvt_"))
    return response.status
  }

  @Test func onlyAValidTokenOfAMonitorOrAnAdminIsAccepted() {
    let valid = ["Bearer kvt_root", "bEARER  kvt_ops", basic("any:kvt_ops"), basic(":kvt_root")]
    for header in valid { #expect(status(access(header)) == 200, "\(header)") }
    let invalid: [String?] = [
      nil, "", "Bearer", "Bearer kvt_x", "Bearer kvt_late", "Bearer kvt_ops x", "kvt_ops",
      "Digest kvt_ops", "Basic kvt_ops", "Basic ====", basic("kvt_ops"), basic("kvt_ops:"),
      basic("a:b:kvt_ops"), "Bearer " + String(repeating: "é", count: 200),
    ]
    for header in invalid { #expect(status(access(header)) == 401, "\(header ?? "")") }
    #expect(status(access(basic("root:kvt_app"))) == 403)
  }

  @Test(arguments: ["root", "ops"]) func aMonitorIsNotAnAdmin(name: String) {
    guard case .granted(let viewer, _) = access("Bearer kvt_" + name) else {
      Issue.record("the token was refused")
      return
    }
    #expect(viewer.isAdmin == (name == "root"))
    #expect(viewer.readablePrefixes(.default) == (name == "root" ? [Bytes()] : []))
  }

  @Test func plaintextIsAcceptedOnlyOnLoopback() {
    #expect(status(access("Bearer kvt_root", isEncrypted: false, isLoopback: true)) == 200)
    #expect(status(access("Bearer kvt_root", isEncrypted: false)) == 400)
    #expect(status(access(nil, isEncrypted: false)) == 400)
  }

  @Test func aNodeWithoutItsTableRefusesEveryone() {
    for header in [nil, "Bearer kvt_root"] { #expect(status(access(header, .pending)) == 503) }
  }

  @Test func withoutAuthenticationCredentialsAreIgnored() {
    for header in [nil, "Bearer kvt_x", "Bearer kvt_app"] {
      #expect(status(access(header, .off, isEncrypted: false)) == 200)
    }
  }
}
