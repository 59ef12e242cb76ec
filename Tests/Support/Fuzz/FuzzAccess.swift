import KVBase
import KVCommand
import KVWire

extension FuzzTarget {
  /// The decoders of users, roles and credentials.
  static let access: [FuzzTarget] = [
    FuzzTarget(name: "access hello", seeds: helloSeeds) { bytes in
      guard let hello = try? Hello(decoding: bytes) else { return false }
      let again = try? Hello(decoding: Bytes(encoded(hello) { $0.encode(into: &$1) }))
      require(again == hello, "access hello: \(bytes.hexadecimal) changed")
      return true
    },
    value(
      "access table", samples: { [AccessTable(), .secure, sampleTable, tableAfterARemoval] },
      decode: { (reader: inout ByteReader) throws(WireError) in try AccessTable(from: &reader) },
      encode: { $0.encode(into: &$1) }),
    lenient(
      "access map", samples: { [sampleAccessMap, restoringMap] },
      decode: { bytes throws(WireError) in
        var reader = ByteReader(bytes)
        return try ClusterMap(from: &reader)
      },
      encode: { $0.encode(into: &$1) }),
    FuzzTarget(name: "access commands", seeds: commandSeeds, run: applyCommands),
    FuzzTarget(name: "access restore", seeds: restoreSeeds, run: applyRestoreStep),
    lenient(
      "access query", samples: { AccessQuery.allCases.map { Request(.access($0)) } },
      decode: { bytes throws(WireError) in try Request(decoding: bytes) },
      encode: { $0.encode(into: &$1) }),
    lenient(
      "access reply", samples: accessReplies,
      decode: { bytes throws(WireError) in try Reply(decoding: bytes) },
      encode: { $0.encode(into: &$1) }),
    FuzzTarget(
      name: "access subject",
      seeds: { ["kvnode-1", "kvnode-4294967295", "kvnode-01", "admin"].map { Array($0.utf8) } },
      run: { bytes in
        let name = String(decoding: bytes.array, as: UTF8.self)
        let subject = CertificateSubject(commonName: name)
        require(subject.commonName.utf8.elementsEqual(name.utf8), "\(name) became \(subject)")
        guard case .node = subject else { return false }
        require(AccessTable.problem(withName: name) != nil, "a user can be named \(name)")
        return true
      }),
  ]
}

// MARK: Checks

/// The input is a sequence of commands. The access commands among them are applied to one map.
@Sendable private func applyCommands(_ bytes: Bytes) -> Bool {
  var map = sampleAccessMap
  var reader = ByteReader(bytes)
  while !reader.isAtEnd {
    let start = reader.offset
    guard let command = try? Command(from: &reader) else { return false }
    let again = Bytes(FuzzTarget.encoded(command) { $0.encode(into: &$1) })
    guard case .meta(let change) = command.body, case .access = change else { continue }
    require(again == bytes[start..<reader.offset], "\(bytes.hexadecimal) became \(command)")
    let before = map
    let result = map.apply(change)
    require(result == .done || map == before, "\(change) changed the map but gave \(result)")
    let table = map.access
    let names = table.users.map(\.name) + table.roles.map(\.name)
    let tokens = table.users.flatMap(\.tokens).map(\.id)
    require(
      Set(names).count == names.count && Set(tokens).count == tokens.count
        && names.allSatisfy { AccessTable.problem(withName: $0) == nil }
        && table.users.flatMap(\.roles).allSatisfy { Role.isBuiltIn($0) || table.role($0) != nil }
        && (!table.isEnabled || table.users.contains(where: \.isAdmin)),
      "\(change) left the invalid table \(table)")
    checkIsReadable(map)
  }
  return true
}

@Sendable private func applyRestoreStep(_ bytes: Bytes) -> Bool {
  var reader = ByteReader(bytes)
  guard let entry = try? RestoreEntry(from: &reader) else { return false }
  guard case .install(_, _, _, let restored) = entry.step else { return true }
  let again = Bytes(FuzzTarget.encoded(entry) { $0.encode(into: &$1) })
  require(again == bytes[0..<reader.offset], "\(bytes.hexadecimal) became \(entry)")
  var map = restoringMap
  _ = map.apply(RestoreEntry(map.restore?.attempt ?? map.epoch, entry.step))
  // Grants on the keyspaces that the backup lists as dropped are removed.
  require(
    map.access.isEnabled
      && map.access.users.starts(with: sampleTable.users) {
        ($0.name, $0.roles, $0.tokens) == ($1.name, $1.roles, $1.tokens)
          && $0.grants.allSatisfy($1.grants.contains)
      },
    "restoring \(restored) changed the existing users")
  checkIsReadable(map)
  return true
}

