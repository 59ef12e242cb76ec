/// An isolation level of transactions, with Elle's name for it. The levels are defined by the
/// anomalies that they forbid (Adya, 1999). Jepsen-lite/docs/checkers.md has the rules.
package enum Isolation: String, CaseIterable, Sendable {
  case strictSerializable = "strict-serializable"
  case serializable
  /// Adya's PL-2.99 differs from serializability only in predicate reads, which histories lack.
  case repeatableRead = "repeatable-read"
  case snapshotIsolation = "snapshot-isolation"
  case readCommitted = "read-committed"
  case readUncommitted = "read-uncommitted"

  var checkName: String {
    switch self {
    case .strictSerializable: "strict serializability of transactions"
    case .serializable: "serializability of transactions"
    case .repeatableRead: "repeatable read isolation of transactions"
    case .snapshotIsolation: "snapshot isolation of transactions"
    case .readCommitted: "read committed isolation of transactions"
    case .readUncommitted: "read uncommitted isolation of transactions"
    }
  }

  var usesRealTime: Bool { self == .strictSerializable }

  /// Whether a transaction reads from one state, which only its own writes change.
  var hasStableReads: Bool { self != .readCommitted && self != .readUncommitted }

  func forbids(_ kind: Anomaly.Kind) -> Bool {
    switch kind {
    case .garbage, .garbageValue, .duplicate, .futureRead, .incompatibleOrder, .misorderedAppends,
      .writeCycle:
      true
    case .abortedRead, .intermediateRead, .informationCycle: self != .readUncommitted
    case .inconsistent, .lostUpdate, .singleAntiDependency, .nonadjacent, .noSnapshotOrder:
      hasStableReads
    case .antiDependencies, .noSerialOrder: hasStableReads && self != .snapshotIsolation
    }
  }
}
