internal import KVBase

/// The state that a replica must keep across restarts: term, vote, and the log with its
/// configurations (Raft paper figure 2, "persistent state on all servers").
///
/// All changes go through this type. It therefore knows the contents of the next persist request,
/// and which write a message must wait for before it may be sent (`durability`). It makes no
/// protocol decisions.
///
/// Invariants:
/// - The current term is at least the term of every entry.
/// - The in-memory tail includes every entry that is not yet durable.
/// - The current configuration is the last configuration in the log.
struct PersistentState: Sendable {
  private let id: ReplicaID
  private(set) var hardState: HardState
  private(set) var log: RaftLog
  private(set) var durability: Durability
  /// Stamps this replica's entries. It is not stored, but recovered from the state machine.
  var clock: EntryClock
  /// The current configuration, the index of its entry, and whether this replica is a voter in it.
  /// These are cached from the log because they are read much more often than they change.
  private(set) var configuration: GroupConfiguration
  private(set) var configurationIndex: LogIndex
  private(set) var isVoter: Bool
  /// The entries of an append request that await the next persist request, which reuses this array
  /// to avoid a copy. Set only if all of them were new and no other entries were waiting.
  private var received: [LogEntry] = []

  init(_ recovery: RaftRecovery, id: ReplicaID) {
    self.id = id
    hardState = recovery.hardState
    log = RaftLog(recovery.outline)
    durability = Durability(stableIndex: recovery.outline.lastIndex)
    clock = EntryClock(logTime: recovery.logTimeMilliseconds, version: recovery.version)
    let present = recovery.outline.configuration
    configuration = present.configuration
    configurationIndex = present.index
    isVoter = present.configuration.isVoter(id)
  }

  var term: Term { hardState.term }
  /// Index of the last entry that is durable on this replica.
  var stableIndex: LogIndex { durability.stableIndex }

  // MARK: Term and vote

  /// Advances to `term`. The term never decreases, and a vote never changes within a term (Raft
  /// paper §5.2).
  mutating func enter(_ term: Term, votingFor vote: ReplicaID? = nil) {
    precondition(
      term > hardState.term,
      "the term must increase, but the current term is \(hardState.term) and the new term \(term)")
    hardState = HardState(term: term, vote: vote)
    durability.hardStateChanged()
  }

  mutating func vote(for candidate: ReplicaID) {
    guard hardState.vote != candidate else { return }
    precondition(
      hardState.vote == nil,
      "voted twice in term \(hardState.term); the second vote is for replica \(candidate)")
    hardState.vote = candidate
    durability.hardStateChanged()
  }

  /// Planted fault: allows a second vote in the current term.
  mutating func forgetVote() { hardState.vote = nil }

  /// Planted fault: makes the next persist request also rewrite the entry before its first entry.
  /// This applies only if that entry is from the current term and comes after `commit`.
  mutating func writeAgain(after commit: LogIndex) {
    guard let from = durability.dirtyFrom, from.previous > commit,
      from.previous >= log.tailFirst, log.term(at: from.previous) == term
    else { return }
    durability.appended(from: from.previous)
  }

  // MARK: Log

  /// Appends an entry of the current term. Returns its index and encoded size. Leader only.
  mutating func appendAsLeader(
    _ kind: EntryKind, payload: Bytes, wallMilliseconds: UInt64, now: Instant,
    configuration: GroupConfiguration? = nil
  ) -> (index: LogIndex, bytes: Int) {
    let index = log.lastIndex.next
    var entry = LogEntry(
      index: index, term: term, kind: kind, logTimeMilliseconds: 0, payload: payload)
    clock.stamp(&entry, wallMilliseconds: wallMilliseconds, now: now)
    let bytes = entry.encodedSize
    log.append(entry, configuration: configuration)
    durability.appended(from: index)
    if configuration != nil { refreshConfiguration() }
    return (index, bytes)
  }

  enum MergeResult: Sendable {
    case done
    /// The leader's entry conflicts with a committed entry of another term. One of the two leaders
    /// violated the Raft protocol.
    case conflict(LogIndex, committedTerm: Term, receivedTerm: Term)
  }

