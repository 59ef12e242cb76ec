package import KVBase

/// Everything that the client core, the access gate and the router know about an `AdminCall`.
package struct AdminDescriptor: Sendable {
  /// The part of the node that the call concerns, which determines when the node serves it.
  ///
  /// A node without TLS that does not know yet whether authentication is on serves the first two
  /// without checking their permission, so that an operator can find out why it is not starting.
  package enum Target: Sendable {
    /// The call is always served.
    case process
    /// The call is served unless the node's data directory has been fenced.
    case directory
    /// The node must also have a cluster map.
    case member
    /// The node also refuses the call during a restore, because its records are incomplete.
    case records
  }

  /// The role that the caller needs. Every authenticated caller is a `user`.
  package enum Permission: Sendable { case user, monitor, admin }

  /// The target of the call in the audit log.
  package enum Subject: Sendable { case id(UInt64), attempt(Epoch), keyspace(KeyspaceID) }

  let method: Method
  let reply: ReplyKind
  /// The name of the call in the client's error messages.
  package let name: String
  package let target: Target
  package let permission: Permission
  /// Whether even a healthy node can be slow to reply, so that an attempt needs a longer timeout.
  package let isSlow: Bool
  package let audit: (action: String, kind: AuditKind, subject: Subject?)

  init(
    _ method: Method, _ reply: ReplyKind, _ name: String, _ target: Target,
    _ permission: Permission, isSlow: Bool = false, audit action: String,
    _ kind: AuditKind = .ordinary, _ subject: Subject? = nil
  ) {
    self.method = method
    self.reply = reply
    self.name = name
    self.target = target
    self.permission = permission
    self.isSlow = isSlow
    audit = (action, kind, subject)
  }
}

/// Determines when the audit log records a request.
package enum AuditKind: Sendable {
  /// Only a denial is recorded.
  case ordinary
  /// An administrative action that consists of this request.
  case action
  /// One of the many requests of an administrative action, such as a backup.
  case step
}
