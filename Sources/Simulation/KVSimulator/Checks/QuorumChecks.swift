import KVBase
import KVPlacement
import KVQuorum
import KVState
import KVWire

/// What is promised of ap keyspaces, seen from outside: from the entries that replicas apply, from
/// what their states say of themselves, and from what clients were told.
///
/// - Versions are never given twice; stable times, fences and ceilings only rise, over restarts
///   too, and no replica is stable beyond its fence.
/// - Replicas that have committed a stable time hold the same at and below it, but for keys that
///   were written later.
/// - What was acknowledged is there at the end, or superseded by a write that has seen it.
/// - At the end all replicas hold the same, are stable beyond all that was written, and owe
///   nothing.
struct QuorumChecks {
  /// What the first replica that committed a stable time held at and below it.
  private struct Committed {
    let stable: HybridTime
    let records: [KeyedRecord]
    let node: String
  }

  /// By key; for look-up only.
  private var updates: [KeyName: [ObservedUpdate]] = [:]
  /// What was acknowledged before it was written, which periodic writes may be.
  private var early: [(key: KeyName, version: Version)] = []
  /// The same keys, in the order of their first write.
  private var names: [KeyName] = []
  /// By node, then by partition.
  private var statuses: [[QuorumStatus?]]
  private let partitions: Int
  /// Of each partition.
  private let replication: Int
  /// So not all nodes have replicas of all partitions.
  private let changesMembers: Bool
  /// By partition: the last few.
  private var committed: [[Committed]]
  /// By node: the latest time in anything that it has merged of a key; for look-up only.
  private var latest: [[KeyName: HybridTime]]
  var siblings = SiblingChecks()
  /// By key; for look-up only.
  private var highest: [KeyName: Version] = [:]
  private var findings: [(Check, String)] = []
  private(set) var statesCompared: UInt64 = 0

  init(nodes: Int, partitions: Int, replication: Int = 3, changesMembers: Bool = false) {
    self.replication = replication
    self.changesMembers = changesMembers
    statuses = Array(repeating: Array(repeating: nil, count: partitions), count: nodes)
    committed = Array(repeating: [], count: partitions)
    latest = Array(repeating: [:], count: nodes)
    self.partitions = partitions
  }

  var hasFound: Bool { !findings.isEmpty }

  mutating func removeFindings() -> [(Check, String)] {
    defer { findings = [] }
    return findings
  }

  /// Of a key that is written once, with a version of that time: whether it was.
  func problem(withOnlyWrite name: KeyName, at time: HybridTime) -> String? {
    let versions = (updates[name] ?? []).map(\.version)
    guard versions.count == 1, versions[0].time == time else {
      return "\(name.key) was written with \(versions), and its saga says that it was at \(time)"
    }
    return nil
  }

  // MARK: What replicas do

  /// Whoever writes an entry to a log has it from here on: a crash may leave it there although the
  /// node never got to know.
  mutating func written(_ entries: [QuorumEntry], by node: Int) {
    for case .update(let keyed, _, _) in entries {
      guard let version = keyed.record.givenVersion else { continue }
      if updates[keyed.name] == nil { names.append(keyed.name) }
      var known = updates[keyed.name] ?? []
      if let same = known.first(where: { $0.version == version }) {
        if same.record != keyed.record {
          findings.append(
            (
              .versions,
              "\(version) of \(keyed.name.key) names two writes; n\(node + 1) has the second"
            ))
        }
        continue
      }
      var update = ObservedUpdate(version: version, record: keyed.record)
      if let at = early.firstIndex(where: { $0.key == keyed.name && $0.version == version }) {
        early.remove(at: at)
        update.isAcknowledged = true
      }
      known.append(update)
      updates[keyed.name] = known
    }
  }

  /// Entries that are durable in the node's log go to its state.
  mutating func applied(_ entries: [QuorumEntry], _ partition: PartitionID, by node: Int) {
    for entry in entries {
      switch entry {
      case .clear: forget(partition, of: node)
      case .update(let keyed, _, _):
        merged(keyed, by: node)
        let version = keyed.record.givenVersion
        if let at = updates[keyed.name]?.firstIndex(where: { $0.version == version }) {
          updates[keyed.name]?[at].holders.insert(node)
          updates[keyed.name]?[at].departed.remove(node)
        }
      case .merge(let records, _): for keyed in records { merged(keyed, by: node) }
      default: continue
      }
    }
  }

  /// What the replica held and promised is no longer there: it has left, or begins anew.
  private mutating func forget(_ partition: PartitionID, of node: Int) {
    statuses[node][Int(partition.rawValue)] = nil
    latest[node] = latest[node].filter { key, _ in
      Ring.partition(of: key.key, partitions: partitions) != partition
    }
  }

  /// Another disk takes the place of the node's.
  mutating func forget(_ node: Int, isLost: Bool) {
    for name in names {
      let stable = highestStable(of: Ring.partition(of: name.key, partitions: partitions))
      for (at, update) in (updates[name] ?? []).enumerated()
      where update.holders.contains(node) && !update.departed.contains(node) {
        updates[name]?[at].departed.insert(node)
        if isLost, update.version.time > stable { updates[name]?[at].hasLostHolder = true }
      }
    }
    for at in 0..<partitions { forget(PartitionID(UInt16(at)), of: node) }
  }

