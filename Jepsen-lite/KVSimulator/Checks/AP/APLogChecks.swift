internal import KVAPEngine
import KVBase
import KVLeaderless
import KVNodeCore
import KVState

/// Checks the entries of ap replicas as they are written to the log.
///
/// This catches bugs that leave no trace in the stored records. For example, a replica that ignores
/// its write fence loses data only if a write happens to arrive late.
///
/// - The timestamps that a replica assigns increase, even across restarts. A clock ceiling is a
///   logged upper bound on them. Each timestamp is above the ceiling recovered at startup, and at
///   or below a durable ceiling. No version is therefore assigned twice in a partition. Saga writes
///   are not checked for this.
/// - In an anti-entropy round, a replica reports a low-water mark. The mark is below all of the
///   replica's in-flight writes, and below all timestamps that it assigns later.
/// - A replica never accepts an update from a coordinator at or below its write fence, and its
///   stable time never exceeds that fence.
/// - A replica never merges records from a sender with a higher stable time, unless it is a new
///   replica that is still copying the partition.
/// - A replica accepts no timestamp that is far ahead of every wall clock reading of the run.
/// - A replica that has joined an epoch of the replica set rejects coordinators with an older
///   epoch.
/// - Everything that a replica reports as durable is durable (`APDurabilityChecks`).
struct APLogChecks {
  private struct Replica {
    var fence = HybridTime.zero
    var stable = HybridTime.zero
    /// The highest low-water mark that the replica has reported in an anti-entropy round. The
    /// replica may only assign timestamps above it.
    var mark = HybridTime.zero
    /// The last timestamp that the replica assigned. Tracked per replica because a node may log the
    /// writes of different partitions in any order.
    var lastAssigned = HybridTime.zero
    /// Whether the replica is new and is copying another replica's records. It serves no requests
    /// yet.
    var isFilling = false
    var joined = Epoch(0)
    /// When the replica joined its current epoch, as a value of this checker's event counter.
    var joinedAt: UInt64 = 0
    /// The epoch of a `join` entry that the store has received. An earlier lookup can delay it.
    var joining: Epoch?
  }

  /// Identifies an update sent to a node. Two workers can assign the same version.
  private struct Sent: Hashable {
    var partition: PartitionID
    var version: Version
    var to: NodeID
  }

  private struct Node {
    var replicas: [Replica]
    /// The clock ceiling (the logged upper bound on assigned timestamps) that the node recovered at
    /// startup.
    var firstCeiling = HybridTime.zero
    var ceiling = HybridTime.zero
    /// Clock ceilings (upper bounds on assigned timestamps) that are logged but not durable yet,
    /// each with the sequence number of its log write.
    var undurable: [(number: UInt64, ceiling: HybridTime)] = []
    /// Writes that this node has timestamped and logged but not applied yet, except saga writes.
    var inFlight: [(partition: PartitionID, time: HybridTime)] = []
  }

  /// How far version time may be ahead of the highest wall clock reading. It keeps advancing after
  /// a wall clock is set back, so this must exceed the length of a run.
  static let leadMilliseconds: UInt64 = 86_400_000

  private var nodes: [Node]
  /// The highest wall clock reading of any node so far.
  private var wallMilliseconds: UInt64 = 0
  /// For each partition, the latest timestamp of any update that a replica has applied.
  private(set) var latestApplied: [HybridTime]
  private var durability: APDurabilityChecks
  /// For each update sent, the replica set epoch that its coordinator knew and the value of the
  /// event counter `moment` when it was sent. Never iterated, which keeps runs deterministic.
  private var sent: [Sent: (epoch: Epoch, at: UInt64)] = [:]
  private var moment: UInt64 = 0
  private var findings: [(Check, String)] = []

  init(nodes: Int, partitions: Int) {
    self.nodes = Array(
      repeating: Node(replicas: Array(repeating: Replica(), count: partitions)), count: nodes)
    latestApplied = Array(repeating: .zero, count: partitions)
    durability = APDurabilityChecks(nodes: nodes, partitions: partitions)
  }

  var hasFound: Bool { !findings.isEmpty }

  mutating func removeFindings() -> [(Check, String)] {
    defer { findings = [] }
    return findings
  }

  private func name(_ node: Int, _ partition: PartitionID) -> String {
    "n\(node + 1), \(partition)"
  }

  // MARK: Restarts

  /// Resets the model of a node to its durable state after a restart. Log writes lost in the crash
  /// are forgotten, but the node remains bound by the values that it sent to other nodes.
  mutating func recovered(_ statuses: [APStatus], by node: Int) {
    for at in nodes[node].replicas.indices {
      let status = statuses.first { Int($0.partition.rawValue) == at }
      nodes[node].replicas[at].fence = status?.fence ?? .zero
      nodes[node].replicas[at].stable = status?.stable ?? .zero
    }
    nodes[node].ceiling = statuses.map(\.ceiling).max() ?? .zero
    nodes[node].firstCeiling = nodes[node].ceiling
    nodes[node].undurable = []
    nodes[node].inFlight = []
    durability.recovered(statuses, by: node)
  }

