package import KVBase
internal import KVClient

/// A `kvnode` keyspace under test: its configuration and the consistency level of the clients'
/// calls.
package struct KVKeyspace: Hashable, Sendable {
  package var name: String
  /// Consistency level of calls to an ap keyspace, except stale and session reads. `nil` means that
  /// this is a cp keyspace.
  package var level: KVBase.QuorumLevel?
  package let conflict: KVBase.ConflictPolicy
  /// Whether any node accepts writes at level `one`.
  package let isSloppy: Bool
  /// Whether all keys are in one partition.
  package private(set) var isPinned = false
  private(set) var hasHistory = false

  package init(
    _ name: String, level: KVBase.QuorumLevel? = nil,
    conflict: KVBase.ConflictPolicy = .lastWriteWins,
    isSloppy: Bool = false
  ) {
    self.name = name
    self.level = level
    self.isSloppy = isSloppy
    self.conflict = conflict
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

  /// The start of the keys that `counters` stores.
  package static let counterPrefix: String = "counter"

  /// Whether one of two concurrent updates of a record may be lost.
  package var lastWriteWins: Bool { level != nil && conflict == .lastWriteWins }

  /// A keyspace of sets cannot store counters, so its clients keep them in this second keyspace.
  package var counters: KVKeyspace? {
    conflict == .set ? KVKeyspace("\(name)-counters", level: level, conflict: .counter) : nil
  }

  /// The keyspace that stores `key`.
  func home(of key: String) -> KVKeyspace {
    key.hasPrefix(Self.counterPrefix) ? counters ?? self : self
  }

  var mode: KeyspaceMode {
    switch conflict {
    case .lastWriteWins: level == nil ? .cp : .ap(conflict: .lastWriteWins)
    case .siblings: .ap(conflict: .siblings)
    case .counter: .ap(conflict: .counter)
    case .set: .ap(conflict: .set)
    }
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
