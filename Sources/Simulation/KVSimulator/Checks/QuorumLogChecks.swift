import KVBase
import KVNodeCore
import KVQuorum
import KVState

/// What replicas of ap partitions write to their nodes' logs, judged as it is written. What is
/// wrong there need not show in any record: a fence that is not kept deletes something only where a
/// write happens to be late.
///
/// - The times that a node gives rise, over restarts too, and lie between the ceiling that it began
///   with and one that is durable. So no version is given twice in a partition.
/// - They lie above every mark that the node has named, and a mark lies below what is on its way.
/// - No replica takes an update first-hand at or below its fence, is stable beyond it, or merges
///   what is as of a stable time that it has not taken over.
/// - Nothing is taken that is too far ahead of the node's own clock.
/// - Who has joined a version of the replicas heeds no coordinator that knows of less.
/// - What others are told to be durable is (`QuorumPromises`).
struct QuorumLogChecks {
  private struct Replica {
    var fence = HybridTime.zero
    var stable = HybridTime.zero
    /// The highest that it named to others.
    var mark = HybridTime.zero
    /// The last time that was given to a version. Partitions may write what they hold in any order.
    var given = HybridTime.zero
    /// It is new, and gets what another one has: nobody asks it anything.
    var isFilling = false
    var joined = Epoch(0)
    /// When it had, in the order of what this is told.
    var joinedAt: UInt64 = 0
  }

  /// An update on its way to a node.
  private struct Sent: Hashable {
    var version: Version
    var to: NodeID
  }

  private struct Node {
    var replicas: [Replica]
    /// Of the log when the process began.
    var firstCeiling = HybridTime.zero
    var ceiling = HybridTime.zero
    /// The highest that its wall clock has shown since its last write.
    var wallMilliseconds: UInt64 = 0
    /// By number of the write that has them.
    var undurable: [(number: UInt64, ceiling: HybridTime)] = []
    /// What it gave and has not applied itself.
    var open: [(partition: PartitionID, time: HybridTime)] = []
  }

  private var nodes: [Node]
  private var promises: QuorumPromises
  /// The version of the replicas that its coordinator knew, and when; for look-up only.
  private var sent: [Sent: (epoch: Epoch, at: UInt64)] = [:]
  private var moment: UInt64 = 0
  private var findings: [(Check, String)] = []

  init(nodes: Int, partitions: Int) {
    self.nodes = Array(
      repeating: Node(replicas: Array(repeating: Replica(), count: partitions)), count: nodes)
    promises = QuorumPromises(nodes: nodes, partitions: partitions)
  }

  var hasFound: Bool { !findings.isEmpty }

  mutating func removeFindings() -> [(Check, String)] {
    defer { findings = [] }
    return findings
  }

  private func name(_ node: Int, _ partition: PartitionID) -> String {
    "n\(node + 1), \(partition)"
  }

  // MARK: Starts

  /// A process begins with what is durable: what was written and lost binds it no longer, but for
  /// what it told others.
  mutating func recovered(_ statuses: [QuorumStatus], by node: Int) {
    for at in nodes[node].replicas.indices {
      let status = statuses.first { Int($0.partition.rawValue) == at }
      nodes[node].replicas[at].fence = status?.fence ?? .zero
      nodes[node].replicas[at].stable = status?.stable ?? .zero
    }
    nodes[node].ceiling = statuses.map(\.ceiling).max() ?? .zero
    nodes[node].firstCeiling = nodes[node].ceiling
    nodes[node].wallMilliseconds = 0
    nodes[node].undurable = []
    nodes[node].open = []
    promises.recovered(statuses, by: node)
  }

  /// Another disk takes the place of the node's, with replicas that gave nothing yet.
  mutating func forget(_ node: Int) {
    nodes[node].replicas = nodes[node].replicas.map { _ in Replica() }
  }

  // MARK: What is written

  /// A turn that writes nothing. What it took may wait for a stalled log while the clock is set
  /// back (`sim --profile ap-aborts --seconds 30`, seed 23).
  mutating func gathered(wallMilliseconds: UInt64, by node: Int) {
    nodes[node].wallMilliseconds = max(nodes[node].wallMilliseconds, wallMilliseconds)
  }

  /// Everything that a node writes for its ap replicas in one turn.
  mutating func written(
    _ entries: [WrittenQuorumEntries], wallMilliseconds: UInt64, by node: Int
  ) {
    let limit = HybridTime(milliseconds: max(wallMilliseconds, nodes[node].wallMilliseconds))
      .adding(milliseconds: Limits.clockAheadMilliseconds)
    nodes[node].wallMilliseconds = 0
    var given: [(partition: PartitionID, time: HybridTime)] = []
    for written in entries {
      promises.written(written, by: node)
      for entry in written.entries {
        judge(entry, written.partition, limit: limit, by: node)
        switch entry {
        case .ceiling(let ceiling): nodes[node].undurable.append((written.number, ceiling))
        case .update(let keyed, _, _):
          // A saga's write comes with a version that was given before, and may come twice.
          guard let version = keyed.record.givenVersion,
            Int(version.replica.node.rawValue) == node + 1,
            !keyed.name.key.hasPrefix(Bytes(Workload.note))
          else { continue }
          given.append((written.partition, version.time))
        default: continue
        }
      }
    }
    for (partition, time) in given.sorted(by: { $0.time < $1.time }) {
      judge(given: time, partition, by: node)
    }
    nodes[node].open += given
  }

