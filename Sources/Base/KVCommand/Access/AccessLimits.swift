/// The limits of users and roles.
package enum AccessLimits {
  /// Maximum bytes of the name of a user or a role. A longer name is rejected.
  package static var nameBytes: Int { 64 }
  /// Maximum encoded size of the access table. A command that would grow the table beyond it is
  /// rejected. A restore, which combines two tables, may reach twice this size.
  package static var tableBytes: Int { 256 << 10 }
  /// Maximum number of grants of one user or role. Further grants are rejected.
  package static var grants: Int { 256 }
  /// Maximum number of roles of one user. A denial of scripts counts as one. More are rejected.
  package static var rolesPerUser: Int { 16 }
  /// Maximum number of tokens of one user, expired ones included. Further tokens are rejected.
  package static var tokensPerUser: Int { 16 }
  /// Maximum number of removed users and nodes that `Revocations` lists by name. The oldest
  /// removal then revokes the earlier certificates of every name that is not in use.
  package static var removedNames: Int { 1024 }
  /// Maximum bytes of a token. A HELLO with a longer one is a protocol violation.
  package static var tokenBytes: Int { 128 }
}