/// A node must be able to read every map that it has applied, and must never show its users.
private func checkIsReadable(_ map: ClusterMap) {
  var reader = ByteReader(Bytes(FuzzTarget.encoded(map) { $0.encode(into: &$1) }))
  require((try? ClusterMap(from: &reader)) == map, "\(map) does not decode from its bytes")
  require(ClusterView(map: map, leaders: []).map.access.isEmpty, "a view has users")
}

// MARK: Samples

private func token(_ byte: UInt8) -> TokenRecord {
  TokenRecord(hash: Bytes([UInt8](repeating: byte, count: 32)), expiresMilliseconds: UInt64(byte))
}

private let sampleGrants = [Grant(.read, nil), Grant(.write, .default, prefix: "key")]

private let sampleTable = {
  var table = AccessTable.secure
  var user = User(name: "ann", roles: ["team", Role.monitor], tokens: [token(1), token(2)])
  user.grants = sampleGrants
  user.requestsPerSecond = 5
  user.tokens[1].isDisabled = true
  table.users.append(user)
  table.roles = [Role(name: "team", grants: sampleGrants)]
  return table
}()

private let tableAfterARemoval = {
  var map = sampleAccessMap
  map.version = .sixth
  _ = map.apply(.access(.removeUser("ann")), wallMilliseconds: 9)
  return map.access
}()

private let sampleAccessMap = {
  var map = mapSamples()[1]
  map.version = .second
  map.access = sampleTable
  return map
}()

private let restoringMap = {
  var map = sampleAccessMap
  map.keyspaces = Array(map.keyspaces.prefix(1))
  map.dropped = []
  _ = map.apply(RestoreEntry(map.epoch, .start(backup: 1, versionBase: 3)))
  require(map.restore != nil, "the restore did not start in \(map)")
  return map
}()

let sampleAccessCommands: [AccessCommand] = [
  .setEnabled(false), .addUser(User(name: "bob", roles: ["team"], tokens: [token(3)])),
  .addToken(user: "ann", token(4)), .revokeToken(user: "ann", id: token(1).id), .addRole("crew"),
  .assignRole(user: "ann", role: Role.admin), .unassignRole(user: "admin", role: Role.admin),
  .revoke("ann", sampleGrants), .grant("team", [Grant(.write, sampleKeyspace.id)]),
  .limitRate(user: "ann", 9), .allowScripts(user: "ann", false), .removeRole("team"),
  .removeUser("ann"), .setEnabled(true),
]

@Sendable private func commandSeeds() -> [[UInt8]] {
  let each = sampleAccessCommands.map { change in
    let command = Command(session: sampleSession, body: .meta(.access(change)))
    return FuzzTarget.encoded(command) { $0.encode(into: &$1) }
  }
  return each + [Array(each.joined())]
}

@Sendable private func restoreSeeds() -> [[UInt8]] {
  var table = sampleTable
  table.users[1].name = "eve"
  table.roles[0].name = "crew"
  return [sampleTable, table].map {
    let step = RestoreEntry.Step.install(
      [sampleKeyspace], dropped: [KeyspaceID(2)], next: KeyspaceID(6), access: $0)
    return FuzzTarget.encoded(RestoreEntry(Epoch(2), step)) { $0.encode(into: &$1) }
  }
}

func clientHello(token: Bytes) -> Hello {
  var hello = Hello(
    role: .client, clusterID: 0, creationDigest: 0, node: NodeID(0), directoryID: 0,
    isEmptyNode: false, software: "fuzz")
  hello.token = AccessToken(token)
  return hello
}

@Sendable private func helloSeeds() -> [[UInt8]] {
  [1, 68, AccessLimits.tokenBytes].map {
    let hello = clientHello(token: Bytes(String(repeating: "k", count: $0)))
    return FuzzTarget.encoded(hello) { $0.encode(into: &$1) }
  }
}

@Sendable private func accessReplies() -> [Reply] {
  let receipt = Receipt(
    served: .readIndex, node: NodeID(1), group: .meta, term: Term(3), index: LogIndex(4),
    replicas: 2)
  let limited = Failure(
    .resourceExhausted, .rateLimited, notStarted: true, "limit", retryAfter: .seconds(1))
  return TLSMode.allCases.map {
    .admin(.access(AccessReport(epoch: Epoch(3), mode: $0, caller: "ann", table: sampleTable)))
  } + [.applied(.accessRefused(.lastAdmin), receipt), .failed(limited)]
}