  /// Resets a node whose disk is replaced. Its new replicas have assigned no timestamps yet.
  mutating func forget(_ node: Int) {
    nodes[node].replicas = nodes[node].replicas.map { _ in Replica() }
  }

  // MARK: Log writes

  /// Records a node's wall clock in an event loop iteration that writes nothing to the log.
  mutating func observeClock(wallMilliseconds: UInt64) {
    self.wallMilliseconds = max(self.wallMilliseconds, wallMilliseconds)
  }

  /// Checks all ap entries that a node writes in one event loop iteration.
  mutating func written(
    _ entries: [WrittenAPEntries], wallMilliseconds: UInt64, by node: Int
  ) {
    observeClock(wallMilliseconds: wallMilliseconds)
    let limit = HybridTime(milliseconds: self.wallMilliseconds + Self.leadMilliseconds)
    var given: [(partition: PartitionID, time: HybridTime)] = []
    for written in entries {
      durability.written(written, by: node)
      for entry in written.entries {
        if written.partition != .holder { check(entry, written.partition, limit: limit, by: node) }
        switch entry {
        case .hold(let write):
          check(write.version.time, write.record.name, limit: limit, "n\(node + 1)")
        case .ceiling(let ceiling): nodes[node].undurable.append((written.number, ceiling))
        case .update(let keyed, _, _):
          // Saga writes and held writes get their versions in advance, and may arrive twice.
          guard let version = keyed.record.assignedVersion,
            Int(version.replica.node.rawValue) == node + 1, !version.isOfHolder,
            !keyed.name.key.hasPrefix(Bytes(Workload.sagaNotePrefix))
          else { continue }
          given.append((written.partition, version.time))
        default: continue
        }
      }
    }
    for (partition, time) in given.sorted(by: { $0.time < $1.time }) {
      check(given: time, partition, by: node)
    }
    nodes[node].inFlight += given
  }

  private mutating func check(
    _ entry: APEntry, _ partition: PartitionID, limit: HybridTime, by node: Int
  ) {
    let at = Int(partition.rawValue)
    let replica = nodes[node].replicas[at]
    let name = name(node, partition)
    switch entry {
    case .update(let keyed, _, _):
      let latest = keyed.record.latest
      if latest <= replica.fence {
        findings.append(
          (
            .stableTime,
            "\(name) accepted a write to key \(keyed.name.key) with timestamp \(latest), although "
              + "it had promised to reject timestamps up to \(replica.fence) (its write fence)"
          ))
      }
      check(latest, keyed.name, limit: limit, name)
      check(coordinatorOf: keyed, in: partition, by: node)
    case .merge(let records, let stableTime):
      if stableTime > replica.stable, !replica.isFilling {
        findings.append(
          (
            .stableTime,
            "\(name) merged records too early: their sender assumed convergence up to time "
              + "\(stableTime), but this replica had recorded convergence only up to time "
              + "\(replica.stable)"
          ))
      }
      for keyed in records { check(keyed.record.latest, keyed.name, limit: limit, name) }
    case .fence(let through):
      nodes[node].replicas[at].fence = max(replica.fence, through)
    case .commit(let through):
      if through > replica.fence {
        findings.append(
          (
            .stableTime,
            "\(name) recorded that all replicas agree up to time \(through), but it could still "
              + "accept older writes: it rejects timestamps only up to \(replica.fence)"
          ))
      }
      nodes[node].replicas[at].stable = max(replica.stable, through)
    case .clear:
      nodes[node].replicas[at].fence = .zero
      nodes[node].replicas[at].stable = .zero
      nodes[node].replicas[at].isFilling = true
    case .join: nodes[node].replicas[at].isFilling = false
    case .purge, .ceiling, .hint, .hintsDone, .dropHints, .dropKeyspace, .version, .hold, .release,
      .open, .scrubbed, .skipJournal:
      return
    }
  }

  private mutating func check(
    _ time: HybridTime, _ name: KeyName, limit: HybridTime, _ replica: String
  ) {
    guard time > limit else { return }
    findings.append(
      (
        .versions,
        "\(replica) accepted a timestamp far ahead of all clocks: key \(name.key) has timestamp "
          + "\(time), and the limit is \(limit)"
      ))
  }

  private mutating func check(
    coordinatorOf keyed: KeyedRecord, in partition: PartitionID, by node: Int
  ) {
    let replica = nodes[node].replicas[Int(partition.rawValue)]
    let name = name(node, partition)
    // Several replicas can coordinate a held write, so its version does not identify the sender.
    guard let version = keyed.record.assignedVersion, !version.isOfHolder,
      let sent = sent[Sent(partition: partition, version: version, to: NodeID(UInt32(node + 1)))],
      sent.epoch < replica.joined, sent.at > replica.joinedAt
    else { return }
    findings.append(
      (
        .admission,
        "\(name) accepted a write from an outdated coordinator: version \(version) of key "
          + "\(keyed.name.key) was sent with the old replica set epoch \(sent.epoch), although "
          + "the receiver was already in epoch \(replica.joined)"
      ))
  }