  private mutating func judge(
    _ entry: QuorumEntry, _ partition: PartitionID, limit: HybridTime, by node: Int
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
            "\(name) takes \(latest) of \(keyed.name.key) first-hand, behind its fence "
              + "\(replica.fence)"
          ))
      }
      judge(latest, keyed.name, limit: limit, name)
      judge(coordinatorOf: keyed, replica, by: node, name)
    case .merge(let records, let floor):
      if floor > replica.stable, !replica.isFilling {
        findings.append(
          (
            .stableTime,
            "\(name) merges what is as of \(floor), and is stable through \(replica.stable) itself"
          ))
      }
      for keyed in records { judge(keyed.record.latest, keyed.name, limit: limit, name) }
    case .fence(let through):
      nodes[node].replicas[at].fence = max(replica.fence, through)
    case .commit(let through):
      if through > replica.fence {
        findings.append(
          (.stableTime, "\(name) becomes stable through \(through), fence \(replica.fence)"))
      }
      nodes[node].replicas[at].stable = max(replica.stable, through)
    case .clear:
      nodes[node].replicas[at].fence = .zero
      nodes[node].replicas[at].stable = .zero
      nodes[node].replicas[at].isFilling = true
    case .join: nodes[node].replicas[at].isFilling = false
    case .ceiling, .hint, .hintsDone, .dropHints, .dropKeyspace: return
    }
  }

  private mutating func judge(
    _ time: HybridTime, _ name: KeyName, limit: HybridTime, _ replica: String
  ) {
    guard time > limit else { return }
    findings.append(
      (.versions, "\(replica) takes \(time) of \(name.key), when its clock allows \(limit)"))
  }

  private mutating func judge(
    coordinatorOf keyed: KeyedRecord, _ replica: Replica, by node: Int, _ name: String
  ) {
    guard let version = keyed.record.givenVersion,
      let sent = sent[Sent(version: version, to: NodeID(UInt32(node + 1)))],
      sent.epoch < replica.joined, sent.at > replica.joinedAt
    else { return }
    findings.append(
      (
        .admission,
        "\(name) takes \(version) of \(keyed.name.key) of one that knows replicas \(sent.epoch), "
          + "and has joined \(replica.joined)"
      ))
  }

  private mutating func judge(given time: HybridTime, _ partition: PartitionID, by node: Int) {
    let before = nodes[node]
    let name = name(node, partition)
    let replica = before.replicas[Int(partition.rawValue)]
    if time <= replica.given {
      findings.append((.versions, "\(name) gives \(time) after \(replica.given)"))
    }
    if time <= before.firstCeiling || time > before.ceiling {
      findings.append(
        (
          .versions,
          "\(name) gives \(time), when ceilings allow what is above \(before.firstCeiling) and "
            + "not above \(before.ceiling)"
        ))
    }
    if time <= replica.mark {
      findings.append(
        (.stableTime, "\(name) gives \(time) after it named the mark \(replica.mark)"))
    }
    nodes[node].replicas[Int(partition.rawValue)].given = max(replica.given, time)
  }

  /// The node's log has this write and all before it durably.
  mutating func persisted(_ number: UInt64, by node: Int) {
    let count = nodes[node].undurable.prefix { $0.number <= number }.count
    for written in nodes[node].undurable.prefix(count) {
      nodes[node].ceiling = max(nodes[node].ceiling, written.ceiling)
    }
    nodes[node].undurable.removeFirst(count)
    promises.persisted(number, by: node)
  }

  mutating func applied(_ entries: [QuorumEntry], _ partition: PartitionID, by node: Int) {
    for case .join(let epoch) in entries {
      moment += 1
      nodes[node].replicas[Int(partition.rawValue)].joined = epoch
      nodes[node].replicas[Int(partition.rawValue)].joinedAt = moment
    }
    guard !nodes[node].open.isEmpty else { return }
    for case .update(let keyed, _, _) in entries {
      let time = keyed.record.givenVersion?.time
      nodes[node].open.removeAll { $0.partition == partition && $0.time == time }
    }
  }

  // MARK: What is said

  mutating func sends(_ message: QuorumMessage, from node: Int) {
    if case .update(_, let keyed, _, _) = message.body, let version = keyed.record.givenVersion {
      moment += 1
      sent[Sent(version: version, to: message.to.node)] = (message.epoch, moment)
    }
    if let promise = promises.sends(message, from: node) {
      findings.append(
        (
          .sentBeforeDurable,
          "\(name(node, message.partition)) tells \(message.to) that it has \(promise), which is "
            + "not durable"
        ))
    }
    guard case .round(.mark(_, let mark)) = message.body else { return }
    let at = Int(message.partition.rawValue)
    nodes[node].replicas[at].mark = max(nodes[node].replicas[at].mark, mark)
    for open in nodes[node].open where open.partition == message.partition && open.time <= mark {
      findings.append(
        (
          .stableTime,
          "\(name(node, message.partition)) names the mark \(mark) while \(open.time) is on its way"
        ))
    }
  }
}

/// Entries of an ap replica in one write of a node's log.
struct WrittenQuorumEntries {
  var number: UInt64
  var partition: PartitionID
  var entries: [QuorumEntry]
}

extension QuorumRecord {
  /// The version of the write that leaves this where nothing was before.
  var givenVersion: Version? {
    if let last = live.last { return last.version }
    // A deletion among siblings: the latest of its claims is its own.
    return seen.rows.compactMap { row in
      row.intervals.last.map { Version(time: $0.through, replica: row.replica) }
    }.max()
  }
}
