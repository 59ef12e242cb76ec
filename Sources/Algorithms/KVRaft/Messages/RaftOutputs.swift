package import KVBase

/// Identifies one persist request of one replica. Later requests have higher tokens.
@usableFromInline package struct PersistToken: Hashable, Comparable, Sendable {
  @usableFromInline package var rawValue: UInt64
  @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// Identifies a linearizable read. Later reads have higher tickets.
@usableFromInline package struct ReadTicket: Hashable, Comparable, Sendable {
  @usableFromInline package var rawValue: UInt64
  @inlinable package init(_ rawValue: UInt64) { self.rawValue = rawValue }
  @inlinable package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// The actions that a `RaftCore` requests. The core appends to it; the caller executes the actions
/// and empties it.
package struct RaftOutputs: Sendable {
  /// A message to send once the persist request `after` is durable, or immediately if `after` is
  /// `nil`. Messages to one replica may be lost but should not be reordered.
  package struct Send: Sendable {
    package var to: ReplicaID
    package var message: RaftMessage
    package var after: PersistToken?

    package init(to: ReplicaID, message: RaftMessage, after: PersistToken?) {
      self.to = to
      self.message = message
      self.after = after
    }
  }

  /// A request to write state to disk. The caller writes the requests to the log in order, and
  /// calls `persisted` with the token once a request is durable.
  package struct Persist: Sendable {
    package var token: PersistToken
    package var hardState: HardState?
    /// Contiguous entries. If the first index is already in the log, they replace the log from that
    /// index on.
    package var entries: [LogEntry]

    package init(token: PersistToken, hardState: HardState?, entries: [LogEntry]) {
      self.token = token
      self.hardState = hardState
      self.entries = entries
    }
  }

  /// A request to read entries from the log store and pass them to `logRead`. At most one is
  /// pending at a time.
  package struct ReadLog: Sendable {
    package var from: LogIndex
    package var through: LogIndex
    package var maxBytes: Int

    package init(from: LogIndex, through: LogIndex, maxBytes: Int) {
      self.from = from
      self.through = through
      self.maxBytes = maxBytes
    }
  }

  package enum Read: Sendable {
    /// All reads with tickets up to and including `through` may be served once `index` is applied.
    case ready(through: ReadTicket, index: LogIndex)
    /// Leadership was lost. All pending reads fail, and none of them was executed.
    case aborted
  }

  package var sends: [Send] = []
  package var persists: [Persist] = []
  package var readLogs: [ReadLog] = []
  package var reads: [Read] = []
  /// Followers that need compacted entries. The caller starts a snapshot transfer to each and calls
  /// `snapshotFinished` when the transfer ends.
  package var snapshotsNeeded: [ReplicaID] = []
  /// The role, term or known leader changed.
  package var roleChanged = false
  /// The commit index advanced, or more committed entries became locally durable. The caller should
  /// check `nextToApply`.
  package var commitAdvanced = false
  /// This replica is no longer the leader. Its uncommitted entries may or may not take effect.
  package var leadershipLost = false
  /// A configuration took effect or was rolled back.
  package var configurationChanged = false

  package init() {}

  package var isEmpty: Bool {
    sends.isEmpty && persists.isEmpty && readLogs.isEmpty && reads.isEmpty
      && snapshotsNeeded.isEmpty && !roleChanged && !commitAdvanced && !leadershipLost
      && !configurationChanged
  }

  mutating func send(
    _ body: RaftMessage.Body, term: Term, to: ReplicaID, after: PersistToken? = nil
  ) {
    sends.append(Send(to: to, message: RaftMessage(term: term, body: body), after: after))
  }

  package mutating func removeAll() {
    sends.empty()
    persists.empty()
    readLogs.empty()
    reads.empty()
    snapshotsNeeded.empty()
    roleChanged = false
    commitAdvanced = false
    leadershipLost = false
    configurationChanged = false
  }
}
