import KVBase
import KVCommand
import KVLeaderless
import KVPlacement

/// The result of a plain multi-get in the default keyspace, or of consecutive pages of a scan.
struct PlainRead {
  /// The keys that the result covers.
  var ranges: [KeyRange] = []
  var found: [Bytes: Record] = [:]
  /// For each group, the highest index that was acknowledged before the read started.
  let minimumIndexes: [UInt64]
  /// Whether all groups had a cluster version with cuts when the read started.
  let isWhole: Bool
}

/// The entries in which the transactions across partitions have written.
struct CommitEntries {
  private var runs: [PartitionMark: RunID] = [:]
  private var commits: [RunID: (writers: Int, entries: [PartitionMark])] = [:]

  /// Adds an entry that has finished a part with writes. A run's first one is its decision, unless
  /// the coordinator's part only reads.
  mutating func add(_ entry: PartitionMark, of message: TwoPhaseMessage) {
    switch message.step {
    case .decide(_, let commit?), .finish(let commit?):
      runs[entry] = message.run
      commits[message.run, default: (commit.writers.count, [])].entries.append(entry)
    default: break
    }
  }

  /// Returns the entries that form one transaction with this one, or `nil` if some are still due.
  func transaction(at entry: PartitionMark) -> [PartitionMark]? {
    guard let run: RunID = runs[entry], let commit = commits[run] else { return [entry] }
    return commit.entries.count < commit.writers ? nil : commit.entries
  }
}

/// Checks a plain read against the ledgers, without regard to cuts and views.
///
/// Each key must have its record of some log index that is not below the acknowledged one. If that
/// index includes a transaction's write, the indexes of the other keys must include its other
/// writes. The check raises the indexes until they fit, so it finds a solution if there is one.
/// An expiry belongs to no transaction, and a record that can expire may be missing.
struct PlainReadCheck {
  enum Verdict: Equatable {
    case valid
    /// The read has seen a write of a transaction that some partition has yet to finish.
    case undecided
    case wrong(String)
  }

  private struct Bound {
    var index: LogIndex
    /// The transactions that have changed the key up to this index have been followed.
    var followed: LogIndex
    var reason: String = "was acknowledged before the read"
  }

  /// A transaction may still be unfinished elsewhere this many entries after its write.
  private static let lookBack: UInt64 = 64

  private let read: PlainRead
  /// Indexed by group.
  private let ledgers: [PartitionLedger]
  private let commits: CommitEntries
  private var bounds: [Bytes: Bound] = [:]
  private var unchecked: [Bytes] = []

  static func verdict(on read: PlainRead, _ ledgers: [PartitionLedger], _ commits: CommitEntries)
    -> Verdict
  {
    var check = PlainReadCheck(read, ledgers, commits)
    while let key: Bytes = check.unchecked.popLast() {
      let verdict: Verdict = check.fit(key)
      if verdict != .valid { return verdict }
    }
    return .valid
  }

  private init(_ read: PlainRead, _ ledgers: [PartitionLedger], _ commits: CommitEntries) {
    self.read = read
    self.ledgers = ledgers
    self.commits = commits
    var names: Set<KeyName> = Set(Array(read.found.keys).map { KeyName(.default, $0) })
    for (ledger, minimum) in zip(ledgers, read.minimumIndexes) {
      let start = LogIndex(minimum - min(minimum, Self.lookBack))
      names.formUnion(ledger[start].map { Array($0.state.records.keys) } ?? [])
      for change in ledger.changes(after: start, through: ledger.lastIndex) {
        names.insert(KeyName(change.keyspace, change.key))
      }
    }
    for name in names.sorted()
    where name.keyspace == .default && TransactionKeys.isModeled(.default, name.key)
      && read.ranges.contains(where: { $0.contains(name.key) })
    {
      let minimum: UInt64 = read.minimumIndexes[Self.group(partition(of: name.key))]
      bounds[name.key] = Bound(
        index: LogIndex(minimum), followed: LogIndex(minimum - min(minimum, Self.lookBack)))
      unchecked.append(name.key)
    }
  }

  private static func group(_ partition: PartitionID) -> Int {
    Int(GroupID(partition: partition).rawValue)
  }

  private func partition(of key: Bytes) -> PartitionID {
    Ring.partition(of: key, partitions: ledgers.count - 1)
  }

  /// Raises the key's index to the next state with its record, and follows the writes up to there.
  private mutating func fit(_ key: Bytes) -> Verdict {
    guard let bound: Bound = bounds[key] else { return .valid }
    let partition: PartitionID = partition(of: key)
    let ledger: PartitionLedger = ledgers[Self.group(partition)]
    let found: Record? = read.found[key]
    let match: UInt64? = (bound.index.rawValue...ledger.lastIndex.rawValue).first {
      let stored: Record? = ledger[LogIndex($0)]?.state.records[KeyName(.default, key)]
      guard let found else { return stored == nil || stored?.canExpire == true }
      return stored?.version == found.version && stored?.value == found.value
    }
    guard let index: LogIndex = match.map({ LogIndex($0) }) else {
      return .wrong(
        "it has \(found as Any) for key \(key), which no state has had since entry \(bound.index) "
          + "of \(partition); that entry \(bound.reason)")
    }
    bounds[key]?.index = index
    bounds[key]?.followed = index
    guard read.isWhole else { return .valid }
    for write in writes(in: partition, after: bound.followed, through: index) where write.key == key
    {
      guard let entries = commits.transaction(at: PartitionMark(partition, at: write.index)) else {
        return .undecided
      }
      for entry in entries { require(entry, because: write) }
    }
    return .valid
  }

  private mutating func require(_ entry: PartitionMark, because seen: Change) {
    let index: LogIndex = entry.position
    for write in writes(in: entry.partition, after: index.previous, through: index) {
      guard let bound: Bound = bounds[write.key], bound.index < index else { continue }
      bounds[write.key]?.index = index
      bounds[write.key]?.reason =
        "is part of the transaction that the read shows in version \(seen.version) of \(seen.key)"
      unchecked.append(write.key)
    }
  }

  private func writes(in partition: PartitionID, after: LogIndex, through: LogIndex) -> [Change] {
    ledgers[Self.group(partition)].changes(after: after, through: through).filter {
      $0.keyspace == .default && $0.kind != .expire
    }
  }
}
