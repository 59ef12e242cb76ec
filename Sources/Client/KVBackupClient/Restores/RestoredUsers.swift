internal import KVCommand

/// Describes the effect of a restore on the cluster's users and roles.
package struct RestoredUsers: Hashable, Sendable {
  /// The names of the users and roles that came from the backup.
  package private(set) var users: [String] = []
  package private(set) var roles: [String] = []
  /// The names in the backup for which the cluster kept its own user or role.
  package private(set) var kept: [String] = []
  package private(set) var disabledTokens = 0

  /// - Parameters:
  ///   - restored: The table that the restore installs.
  ///   - isInstalled: Whether `target` includes `restored`, because an earlier run was interrupted.
  ///     The cluster's own entries are then those that differ from the backup's.
  init(_ restored: AccessTable, into target: AccessTable, isInstalled: Bool) {
    let ownUsers = Dictionary(target.users.map { ($0.name, $0) }) { first, _ in first }
    let ownRoles = Dictionary(target.roles.map { ($0.name, $0) }) { first, _ in first }
    func isTaken(_ name: String) -> Bool { ownUsers[name] != nil || ownRoles[name] != nil }
    for role in restored.roles {
      let isKept = isTaken(role.name) && !(isInstalled && ownRoles[role.name] == role)
      if isKept { kept.append(role.name) } else { roles.append(role.name) }
    }
    for user in restored.users {
      let installed = isInstalled ? ownUsers[user.name] : nil
      let isSame = installed.map { own in
        own.tokens.map(\.hash) == user.tokens.map(\.hash) && own.grants == user.grants
          && own.roles == user.roles.filter { ownRoles[$0] == restored.role($0) }
      }
      guard !isTaken(user.name) || isSame == true else {
        kept.append(user.name)
        continue
      }
      users.append(user.name)
      disabledTokens += (installed ?? user).tokens.count(where: \.isDisabled)
    }
  }

  /// Returns a role that a restored user would lose, because the target keeps its own user or role
  /// of that name.
  static func conflictingRole(of restored: AccessTable, in target: AccessTable) -> String? {
    let taken = Set(target.names)
    return restored.users.filter { !taken.contains($0.name) }.flatMap(\.roles).first {
      taken.contains($0) && target.role($0) != restored.role($0)
    }
  }

  /// Returns the table to install. A token may have been revoked since the backup was taken.
  static func table(from source: AccessTable, keepsTokens: Bool) -> AccessTable {
    var table = source
    for at in table.users.indices where !keepsTokens {
      for token in table.users[at].tokens.indices {
        table.users[at].tokens[token].isDisabled = true
      }
    }
    return table
  }
}
