package import KVBase

/// The users and roles of a cluster. They share one namespace. The table is part of the meta
/// group's cluster map, but `ClusterView` leaves it out. See Sources/Node/KVAccess/README.md.
package struct AccessTable: Hashable, Sendable {
  /// Whether clients must authenticate. Otherwise every request is permitted.
  package var isEnabled = false
  package var users: [User] = []
  /// The built-in roles are not listed.
  package var roles: [Role] = []
  package var revocations: Revocations = .init()

  package init() {}

  /// The table of a cluster that is created with certificates.
  package static var secure: AccessTable {
    var table = AccessTable()
    table.isEnabled = true
    table.users = [User(name: Role.admin, roles: [Role.admin])]
    return table
  }

  package var isEmpty: Bool { !isEnabled && users.isEmpty && roles.isEmpty && revocations.isEmpty }

  /// Returns the reason why a cluster of this version cannot enforce the table, if there is one.
  package func problem(at version: ClusterVersion) -> String? {
    guard version < .sixth, !revocations.isEmpty else { return nil }
    return TransactionRefusal.text(needing: .sixth, for: "the list of removed users and nodes")
  }

  package var names: [String] { users.map(\.name) + roles.map(\.name) }

  package func user(_ name: String) -> User? { users.first { $0.name == name } }
  package func role(_ name: String) -> Role? { roles.first { $0.name == name } }

  /// The user's own grants and those of the user's roles.
  package func grants(of user: User) -> [Grant] {
    user.grants + user.roles.flatMap { role($0)?.grants ?? [] }
  }

  /// Returns a message that explains why a user or a role cannot have this name, or `nil`.
  package static func problem(withName name: String) -> String? {
    let reserved = CertificateSubject.nodePrefix
    guard KeyspaceDescriptor.problem(withName: name) == nil, !name.hasPrefix("-") else {
      return "the name of a user or role must consist of 1 to \(AccessLimits.nameBytes) letters, "
        + "digits, '-', '_' or '.', and must not start with '-'"
    }
    return name.hasPrefix(reserved) ? "names that start with '\(reserved)' are for nodes" : nil
  }

  /// Removes the grants on keyspaces that the predicate selects.
  package mutating func removeGrants(on isGone: (KeyspaceID) -> Bool) {
    moveGrants { isGone($0) ? nil : $0 }
  }

  /// Moves each grant on one keyspace to the keyspace that `successor` returns, or removes it.
  package mutating func moveGrants(to successor: (KeyspaceID) -> KeyspaceID?) {
    func moved(_ grant: Grant) -> Grant? {
      guard let old = grant.keyspace else { return grant }
      return successor(old).map { Grant(grant.permission, $0, prefix: grant.prefix) }
    }
    for at in users.indices { users[at].grants = users[at].grants.compactMap(moved) }
    for at in roles.indices { roles[at].grants = roles[at].grants.compactMap(moved) }
  }

  /// Removes users and roles, unless that would lock the administrators out.
  mutating func remove(_ names: [String]) {
    let gone = Set(names)
    var rest = self
    rest.users.removeAll { gone.contains($0.name) }
    rest.roles.removeAll { gone.contains($0.name) }
    for at in rest.users.indices { rest.users[at].roles.removeAll(where: gone.contains) }
    if !isEnabled || rest.users.contains(where: \.isAdmin) { self = rest }
  }

  /// Adds the users and roles of a backup. Existing ones are kept, so that the administrator who
  /// runs the restore keeps access. Returns `nil` if the result would be too large.
  package func merged(with restored: AccessTable) -> AccessTable? {
    let taken = Set(names)
    var merged = self
    merged.roles += restored.roles.filter { !taken.contains($0.name) }
    for var user in restored.users where !taken.contains(user.name) {
      // An existing role of the same name may permit more than the backup's did.
      user.roles.removeAll { merged.role($0) != restored.role($0) }
      merged.users.append(user)
    }
    return merged.encodedSize <= 2 * AccessLimits.tableBytes ? merged : nil
  }

  /// The size without the revocations, which have their own limit and must not prevent a removal.
  package var encodedSize: Int {
    var writer = ByteWriter()
    var limited: AccessTable = self
    limited.revocations = Revocations()
    limited.encode(into: &writer)
    return writer.count
  }

  /// Encoding: u8 flags (1: enabled; 2: revocations follow), users (u32 count; blocks of `User`),
  /// roles (u32 count; blocks of `Role`), `Revocations`.
  package func encode(into writer: inout ByteWriter, _ layout: FieldLayout = .fixed) {
    writer.append(UInt8(isEnabled ? 1 : 0) | (revocations.isEmpty ? 0 : 2))
    writer.append(blocks: users, layout) { $0.encode(into: &$1, layout) }
    writer.append(blocks: roles, layout) { $0.encode(into: &$1, layout) }
    if !revocations.isEmpty { revocations.encode(into: &writer) }
  }

  package init(from reader: inout ByteReader, _ layout: FieldLayout = .fixed) throws(WireError) {
    let flags: UInt8 = try reader.read()
    guard flags < 4 || layout == .extensible else {
      throw .unknownValue(what: "access flags", value: UInt64(flags))
    }
    isEnabled = flags & 1 != 0
    let limit = AccessLimits.tableBytes
    users = try reader.readBlocks(layout, limit: limit, what: "users") {
      (reader) throws(WireError) in try User(from: &reader, layout)
    }
    roles = try reader.readBlocks(layout, limit: limit, what: "roles") {
      (reader) throws(WireError) in try Role(from: &reader, layout)
    }
    if flags & 2 != 0 { revocations = try Revocations(from: &reader) }
  }

  static func name(from reader: inout ByteReader) throws(WireError) -> String {
    try reader.readText(limit: AccessLimits.nameBytes, what: "user or role name")
  }
}