  /// Appends the new entries of a well-formed append request. Follower only.
  ///
  /// The log is truncated only at an entry whose term conflicts. Otherwise existing entries are
  /// kept, because the request may be old and this replica may have acknowledged later entries.
  mutating func merge(
    _ entries: [LogEntry], commitIndex: LogIndex, into outputs: inout RaftOutputs
  ) -> MergeResult {
    var position = 0
    while position < entries.count {
      let index = entries[position].index
      if let term = log.term(at: index) {
        if term != entries[position].term {
          guard index > commitIndex else {
            return .conflict(index, committedTerm: term, receivedTerm: entries[position].term)
          }
          truncate(after: index.previous, into: &outputs)
          break
        }
      } else if index > log.lastIndex {
        break
      }
      position += 1
    }
    guard position < entries.count else { return .done }
    received = position == 0 && durability.dirtyFrom == nil ? entries : []
    durability.appended(from: entries[position].index)
    while position < entries.count {
      append(entries[position], into: &outputs)
      position += 1
    }
    return .done
  }

  private mutating func append(_ entry: consuming LogEntry, into outputs: inout RaftOutputs) {
    clock.note(logTime: entry.logTimeMilliseconds)
    guard entry.kind == .configuration else {
      log.append(entry)
      return
    }
    let configuration = GroupConfiguration.decode(entry.payload)
    log.append(entry, configuration: configuration)
    if configuration != nil { configurationChanged(into: &outputs) }
  }

  mutating func truncate(after index: LogIndex, into outputs: inout RaftOutputs) {
    received = []
    durability.truncated(after: index)
    if log.truncate(after: index) { configurationChanged(into: &outputs) }
  }

  /// A configuration change can turn a follower into a learner or a learner into a follower.
  private mutating func configurationChanged(into outputs: inout RaftOutputs) {
    let wasVoter = isVoter
    refreshConfiguration()
    outputs.configurationChanged = true
    if isVoter != wasVoter { outputs.roleChanged = true }
  }

  private mutating func refreshConfiguration() {
    let present = log.outline.configuration
    configuration = present.configuration
    configurationIndex = present.index
    isVoter = present.configuration.isVoter(id)
  }

  /// Resets the log to start after a snapshot that has been installed durably.
  mutating func install(index: LogIndex, term: Term, configuration: GroupConfiguration) {
    received = []
    log.reset(index: index, term: term, configuration: configuration)
    durability.reset(to: index)
    refreshConfiguration()
  }

  /// Records that the log store has discarded the entries up to and including `index`.
  mutating func compact(through index: LogIndex) { log.compact(through: index) }

  /// Evicts old entries from memory to bound the memory use of the log. Entries that are not
  /// durable are never evicted. Unapplied entries are evicted only if they also exceed an
  /// additional memory budget.
  mutating func evict(applied: LogIndex, settings: RaftSettings) {
    log.evict(through: min(applied, stableIndex), maxBytes: settings.tailBytes)
    let unapplied = min(settings.unappliedTailBytes, settings.uncommittedBytes)
    log.evict(through: stableIndex, maxBytes: settings.tailBytes + unapplied)
  }

  // MARK: Durability

  /// Emits a persist request for all changes since the previous request, if there are any. Returns
  /// the entries in the request.
  mutating func emitPersist(into outputs: inout RaftOutputs) -> EntryBatch {
    guard durability.isDirty else { return EntryBatch() }
    var entries = changedEntries
    received = []
    if let from = durability.dirtyFrom { log.detach(&entries, from: from) }
    let batch = EntryBatch(entries)
    let changed = durability.isHardStateDirty ? hardState : nil
    let token = durability.emitted(lastIndex: log.lastIndex)
    outputs.persists.append(.init(token: token, hardState: changed, entries: batch.entries))
    return batch
  }

  private var changedEntries: [LogEntry] {
    guard let from = durability.dirtyFrom else { return [] }
    if !received.isEmpty, received[0].index == from,
      received[received.count - 1].index == log.lastIndex
    {
      return received
    }
    return log.entries(from: from, through: log.lastIndex, maxBytes: .max)
  }

  /// Marks all persist requests up to and including `token` as durable. Returns true if more log
  /// entries are durable as a result.
  mutating func complete(_ token: PersistToken) -> Bool { durability.complete(token) }

  /// Describes the first violated invariant, or is `nil` if all invariants hold.
  var brokenInvariant: String? {
    if log.lastTerm > term {
      return "the last log entry has term \(log.lastTerm), which is above the current term"
    }
    if let broken = log.brokenInvariant { return broken }
    if let broken = durability.brokenInvariant(lastIndex: log.lastIndex) { return broken }
    if log.tailFirst > stableIndex.next {
      return "entries were evicted from memory before they were durable: the first index in memory "
        + "is \(log.tailFirst), but the last durable index is \(stableIndex)"
    }
    if log.outline.configuration
      != IndexedConfiguration(index: configurationIndex, configuration: configuration)
    {
      return "the cached configuration (from entry \(configurationIndex)) differs from the latest "
        + "configuration in the log"
    }
    return nil
  }
}
