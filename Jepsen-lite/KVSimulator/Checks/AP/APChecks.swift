import KVBase
import KVLeaderless
import KVPlacement
import KVState
import KVWire

/// Checks the guarantees of ap keyspaces from outside the cores. The inputs are the entries that
/// replicas apply, the status that replicas report, and the responses that clients receive.
///
/// The checks use three timestamps of each replica. All replicas agree on everything at or below
/// the stable time. The replica rejects updates at or below the write fence. The clock ceiling is a
/// logged upper bound on the timestamps that the replica assigns.
///
/// - No version is assigned twice.
/// - The three timestamps never decrease, even across restarts, unless the replica is cleared. The
///   stable time never exceeds the write fence.
/// - Replicas that committed the same stable time hold the same data at and below it, except for
///   keys that were written later.
/// - Every acknowledged write is present at the end, unless it was superseded or has expired. A
///   write at level `one` may be lost with the disks that held it.
/// - At the end, replicas have converged, have the same purge points and no hints, and their stable
///   time covers all writes.
struct APChecks {
  /// A copy of the records of the first replica that reported agreement up to time `stable`.
  private struct Committed {
    let stable: HybridTime
    let records: [KeyedRecord]
    let node: String
  }

  /// All writes to each key. Used only for lookups, so dictionary order cannot affect a run.
  private(set) var updates: [KeyName: [ObservedUpdate]] = [:]
  /// Acknowledged writes that no replica has logged yet (allowed with periodic syncs).
  private var early: [(key: KeyName, version: Version)] = []
  /// The keys of `updates`, in the order of their first write.
  private(set) var names: [KeyName] = []
  /// The latest status of each replica, indexed by node and then by partition.
  private var statuses: [[APStatus?]]
  private let partitions: Int
  /// The lowest number of replicas per partition. `JointQuorumChecks` follows any changes.
  let replication: Int
  /// Whether membership changes, in which case a node may lack replicas of some partitions.
  private let changesMembers: Bool
  /// For each partition, the eight most recent copies of a replica's records. Each copy is compared
  /// with the other replicas when they report agreement up to the same timestamp.
  private var committed: [[Committed]]
  /// For each node and key, the timestamp of the newest write that the node has applied.
  private(set) var latest: [[KeyName: HybridTime]]
  /// For each partition, all purge points that any replica has reported.
  private var purges: [PurgePoints]
  /// Each write's timestamp, and the milliseconds by which its clock was ahead, by partition.
  private(set) var leads: [PartitionID: [(time: HybridTime, lead: UInt64)]] = [:]
  var siblings = SiblingChecks()
  /// For each key that is always accessed at `quorum` or `all`, the highest acknowledged version.
  private var highest: [KeyName: Version] = [:]
  private var findings: [(Check, String)] = []
  private(set) var statesCompared: UInt64 = 0

  init(nodes: Int, partitions: Int, replication: Int = 3, changesMembers: Bool = false) {
    self.replication = replication
    self.changesMembers = changesMembers
    statuses = Array(repeating: Array(repeating: nil, count: partitions), count: nodes)
    committed = Array(repeating: [], count: partitions)
    latest = Array(repeating: [:], count: nodes)
    purges = Array(repeating: PurgePoints(), count: partitions)
    self.partitions = partitions
  }

  var hasFound: Bool { !findings.isEmpty }

  mutating func removeFindings() -> [(Check, String)] {
    defer { findings = [] }
    return findings
  }

  /// Checks that a key was written exactly once, with timestamp `time`. Returns any violation.
  func problem(withOnlyWrite name: KeyName, at time: HybridTime) -> String? {
    let versions = (updates[name] ?? []).map(\.version)
    guard versions.count == 1, versions[0].time == time else {
      return "a saga must write key \(name.key) exactly once, with timestamp \(time), but the key "
        + "was written with versions \(versions)"
    }
    return nil
  }

  // MARK: Replica events