  private mutating func check(given time: HybridTime, _ partition: PartitionID, by node: Int) {
    let before = nodes[node]
    let name = name(node, partition)
    let replica = before.replicas[Int(partition.rawValue)]
    if time <= replica.lastAssigned {
      findings.append(
        (
          .versions,
          "\(name) assigned timestamp \(time), which is not above its previous timestamp "
            + "\(replica.lastAssigned)"
        ))
    }
    if time <= before.firstCeiling || time > before.ceiling {
      findings.append(
        (
          .versions,
          "\(name) assigned timestamp \(time) outside the range reserved in its log: it must be "
            + "above \(before.firstCeiling) and at most \(before.ceiling)"
        ))
    }
    if time <= replica.mark {
      findings.append(
        (
          .stableTime,
          "\(name) assigned timestamp \(time), although it had promised other replicas to assign "
            + "only timestamps above \(replica.mark)"
        ))
    }
    nodes[node].replicas[Int(partition.rawValue)].lastAssigned = max(replica.lastAssigned, time)
  }

  /// Records that the node's log writes up to `number` are durable.
  mutating func persisted(_ number: UInt64, by node: Int) {
    let count = nodes[node].undurable.prefix { $0.number <= number }.count
    for written in nodes[node].undurable.prefix(count) {
      nodes[node].ceiling = max(nodes[node].ceiling, written.ceiling)
    }
    nodes[node].undurable.removeFirst(count)
    durability.persisted(number, by: node)
  }

  mutating func applied(_ entries: [APEntry], _ partition: PartitionID, by node: Int) {
    for case .join(let epoch) in entries {
      nodes[node].replicas[Int(partition.rawValue)].joining = epoch
    }
    for case .update(let keyed, _, _) in entries {
      let at = Int(partition.rawValue)
      latestApplied[at] = max(latestApplied[at], keyed.record.latest)
      let time = keyed.record.assignedVersion?.time
      nodes[node].inFlight.removeAll { $0.partition == partition && $0.time == time }
    }
  }

  /// A replica has joined an epoch once the result of an apply shows it.
  mutating func finishedApply(_ status: APStatus, by node: Int) {
    let at = Int(status.partition.rawValue)
    guard let epoch = nodes[node].replicas[at].joining, status.joined >= epoch else { return }
    moment += 1
    nodes[node].replicas[at].joining = nil
    nodes[node].replicas[at].joined = epoch
    nodes[node].replicas[at].joinedAt = moment
  }

  // MARK: Outgoing messages

  mutating func sends(_ message: APMessage, from node: Int) {
    if case .update(_, let keyed, _, _) = message.body, let version = keyed.record.assignedVersion {
      moment += 1
      sent[Sent(partition: message.partition, version: version, to: message.to.node)] = (
        message.epoch, moment
      )
    }
    if let claim = durability.sends(message, from: node) {
      findings.append(
        (
          .sentBeforeDurable,
          "\(name(node, message.partition)) sent an acknowledgement to replica \(message.to) "
            + "before the acknowledged data was durable: \(claim)"
        ))
    }
    guard case .round(.mark(_, let mark, _)) = message.body else { return }
    let at = Int(message.partition.rawValue)
    nodes[node].replicas[at].mark = max(nodes[node].replicas[at].mark, mark)
    for open in nodes[node].inFlight where open.partition == message.partition && open.time <= mark
    {
      findings.append(
        (
          .stableTime,
          "\(name(node, message.partition)) reported that all its writes up to time \(mark) were "
            + "complete, but its write with timestamp \(open.time) was still in flight"
        ))
    }
  }
}

/// The entries of one ap replica within one write to a node's log.
struct WrittenAPEntries {
  var number: UInt64
  var partition: PartitionID
  var entries: [APEntry]
}

extension APEntry {
  /// The records of an update or a merge.
  var records: [KeyedRecord] {
    switch self {
    case .update(let keyed, _, _): [keyed]
    case .merge(let records, _): records
    default: []
    }
  }
}

extension APRecord {
  /// The versions of the values, or of the last increment in each run of a counter.
  var additions: [Version] {
    guard policy == .counter else { return live.map(\.version) }
    return counter.runs.map { Version(time: $0.added.through, replica: $0.replica) }
  }

  /// The version of the write that created this record. Meaningful for a record that describes a
  /// single write, as the record of an update does.
  var assignedVersion: Version? {
    if policy == .counter, counter.deletedAt > .zero {
      // A counter's delete does not name its coordinator. A hash of its contents takes that place.
      let hash: UInt64 = XXH3.hash(live[0].value ?? Bytes())
      return Version(time: counter.deletedAt, replica: ReplicaID(rawValue: (hash >> 36) << 32))
    }
    if let last = additions.last { return last }
    // In a keyspace with siblings, a deletion has no live value. The deletion's own version is the
    // newest one among the versions that the record lists as seen.
    return seen.rows.compactMap { row in
      row.intervals.last.map { Version(time: $0.through, replica: row.replica) }
    }.max()
  }
}