  private func highestStable(of partition: PartitionID) -> HybridTime {
    statuses.compactMap { $0[Int(partition.rawValue)]?.stable }.max() ?? .zero
  }

  private mutating func merged(_ keyed: KeyedRecord, by node: Int) {
    latest[node][keyed.name] = max(latest[node][keyed.name] ?? .zero, keyed.record.latest)
  }

  /// Whether the replica has committed another stable time: `compare` is to follow.
  mutating func reported(_ status: QuorumStatus, by node: Int, _ name: String) -> Bool {
    let at = Int(status.partition.rawValue)
    let before = statuses[node][at] ?? QuorumStatus(partition: status.partition)
    if status.stable < before.stable || status.fence < before.fence
      || status.ceiling < before.ceiling || status.latest < before.latest
    {
      findings.append((.stableTime, "\(name), \(status.partition): \(status) after \(before)"))
    }
    if status.stable > status.fence {
      findings.append(
        (.stableTime, "\(name), \(status.partition) is stable beyond its fence: \(status)"))
    }
    if status.stable > highestStable(of: status.partition) {
      checkExchange(status.partition, through: status.stable, name)
    }
    statuses[node][at] = status
    return status.stable > before.stable
  }

  /// The first replica becomes stable through a time: all have merged everything up to it.
  private mutating func checkExchange(
    _ partition: PartitionID, through stable: HybridTime, _ name: String
  ) {
    guard !changesMembers else { return }
    for key in names where Ring.partition(of: key.key, partitions: partitions) == partition {
      let merged = latest.map { $0[key] ?? .zero }
      guard merged.allSatisfy({ $0 <= stable }), Set(merged).count > 1 else { continue }
      findings.append(
        (
          .stableTime,
          "\(name) is the first that is stable through \(stable), and of \(key.key) the nodes have "
            + "merged what there was through \(merged)"
        ))
    }
  }

  /// Of each partition, when anything was last applied on the node.
  func lastStatuses(of node: Int) -> [QuorumStatus] { statuses[node].compactMap { $0 } }

  /// What a replica holds that has just committed `stable`.
  mutating func compare(
    _ records: [KeyedRecord], _ partition: PartitionID, stable: HybridTime, _ name: String
  ) {
    let at = Int(partition.rawValue)
    statesCompared += 1
    guard let first = committed[at].first(where: { $0.stable == stable }) else {
      committed[at].append(Committed(stable: stable, records: records, node: name))
      if committed[at].count > 8 { committed[at].removeFirst() }
      return
    }
    for key in Set(records.map(\.name) + first.records.map(\.name)).sorted() {
      let theirs = first.records.first { $0.name == key }?.record
      let mine = records.first { $0.name == key }?.record
      // What was written later may have superseded what lies below.
      guard !Self.isAbove(stable, theirs), !Self.isAbove(stable, mine) else { continue }
      let (a, b) = (theirs?.live.map(\.version) ?? [], mine?.live.map(\.version) ?? [])
      if a != b {
        findings.append(
          (
            .stableTime,
            "through \(stable) \(first.node) holds \(a) of \(key.key), and \(name) holds \(b)"
          ))
      }
    }
  }

  private static func isAbove(_ stable: HybridTime, _ record: QuorumRecord?) -> Bool {
    record.map { $0.latest > stable } ?? false
  }

  // MARK: What clients are told

  /// What has happened to a key when a call of it begins.
  struct Known {
    /// The highest version that was acknowledged at `quorum` or `all`.
    fileprivate var acknowledged = Version.zero
    fileprivate var siblings = SiblingChecks.Known()
  }

  func known(of key: KeyName) -> Known {
    Known(acknowledged: highest[key] ?? .zero, siblings: siblings.known(of: key))
  }

  /// - Parameters:
  ///   - shown: What the write's client had been shown.
  ///   - known: What was known when it began, where all calls of the key ask majorities.
  mutating func acknowledged(
    _ operation: PlannedOperation, _ receipt: QuorumReceipt, shown: [Version], known: Known?,
    isPeriodic: Bool
  ) {
    let (key, version) = (KeyName(operation.key), receipt.version)
    let at = updates[key]?.firstIndex { $0.version == version }
    if let at {
      updates[key]?[at].isAcknowledged = true
      updates[key]?[at].shown = shown
      updates[key]?[at].isAtOne = receipt.level != .quorum && receipt.level != .all
    } else {
      guard isPeriodic else {
        findings.append(
          (.acknowledgedWrite, "\(version) of \(key.key) was acknowledged, and no replica has it"))
        return
      }
      early.append((key, version))
    }
    // Of what goes by itself nobody can say here when it must be there.
    var stays = operation.timeToLive == nil
    if case .delete = operation.kind { stays = false }
    siblings.acknowledged(key, stays ? version : nil, shown: shown)
    checkCopies(holders(of: version, key).count, key, receipt, isPeriodic: isPeriodic)
    guard let known else { return }
    highest[key] = max(highest[key] ?? .zero, version)
    if version <= known.acknowledged {
      findings.append(
        (
          .realTime,
          "\(version) of \(key.key) was given after \(known.acknowledged) had been acknowledged"
        ))
    }
  }