  /// Records entries when a node submits them to its log. They count from this moment because they
  /// may survive a crash even if the node never learns that they are durable.
  mutating func written(_ entries: [APEntry], by node: Int, trueMilliseconds: UInt64) {
    for entry in entries {
      let keyed: KeyedRecord
      switch entry {
      case .update(let record, _, _): keyed = record
      case .hold(let write): keyed = write.record
      default: continue
      }
      guard let version = keyed.record.assignedVersion else { continue }
      if updates[keyed.name] == nil { names.append(keyed.name) }
      var known = updates[keyed.name] ?? []
      if let same = known.first(where: { $0.version == version }) {
        if same.record != keyed.record {
          let what =
            "n\(node + 1) logged a write to key \(keyed.name.key) with version \(version), but a "
            + "different write already has that version"
          findings.append((.versions, what))
        }
        continue
      }
      // A version stays ahead after a clock was corrected, but an expiry follows the clock.
      let expiry = keyed.record.live.first { $0.version == version }?.expiry ?? .zero
      let clock = (expiry == .zero ? version.time : min(version.time, expiry)).milliseconds
      let partition = keyed.name.partition(of: partitions)
      leads[partition, default: []].append((version.time, clock - min(clock, trueMilliseconds)))
      var update = ObservedUpdate(version: version, record: keyed.record)
      if let at = early.firstIndex(where: { $0.key == keyed.name && $0.version == version }) {
        early.remove(at: at)
        update.isAcknowledged = true
      }
      known.append(update)
      updates[keyed.name] = known
    }
  }

  /// Records durable entries that a node applies to its state.
  mutating func applied(_ entries: [APEntry], _ partition: PartitionID, by node: Int) {
    for entry in entries {
      switch entry {
      case .clear: forget(partition, of: node)
      case .update(let keyed, _, _):
        merged(keyed, by: node)
        let version = keyed.record.assignedVersion
        if let at = updates[keyed.name]?.firstIndex(where: { $0.version == version }) {
          updates[keyed.name]?[at].holders.insert(node)
          updates[keyed.name]?[at].departed.remove(node)
        }
      case .merge(let records, _): for keyed in records { merged(keyed, by: node) }
      default: continue
      }
    }
  }

  /// Discards the state tracked for a replica that was removed or cleared for a new copy.
  private mutating func forget(_ partition: PartitionID, of node: Int) {
    statuses[node][Int(partition.rawValue)] = nil
    latest[node] = latest[node].filter { key, _ in
      key.partition(of: partitions) != partition
    }
  }

  /// Discards the state tracked for a node whose disk is replaced.
  mutating func forget(_ node: Int, isLost: Bool) {
    for name in names {
      let stable = highestStable(of: name.partition(of: partitions))
      for (at, update) in (updates[name] ?? []).enumerated()
      where update.holders.contains(node) && !update.departed.contains(node) {
        updates[name]?[at].departed.insert(node)
        if isLost, update.version.time > stable {
          updates[name]?[at].hasLostHolder = true
        }
      }
    }
    for at in 0..<partitions { forget(PartitionID(UInt16(at)), of: node) }
  }

  mutating func loseBeforeDelivery(_ write: HeldWrite) {
    let name = write.record.name
    guard let at = updates[name]?.firstIndex(where: { $0.version == write.version }) else { return }
    updates[name]?[at].isLostBeforeDelivery = true
  }

  func hasLostCopy(of version: Version?, _ name: KeyName) -> Bool {
    let update: ObservedUpdate? = updates[name]?.first { $0.version == version }
    return update?.hasLostHolder == true || update?.isLostBeforeDelivery == true
  }

  func highestStable(of partition: PartitionID) -> HybridTime {
    statuses.compactMap { $0[Int(partition.rawValue)]?.stable }.max() ?? .zero
  }

  private mutating func merged(_ keyed: KeyedRecord, by node: Int) {
    latest[node][keyed.name] = max(latest[node][keyed.name] ?? .zero, keyed.record.latest)
  }

  /// Checks the status that a replica reports. Returns true if the replica's stable time advanced,
  /// in which case the caller must pass the replica's records to `compare`.
  mutating func reported(_ status: APStatus, by node: Int, _ name: String) -> Bool {
    let at = Int(status.partition.rawValue)
    let before = statuses[node][at] ?? APStatus(partition: status.partition)
    if status.stable < before.stable || status.fence < before.fence
      || status.ceiling < before.ceiling || status.latest < before.latest
    {
      let what =
        "a timestamp in the replica status of \(status.partition) on \(name) decreased: the status "
        + "was \(before) and is now \(status)"
      findings.append((.stableTime, what))
    }
    if status.stable > status.fence {
      let what =
        "the replica of \(status.partition) on \(name) still accepts writes older than its "
        + "reported convergence time: \(status)"
      findings.append((.stableTime, what))
    }
    if status.stable > highestStable(of: status.partition) {
      checkExchange(status.partition, through: status.stable, name)
    }
    statuses[node][at] = status
    purges[at] = purges[at].union(status.purge)
    return status.stable > before.stable
  }

