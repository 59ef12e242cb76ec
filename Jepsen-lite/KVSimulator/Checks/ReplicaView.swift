import KVBase

/// Identifies a log entry by its term and a hash of its payload, timestamp and kind.
struct EntryFingerprint: Hashable, Sendable {
  var term: UInt64
  var hash: UInt64

  init(term: UInt64, hash: UInt64) {
    self.term = term
    self.hash = hash
  }

  init(_ entry: LogEntry) {
    term = entry.term.rawValue
    hash =
      XXH3.hash(entry.payload) &+ entry.logTimeMilliseconds &* 0x9E37_79B9_7F4A_7C15
      &+ UInt64(entry.kind.rawValue) &+ UInt64(entry.elapsedDelta) << 8 &+ entry.logTimeLead << 24
  }
}

/// A model of one replica's log, built from the replica's log writes and from the log that it
/// recovers at each restart.
struct ReplicaView: Sendable {
  var base: UInt64 = 0
  var baseTerm: UInt64 = 0
  /// Fingerprints of the entries, starting at index `base + 1`.
  private(set) var fingerprints: [EntryFingerprint] = []
  /// Index of the last entry that the node has been told is durable.
  private(set) var durableLast: UInt64 = 0
  /// In-flight log writes. `last` is the index of the write's last entry, lowered if the log has
  /// been truncated since.
  private var pending: [(number: UInt64, last: UInt64)] = []
  private var pendingGenerations: [(number: UInt64, generation: Generation)] = []
  private var pendingHardStates: [(number: UInt64, state: HardState)] = []
  var hardState = HardState()
  private(set) var durableHardState = HardState()
  /// Identifies the installed copy of the replica's data; each snapshot install starts a new
  /// generation. Updated when the log reset is written, before it is durable.
  private(set) var generation: Generation?
  private(set) var durableGeneration: Generation?
  var isLeader = false
  /// A quarantined replica has no limit on its backlog.
  var isQuarantined = false
  var term: UInt64 = 0
  var appliedIndex: UInt64 = 0
  private var unappliedAtRemoval: Range<UInt64> = 0..<0
  /// Index up to which committed entries have been compared with other replicas.
  var commitSeen: UInt64 = 0
  /// The commit index that the node reports. It can exceed the end of a leader's own log, because a
  /// majority of followers may store an entry before the leader writes it.
  var commitClaimed: UInt64 = 0
  /// The end of a worker's log when it last adopted a configuration that is not joint. The worker's
  /// records reach the host, and this view, later.
  var workerConfigurationIndex: UInt64 = 0
  /// Entries received from a leader and not applied yet.
  var backlog = ReceivedEntries()

  var last: UInt64 { base + UInt64(fingerprints.count) }

  func fingerprint(at index: UInt64) -> EntryFingerprint? {
    guard index > base, index <= last else { return nil }
    return fingerprints[Int(index - base - 1)]
  }

  func fingerprints(from index: UInt64) -> [EntryFingerprint] {
    Array(fingerprints.suffix(Int(last + 1 - index)))
  }

  func term(at index: UInt64) -> UInt64? {
    index == base ? baseTerm : fingerprint(at: index)?.term
  }

  /// Removes the entries from `index` on.
  mutating func truncate(from index: UInt64) {
    guard index <= last else { return }
    fingerprints.removeLast(Int(last - index + 1))
    durableLast = min(durableLast, index - 1)
    for at in pending.indices { pending[at].last = min(pending[at].last, index - 1) }
    backlog.truncate(from: index)
  }

  mutating func append(_ mark: EntryFingerprint) { fingerprints.append(mark) }

  mutating func awaits(_ number: UInt64) { pending.append((number, last)) }

  /// Records an in-flight log write that resets the log.
  mutating func awaits(_ number: UInt64, _ generation: Generation) {
    awaits(number)
    pendingGenerations.append((number, generation))
  }

  mutating func awaits(_ number: UInt64, _ state: HardState) {
    pendingHardStates.append((number, state))
  }

  mutating func replaceState(by generation: Generation) {
    self.generation = generation
    isQuarantined = false
    backlog = ReceivedEntries()
  }

  /// Resets the log to start after `base`. The disk keeps the old log until the reset is durable.
  mutating func reset(base: UInt64, term: UInt64, generation: Generation) {
    replaceState(by: generation)
    self.base = base
    baseTerm = term
    fingerprints = []
    durableLast = min(durableLast, base)
    for at in pending.indices { pending[at].last = min(pending[at].last, base) }
  }

  /// Records that the replica was permanently removed from the node.
  mutating func remove() {
    let unapplied = appliedIndex + 1..<max(appliedIndex, durableLast) + 1
    self = ReplicaView()
    unappliedAtRemoval = unapplied
  }

  /// Whether the replica was removed while it was still applying entries, and `index` is the next
  /// of those entries.
  ///
  /// A removed replica's state remains until the removal is durable. An apply that was waiting for
  /// disk reads can continue during that time (`sim --profile saga-members --seconds 30`, seed 80).
  mutating func appliesAfterRemoval(_ index: UInt64) -> Bool {
    generation == nil && unappliedAtRemoval.popFirst() == index
  }

  /// Whether this replica durably holds the given entry at `index`.
  func holds(_ mark: EntryFingerprint, at index: UInt64) -> Bool {
    durableLast >= index && (index <= base || self.fingerprint(at: index) == mark)
  }

  mutating func persisted(_ number: UInt64) {
    while let first = pending.first, first.number <= number {
      durableLast = max(durableLast, first.last)
      pending.removeFirst()
    }
    while let first = pendingGenerations.first, first.number <= number {
      durableGeneration = first.generation
      pendingGenerations.removeFirst()
    }
    while let first = pendingHardStates.first, first.number <= number {
      durableHardState = first.state
      pendingHardStates.removeFirst()
    }
  }

  /// Resets the view to the log that the node recovered at a restart.
  mutating func recover(
    base: UInt64, baseTerm: UInt64, marks: [EntryFingerprint], hardState: HardState,
    generation: Generation, applied: UInt64
  ) {
    self.base = base
    self.baseTerm = baseTerm
    self.fingerprints = marks
    durableLast = last
    pending = []
    pendingGenerations = []
    self.generation = generation
    durableGeneration = generation
    pendingHardStates = []
    self.hardState = hardState
    durableHardState = hardState
    isLeader = false
    term = hardState.term.rawValue
    appliedIndex = applied
    commitSeen = max(base, applied)
    commitClaimed = 0
    workerConfigurationIndex = 0
    backlog = ReceivedEntries()
  }
}