  /// The nodes that have applied a write.
  func holders(of version: Version, _ key: KeyName) -> Set<Int> {
    updates[key]?.first { $0.version == version }?.holders ?? []
  }

  private mutating func checkCopies(
    _ holders: Int, _ key: KeyName, _ receipt: QuorumReceipt, isPeriodic: Bool
  ) {
    let needed =
      switch receipt.level {
      case .all: replication
      case .quorum: replication / 2 + 1
      default: 1
      }
    guard !isPeriodic, holders < needed else { return }
    findings.append(
      (
        .acknowledgedWrite,
        "\(receipt.version) of \(key.key) was acknowledged at '\(receipt.level)', and \(holders) "
          + "have it"
      ))
  }

  /// A read at `quorum` of a key that is written at `quorum` and `all` only, among siblings.
  mutating func checkRead(_ found: FoundValues, _ key: KeyName, known: Known) {
    for what in siblings.judge(found.values.map(\.version), of: key, after: known.siblings) {
      findings.append((.acknowledgedWrite, "a read at quorum: \(what)"))
    }
  }

  // MARK: The end

  /// Partitions whose replicas are not settled. `holds`: whether a node has one of a partition.
  func unsettled(nodes: [String], holds: (Int, PartitionID) -> Bool) -> [String] {
    var unsettled: [String] = []
    for partition in committed.indices {
      let all = statuses.indices.compactMap { node in
        holds(node, PartitionID(UInt16(partition)))
          ? statuses[node][partition].map { (nodes[node], $0) } : nil
      }
      for node in statuses.indices where !holds(node, PartitionID(UInt16(partition))) {
        guard let left = statuses[node][partition], !left.isBlank else { continue }
        unsettled.append("\(nodes[node]) has left: \(left)")
      }
      let latest = max(written(partition), all.map(\.1.latest).max() ?? .zero)
      for (name, status) in all
      where status.stable < latest || !status.hints.isEmpty || all[0].1.stable != status.stable
        || status.deletions > 0
      {
        unsettled.append("\(name): \(status)")
      }
    }
    return unsettled
  }

  /// The latest version that any replica of a partition has applied.
  private func written(_ partition: Int) -> HybridTime {
    names.filter { Int(Ring.partition(of: $0.key, partitions: partitions).rawValue) == partition }
      .flatMap { updates[$0] ?? [] }.filter { !$0.holders.isEmpty }.map(\.version.time).max()
      ?? .zero
  }

  /// What a settled replica holds.
  mutating func checkEnd(
    _ records: [KeyedRecord], stable: HybridTime, holds: (KeyName) -> Bool, _ name: String
  ) {
    statesCompared += 1
    for (key, version) in early {
      findings.append(
        (.acknowledgedWrite, "\(version) of \(key.key) was acknowledged, and never written"))
    }
    early = []
    for key in names where holds(key) {
      let record = records.first { $0.name == key }?.record
      let live = record?.live.map(\.version) ?? []
      if updates[key]?.first?.record.policy == .siblings {
        var known = siblings.known(of: key)
        for lost in updates[key] ?? [] where lost.isGone {
          known.lose(lost.version, shown: lost.shown)
        }
        for what in siblings.judge(live, of: key, after: known) {
          findings.append((.acknowledgedWrite, "\(name): \(what)"))
        }
      }
      for update in updates[key] ?? [] where update.isAcknowledged && !update.isGone {
        guard update.record.policy == .lastWriteWins, !isThere(update, record, key, stable)
        else {
          continue
        }
        findings.append(
          (
            .acknowledgedWrite,
            "\(update.version) of \(key.key) was acknowledged; \(name) holds "
              + "\(live), and nothing later was written"
          ))
      }
      for value in record?.live ?? []
      where !(updates[key] ?? []).contains(where: { $0.record.live == [value] }) {
        findings.append(
          (.acknowledgedWrite, "\(name) holds \(value.version) of \(key.key), which nobody wrote"))
      }
    }
  }

  /// The write is there, or a later one was made; where nothing is, the last of them has ended.
  private func isThere(
    _ update: ObservedUpdate, _ record: QuorumRecord?, _ key: KeyName, _ stable: HybridTime
  ) -> Bool {
    if record?.live.contains(where: { $0.version == update.version }) ?? false { return true }
    if let last = record?.live.last { return last.version > update.version }
    return (updates[key] ?? []).contains { later in
      later.version >= update.version && later.record.live.last?.isGone(at: stable) ?? true
    }
  }
}

extension KeyName {
  /// A key of the clients' keyspace.
  init(_ key: String) { self.init(.default, Bytes(key)) }
}
