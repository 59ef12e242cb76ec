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

  /// Describes the guarantees and costs of `level` in a keyspace of `mode`, as a heading and five
  /// lines. Returns a single line if the mode does not support the level.
  package static func explanation(_ level: Consistency, _ mode: KeyspaceMode) -> [String] {
    let name = mode == .cp ? "cp" : "ap"
    guard let text = mode == .cp ? cp(level) : ap(level) else {
      let levels = Consistency.levels(of: mode, isWrite: false).map(\.name)
      return ["\(name): not there; reads have \(levels.joined(separator: ", "))"]
    }
    let rows = [
      ("reads", text.reads), ("writes", text.writes), ("needs", text.needs),
      ("costs", text.costs), ("for", text.use),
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
        reads: "the newest value, as if there were one copy", writes: "on a majority's disks",
        needs: "a majority of the key's replicas",
        costs: "reads: a round to a majority, or a lease; writes: that and a sync",
        use: "everything, unless there is a reason: it is the default")
    case .quorum:
      Text(
        reads: "as linearizable, always by a round to a majority, never by a lease",
        writes: "as linearizable", needs: "a majority of the key's replicas",
        costs: "a round to a majority for all reads of a moment",
        use: "reads that must not rely on clocks where nodes use leases")
    case .session:
      Text(
        reads: "not older than what the session has written and read",
        writes: "none: they have linearizable", needs: "one replica that has that much",
        costs: "nothing but the answer, and a wait where the replica lags",
        use: "a user who must see what they have just changed")
    case .stale:
      Text(
        reads: "whatever a replica has, by --max-age not older than that",
        writes: "none: they have linearizable", needs: "one replica",
        costs: "nothing but the answer", use: "what may be old, also while a majority is down")
    case .one, .all: nil
    }
  }

  private static func ap(_ level: Consistency) -> Text? {
    switch level {
    case .one:
      Text(
        reads: "what one replica has, perhaps old",
        writes: "on one replica's disk; the others follow",
        needs: "one replica of the key", costs: "nothing but the answer, and a sync for writes",
        use: "what must always work; of concurrent writes lww keeps the later one")
    case .quorum:
      Text(
        reads: "the newest of quorum and all writes; with lww as of one copy",
        writes: "on a majority's disks, later than all that was written before",
        needs: "a majority of the key's replicas, else nothing is done",
        costs: "a round to a majority; for writes one more, and a sync",
        use: "everything, unless there is a reason: it is the default")
    case .all:
      Text(
        reads: "the newest that any replica has", writes: "on the disks of all replicas",
        needs: "every replica of the key: one that is down stops it",
        costs: "as quorum, at the speed of the slowest replica",
        use: "reading at one afterwards, or checking")
    case .session:
      Text(
        reads: "not older than what the session has written and read of the key",
        writes: "none: they have quorum, one or all, later than what --session saw",
        needs: "one replica that has that much, else others are asked",
        costs: "as one, and a round to the others where the replica lags",
        use: "a user who must see what they have just changed")
    case .linearizable, .stale: nil
    }
  }
}
