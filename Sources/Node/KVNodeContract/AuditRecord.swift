/// An entry of the audit log. It holds no token, key or value.
package struct AuditRecord: Hashable, Sendable {
  package enum Outcome: String, Sendable {
    /// An administrative request was permitted, and has succeeded or failed.
    case succeeded, failed
    /// The request was permitted, but it is unknown whether it took effect.
    case unknown
    /// The user lacks the permission.
    case denied
    /// The credentials were missing or invalid.
    case unauthenticated
  }

  /// The user's name, `kvnode-ID` for a node, or empty if the caller is not authenticated.
  package var user: String
  /// The caller's address.
  package var remote: String
  /// The requested action, in snake case, such as `keyspace_drop`, `put` or `connect`.
  package var action: String
  /// The object of the action, such as the name of a keyspace or a user. It can be empty.
  package var target: String
  package var outcome: Outcome
  /// The reason for an outcome other than `succeeded`.
  package var reason: String

  package init(
    user: String, remote: String, action: String, target: String = "", _ outcome: Outcome,
    reason: String = ""
  ) {
    self.user = user
    self.remote = remote
    self.action = action
    self.target = target
    self.outcome = outcome
    self.reason = reason
  }
}
