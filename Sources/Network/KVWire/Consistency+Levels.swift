package import KVCommand

/// Which levels the keyspaces of each mode have (ARCHITECTURE.md, "Levels").
extension Consistency {
  /// The default first; that of an ap keyspace is a setting of it.
  package static func levels(of mode: KeyspaceMode, isWrite: Bool) -> [Consistency] {
    switch mode {
    case .cp: isWrite ? [.linearizable, .quorum] : [.linearizable, .quorum, .session, .stale]
    case .ap: isWrite ? [.quorum, .one, .all] : [.quorum, .one, .all, .session]
    }
  }

  /// Why a keyspace of that mode can't serve this level, with those that work: a sentence, or
  /// `nil`.
  package func problem(in mode: KeyspaceMode, isWrite: Bool) -> String? {
    Self.levels(of: mode, isWrite: isWrite).contains(self)
      ? nil : refusal(in: mode, isWrite: isWrite)
  }

  /// The sentence for one that is known not to be there.
  package func refusal(in mode: KeyspaceMode, isWrite: Bool) -> String {
    let names = Self.levels(of: mode, isWrite: isWrite).map(\.name)
    let list = names.dropLast().joined(separator: ", ") + " or \(names[names.count - 1])"
    return
      "\(mode == .cp ? "a cp" : "an ap") keyspace has no \(isWrite ? "writes" : "reads") at level"
      + " \(name): use \(list)"
  }
}
