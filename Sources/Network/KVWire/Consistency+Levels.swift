package import KVCommand

/// The consistency levels that each keyspace mode supports. See docs/reference/consistency.md.
extension Consistency {
  /// Returns the supported levels, with the default first. An ap keyspace can configure its own
  /// default.
  package static func levels(of mode: KeyspaceMode, isWrite: Bool) -> [Consistency] {
    switch mode {
    case .cp: isWrite ? [.linearizable, .quorum] : [.linearizable, .quorum, .session, .stale]
    case .ap: isWrite ? [.quorum, .one, .all] : [.quorum, .one, .all, .session]
    }
  }

  /// Returns an error message that lists the supported levels if `mode` does not support this
  /// level, and `nil` otherwise.
  package func problem(in mode: KeyspaceMode, isWrite: Bool) -> String? {
    Self.levels(of: mode, isWrite: isWrite).contains(self)
      ? nil : refusal(in: mode, isWrite: isWrite)
  }

  /// Returns the error message for a level that `mode` is known not to support.
  package func refusal(in mode: KeyspaceMode, isWrite: Bool) -> String {
    let names = Self.levels(of: mode, isWrite: isWrite).map(\.name)
    let list = names.dropLast().joined(separator: ", ") + " or \(names[names.count - 1])"
    return
      "\(mode == .cp ? "cp" : "ap") keyspaces do not support \(isWrite ? "writes" : "reads") at"
      + " level \(name): use \(list)"
  }
}