  /// Checks that a partition's replicas agree up to `stable`, a new highest stable time. Unless a
  /// key was written after `stable`, its newest timestamp must be the same on all nodes. Runs with
  /// membership changes skip this check, because not every node has a replica.
  private mutating func checkExchange(
    _ partition: PartitionID, through stable: HybridTime, _ name: String
  ) {
    guard !changesMembers else { return }
    for key in names where key.partition(of: partitions) == partition {
      // A counter's latest timestamp can be the end of a folded run, which no write has.
      guard updates[key]?.first?.record.policy != .counter else { continue }
      let merged = latest.map { $0[key] ?? .zero }
      guard merged.allSatisfy({ $0 <= stable }), Set(merged).count > 1 else { continue }
      let what =
        "\(name) recorded that all replicas agree up to time \(stable), but they differ on key "
        + "\(key.key); the key's newest timestamps, by node, are \(merged)"
      findings.append((.stableTime, what))
    }
  }

  /// Returns the status of each of the node's replicas as of its last apply.
  func lastStatuses(of node: Int) -> [APStatus] { statuses[node].compactMap { $0 } }

  /// Checks that a replica that has just advanced its stable time to `stable` holds the same
  /// records as the first replica that reached this time.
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
      let theirs = first.records.first { $0.name == key }?.record.trimmed(
        through: stable, purge: purges[at])
      let mine = records.first { $0.name == key }?.record.trimmed(
        through: stable, purge: purges[at])
      // Skip keys written after `stable`: the newer write may have superseded older versions.
      guard !Self.isAbove(stable, theirs), !Self.isAbove(stable, mine) else { continue }
      let a = theirs?.live.map(\.version) ?? []
      let b = mine?.live.map(\.version) ?? []
      if a != b {
        let what =
          "replicas that must agree up to time \(stable) differ on key \(key.key): \(first.node) "
          + "has versions \(a), but \(name) has versions \(b)"
        findings.append((.stableTime, what))
      }
    }
  }

  private static func isAbove(_ stable: HybridTime, _ record: APRecord?) -> Bool {
    record.map { $0.latest > stable } ?? false
  }

  // MARK: Client responses

  /// The acknowledged writes to a key at the moment a request for it starts.
  struct Known {
    /// The highest version acknowledged at `quorum` or `all`.
    fileprivate var acknowledged = Version.zero
    fileprivate var siblings = SiblingChecks.Known()
  }

  func known(of key: KeyName) -> Known {
    Known(acknowledged: highest[key] ?? .zero, siblings: siblings.known(of: key))
  }

  /// Checks an acknowledged write. `shown` lists the versions that its client had read. `known`
  /// holds the writes to the key that were acknowledged before this one started. It is `nil` if
  /// clients also access the key below level `quorum`.
  mutating func acknowledged(
    _ operation: PlannedOperation, _ receipt: APReceipt, shown: [Version], known: Known?,
    isPeriodic: Bool
  ) {
    let key = KeyName(operation.key)
    let version = receipt.version
    let at = updates[key]?.firstIndex { $0.version == version }
    if let at {
      updates[key]?[at].isAcknowledged = true
      updates[key]?[at].shown = shown
      updates[key]?[at].isLevelOne = receipt.level != .quorum && receipt.level != .all
    } else {
      guard isPeriodic else {
        findings.append(
          (.acknowledgedWrite, "acknowledged write \(version) of \(key.key) is on no replica"))
        return
      }
      early.append((key, version))
    }
    // A write with a TTL may expire, so it is not required to be present later.
    var stays = operation.timeToLive == nil
    if case .delete = operation.kind { stays = false }
    siblings.acknowledged(key, stays ? version : nil, shown: shown)
    checkCopies(holders(of: version, key).count, key, receipt, isPeriodic: isPeriodic)
    guard let known else { return }
    highest[key] = max(highest[key] ?? .zero, version)
    if version <= known.acknowledged {
      let what =
        "a write to key \(key.key) got version \(version), although an earlier write had already "
        + "been acknowledged with the equal or higher version \(known.acknowledged)"
      findings.append((.realTime, what))
    }
  }

  /// Returns the nodes that have applied a write.
  func holders(of version: Version, _ key: KeyName) -> Set<Int> {
    updates[key]?.first { $0.version == version }?.holders ?? []
  }

  private mutating func checkCopies(
    _ holders: Int, _ key: KeyName, _ receipt: APReceipt, isPeriodic: Bool
  ) {
    let needed =
      switch receipt.level {
      case .all: replication
      case .quorum: replication / 2 + 1
      default: 1
      }
    // `HolderChecks` checks a held receipt. A delivery is synced even in a periodic keyspace.
    let isExempt = receipt.version.isOfHolder ? receipt.isHeld : isPeriodic
    guard !isExempt, holders < needed else { return }
    let what =
      "write \(receipt.version) of key \(key.key) was acknowledged at level '\(receipt.level)', "
      + "but only \(holders) replicas have it"
    findings.append((.acknowledgedWrite, what))
  }

  /// Checks a `quorum` read of a key that keeps siblings and is only written at `quorum` or `all`.
  mutating func checkRead(_ found: FoundValues, _ key: KeyName, known: Known) {
    for what in siblings.check(found.values.map(\.version), of: key, after: known.siblings) {
      findings.append((.acknowledgedWrite, "quorum read: \(what)"))
    }
  }

  // MARK: Final checks

  /// Describes each replica that has not converged. `holds` returns whether a node has a replica of
  /// a partition.
  func unconverged(nodes: [String], holds: (Int, PartitionID) -> Bool) -> [String] {
    var unsettled: [String] = []
    for partition in committed.indices {
      let all = statuses.indices.compactMap { node in
        holds(node, PartitionID(UInt16(partition)))
          ? statuses[node][partition].map { (nodes[node], $0) } : nil
      }
      for node in statuses.indices where !holds(node, PartitionID(UInt16(partition))) {
        guard let left = statuses[node][partition], !left.isBlank else { continue }
        unsettled.append("\(nodes[node]) still has state of a removed replica, with status \(left)")
      }
      let latest = max(latestApplied(partition), all.map(\.1.latest).max() ?? .zero)
      for (name, status) in all
      where status.stable < latest || !status.hints.isEmpty || all[0].1.stable != status.stable
        || status.tombstones > 0 || all[0].1.purge != status.purge
      {
        unsettled.append("the replica on \(name) has status \(status)")
      }
    }
    return unsettled
  }

  /// Returns the timestamp of the latest write that any replica of the partition has applied.
  private func latestApplied(_ partition: Int) -> HybridTime {
    names.filter { Int($0.partition(of: partitions).rawValue) == partition }
      .flatMap { updates[$0] ?? [] }.filter { !$0.holders.isEmpty }.map(\.version.time).max()
      ?? .zero
  }

  /// Checks the final records of a converged replica against all recorded writes.
  mutating func checkEnd(
    _ records: [KeyedRecord], holds: (KeyName) -> Bool, _ name: String
  ) {
    statesCompared += 1
    for (key, version) in early {
      findings.append(
        (.acknowledgedWrite, "acknowledged write \(version) of \(key.key) was never logged"))
    }
    early = []
    for key in names where holds(key) {
      let record = records.first { $0.name == key }?.record
      let live = record?.live.map(\.version) ?? []
      let purge = purges[Int(key.partition(of: partitions).rawValue)]
      if updates[key]?.first?.record.policy == .siblings {
        var known = siblings.known(of: key)
        for lost in updates[key] ?? [] where lost.mayBeLost {
          known.lose(lost.version, shown: lost.shown)
        }
        for what in siblings.check(live, of: key, after: known) {
          findings.append((.acknowledgedWrite, "\(name): \(what)"))
        }
      }
      for update in updates[key] ?? [] where update.isAcknowledged && !update.mayBeLost {
        guard update.record.policy == .lastWriteWins,
          !update.isAccountedFor(by: record, among: updates[key] ?? [], purge)
        else { continue }
        let what =
          "acknowledged write \(update.version) of key \(key.key) was lost: no later write "
          + "superseded it, and \(name) holds only versions \(live)"
        findings.append((.acknowledgedWrite, what))
      }
      guard record?.policy != .counter else { continue }
      for value in record?.live ?? []
      where !(updates[key] ?? []).contains(where: { $0.record.live == [value] }) {
        let what = "\(name) holds version \(value.version) of key \(key.key), which no client wrote"
        findings.append((.acknowledgedWrite, what))
      }
    }
  }
}

extension KeyName {
  /// Creates the name of a key in the clients' keyspace.
  init(_ key: String) { self.init(.default, Bytes(key)) }

  /// Only the rows of sets have a zero byte, and they belong to the partition of their set.
  func partition(of partitions: Int) -> PartitionID {
    Ring.partition(of: SetRow.parts(of: key)?.set ?? key, partitions: partitions)
  }
}
