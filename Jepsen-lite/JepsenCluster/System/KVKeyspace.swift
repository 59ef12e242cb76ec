package import KVBase
internal import KVClient

/// A `kvnode` keyspace under test: its configuration and the consistency level of the clients'
/// calls.
package struct KVKeyspace: Hashable, Sendable {
  package var name: String
  /// Consistency level of calls to an ap keyspace, except stale and session reads. `nil` means that
  /// this is a cp keyspace.
  package var level: KVBase.QuorumLevel?
  /// Whether concurrent writes are kept as siblings. Otherwise the last write wins.
  package var keepsSiblings: Bool
  /// Whether any node accepts writes at level `one`.
  package let isSloppy: Bool
  /// Whether all keys are in one partition.
  package private(set) var isPinned = false
  private(set) var hasHistory = false

  package init(
    _ name: String, level: KVBase.QuorumLevel? = nil, keepsSiblings: Bool = false,
    isSloppy: Bool = false
  ) {
    self.name = name
    self.level = level
    self.isSloppy = isSloppy
    self.keepsSiblings = keepsSiblings
  }

  /// The default keyspace, which exists in every cluster and is linearizable.
  package static let defaultKeyspace = KVKeyspace("default")

  package static var history: KVKeyspace {
    var keyspace = KVKeyspace("history")
    keyspace.isPinned = true
    keyspace.hasHistory = true
    return keyspace
  }

  package static var pinned: KVKeyspace {
    var keyspace = KVKeyspace("pinned")
    keyspace.isPinned = true
    return keyspace
  }

  var mode: KeyspaceMode {
    level == nil ? .cp : .ap(conflict: keepsSiblings ? .siblings : .lastWriteWins)
  }

  /// The client library's equivalent of `level`. Meaningful only for an ap keyspace.
  var consistency: Consistency {
    switch level {
    case .one: .one
    case .all: .all
    case .quorum, nil: .quorum
    }
  }
}
