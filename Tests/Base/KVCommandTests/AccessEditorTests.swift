import KVBase
import KVCommand
import Testing

/// The rules by which the meta group applies access commands.
@Suite struct AccessEditorTests {
  private static func token(_ byte: UInt8) -> TokenRecord {
    TokenRecord(hash: Bytes([UInt8](repeating: byte, count: TokenRecord.hashBytes)))
  }

  /// Has the users `admin` and `alice`, and the role `app`.
  private var map: ClusterMap {
    var map = Samples.map.state
    map.version = .second
    map.access = .secure
    map.access.users.append(User(name: "alice", roles: ["app"], tokens: [Self.token(1)]))
    map.access.roles = [Role(name: "app", grants: [Grant(.read, KeyspaceID(3), prefix: "p")])]
    return map
  }

  private static let refused: [(AccessCommand, AccessRefusal)] = [
    (.addUser(User(name: "kvnode-1")), .invalidName), (.addRole("a b"), .invalidName),
    (.addUser(User(name: "app")), .exists), (.addRole("alice"), .exists),
    (.addUser(User(name: "bob", roles: ["none"])), .noSuchRole),
    (.addUser(User(name: "bob", tokens: [token(1)])), .tokenInUse),
    (.addUser(User(name: "bob", tokens: (2...18).map(token))), .tooLarge),
    (.removeUser("bob"), .noSuchUser), (.removeUser("admin"), .lastAdmin),
    (.unassignRole(user: "admin", role: "admin"), .lastAdmin),
    (.revokeToken(user: "admin", id: token(1).id), .noSuchToken),
    (.addRole("monitor"), .builtIn), (.removeRole("admin"), .builtIn),
    (.grant("monitor", [Grant(.read, nil)]), .builtIn), (.grant("bob", []), .noSuchName),
    (.grant("alice", [Grant(.read, .sagas)]), .noSuchKeyspace),
    (.revoke("app", [Grant(.read, KeyspaceID(3))]), .noSuchGrant),
    (.limitRate(user: "app", 1), .noSuchUser),
  ]

  @Test(arguments: refused.indices) func aRefusedCommandChangesNothing(sample: Int) {
    var changed = map
    #expect(
      changed.apply(.access(Self.refused[sample].0)) == .accessRefused(Self.refused[sample].1))
    #expect(changed == map)
  }

  @Test func theFirstClusterVersionHasNoUsers() {
    var old = Samples.map.state
    #expect(old.apply(.access(.addRole("app"))) == .accessRefused(.oldVersion))
  }

  @Test func onlyAChangeAdvancesTheEpoch() {
    var changed = map
    for _ in 0..<2 {
      #expect(changed.apply(.access(.grant("alice", [Grant(.write, nil)]))) == .done)
    }
    #expect(changed.epoch.rawValue == map.epoch.rawValue + 1)
    #expect(changed.access.user("alice")?.grants == [Grant(.write, nil)])
  }

  @Test func removalsLeaveNoReferences() {
    var changed = map
    _ = changed.apply(.dropKeyspace(name: "b"))
    #expect(changed.access.role("app")?.grants == [])
    _ = changed.apply(.access(.removeRole("app")))
    #expect(changed.access.user("alice")?.roles == [])
  }

  @Test func aTableAboveTheLimitCanOnlyShrink() throws {
    var full = map
    let grant = Grant(.read, nil, prefix: Bytes([UInt8](repeating: 1, count: Limits.keyBytes)))
    full.access.roles += (0..<70).map { Role(name: "r\($0)", grants: [grant]) }
    #expect(full.apply(.access(.addRole("new"))) == .accessRefused(.tooLarge))
    #expect(full.apply(.access(.removeRole("r0"))) == .done)
    var reader = ByteReader(bytes { full.encode(into: &$0) })
    #expect(try ClusterMap(from: &reader) == full)
  }
}
