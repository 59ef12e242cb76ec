internal import KVBase
internal import KVClientCore
package import KVCommand
package import KVWire

/// The consistency levels accepted on the command line. The lists cover both keyspace modes,
/// because a level can be checked against a keyspace only after its mode is known.
package enum Levels {
  package static let reads = named([.linearizable, .quorum, .session, .stale, .one, .all])
  package static let writes = named([.linearizable, .quorum, .one, .all])

  /// Pairs each level with its name, in the form that `Settings.choice` expects.
  private static func named(_ levels: [Consistency]) -> [(name: String, value: Consistency)] {
    levels.map { (name: $0.name, value: $0) }
  }

  package static func names(acceptedBy command: CommandSpec) -> [String] {
    command.flags.first { $0.name == "consistency" }?.choices ?? []
  }

  /// Describes the guarantees and costs of `level` in a keyspace of `mode`, as a heading and five
  /// lines. Returns a single line if the mode does not support the level.
  package static func explanation(_ level: Consistency, _ mode: KeyspaceMode) -> [String] {
    let name = mode == .cp ? "cp" : "ap"
    guard let text = mode == .cp ? cp(level) : ap(level) else {
      let levels = Consistency.levels(of: mode, isWrite: false).map(\.name)
      return ["\(name): not supported; the read levels are \(levels.joined(separator: ", "))"]
    }
    let rows = [
      ("reads", text.reads), ("writes", text.writes), ("needs", text.needs),
      ("costs", text.costs), ("use", text.use),
    ]
    return ["\(name):"]
      + rows.map { "  \($0.0)" + String(repeating: " ", count: 8 - $0.0.count) + $0.1 }
  }

  private struct Text {
    var reads: String
    var writes: String
    var needs: String
    var costs: String
    var use: String
  }

  private static func cp(_ level: Consistency) -> Text? {
    switch level {
    case .linearizable:
      Text(
        reads: "return the newest value, as if there were a single copy",
        writes: "are acknowledged once a majority has them on disk",
        needs: "a majority of the key's replicas",
        costs: "a round trip to a majority (lease reads skip it); writes add an fsync",
        use: "choose this level for most requests; it is the default")
    case .quorum:
      Text(
        reads: "are linearizable; they always contact a majority and use no lease",
        writes: "are the same as linearizable writes", needs: "a majority of the key's replicas",
        costs: "one round trip to a majority, shared by concurrent reads",
        use: "choose this level if reads must be correct despite clock errors")
    case .session:
      Text(
        reads: "are at least as new as the session's earlier writes and reads",
        writes: "not supported; use linearizable",
        needs: "one replica that has caught up with the session",
        costs: "no extra round trip, but a wait if the replica lags",
        use: "choose this level if a client must read its own earlier writes")
    case .stale:
      Text(
        reads: "return any replica's value; --max-age limits how old it may be",
        writes: "not supported; use linearizable", needs: "one replica",
        costs: "no extra round trip",
        use: "choose this level if old values are acceptable; it needs no majority")
    case .one, .all: nil
    }
  }

  private static func ap(_ level: Consistency) -> Text? {
    switch level {
    case .one:
      Text(
        reads: "return one replica's value, which may be old",
        writes: "go to all replicas; acknowledged when the first has them on disk",
        needs: "one replica of the key", costs: "no extra round trip; writes need an fsync",
        use: "choose this level for maximum availability; writes may conflict")
    case .quorum:
      Text(
        reads: "see all writes made at quorum or all; linearizable in lww keyspaces",
        writes: "are on disk on a majority, and ordered after all earlier writes",
        needs: "a majority of the key's replicas; otherwise fails and changes nothing",
        costs: "reads: one round trip to a majority; writes: two, and an fsync",
        use: "choose this level for most requests; it is the default")
    case .all:
      Text(
        reads: "return the newest value that any replica has",
        writes: "are acknowledged once all replicas have them on disk",
        needs: "every replica of the key; fails if one is down",
        costs: "the same as quorum, but at the speed of the slowest replica",
        use: "choose this level to verify data, or for writes if reads use level one")
    case .session:
      Text(
        reads: "are no older than what the session wrote or read",
        writes: "not supported; write at level one, quorum or all, and pass --session",
        needs: "one caught-up replica, or more for keys before the session's last "
          + "\(ClientLimits.sessionKeys)",
        costs: "no extra round trip, unless the coordinating replica lags behind",
        use: "choose this level if a client must read its own earlier writes")
    case .linearizable, .stale: nil
    }
  }
}

extension Consistency {
  /// Whether no keyspace mode supports writes at this level.
  package var isReadOnly: Bool { !Levels.writes.contains { $0.value == self } }
}
