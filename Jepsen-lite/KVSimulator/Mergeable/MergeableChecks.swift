import KVBase
import KVLeaderless
import KVState
import KVWire

/// Checks counters and sets against a `MergeableLedger` for each key.
///
/// A read at `quorum` must reflect the writes that were acknowledged at `quorum` before it. A
/// replica must reflect all acknowledged writes up to its stable time, unless their disks are lost.
/// It must have folded and purged everything up to that time, with the same result as the others.
/// Unless replicas move, an increment's result must reflect its coordinator's earlier writes.
struct MergeableChecks {
  private let changesMembers: Bool
  /// The dictionaries are used only for lookups, so their order cannot affect a run.
  private var ledgers: [KeyName: MergeableLedger] = [:]
  /// For each key and node, the versions of a set's member that the node has logged.
  private var logged: [KeyName: [Int: SeenVersions]] = [:]
  /// For each key and stable time, the record of the first replica that reached this time.
  private var committed: [KeyName: [HybridTime: APRecord]] = [:]
  private var findings: [String] = []
  private(set) var counts: [MergeableFeature: Int] = [:]

  init(changesMembers: Bool) { self.changesMembers = changesMembers }

  mutating func removeFindings() -> [String] {
    defer { findings = [] }
    return findings
  }

  private mutating func report(_ problem: String?, of name: KeyName) {
    guard let problem else { return }
    findings.append("key \(name.key.string.replacing("\0", with: "/")): \(problem)")
  }

  // MARK: Clients

  mutating func started(_ operation: PlannedOperation) {
    if case .read = operation.kind { return }
    ledgers[KeyName(operation.key), default: MergeableLedger()].started(operation.kind)
  }

  mutating func rejected(_ operation: PlannedOperation) {
    if case .read = operation.kind { return }
    let name = KeyName(operation.key)
    report(ledgers[name]?.rejected(operation.kind), of: name)
  }

  /// Checks an acknowledged write, and returns its `APRecord.assignedVersion`.
  mutating func acknowledged(_ pending: SimulatedClient.Pending, _ receipt: APReceipt, now: UInt64)
    -> Version
  {
    let name = KeyName(pending.operation.key)
    let kind: PlannedOperation.Kind = pending.operation.kind
    let deletes: [MergeableLedger.Write] =
      ledgers[name]?.writes.filter { $0.counter.deletedAt == receipt.version.time } ?? []
    var version: Version = receipt.version
    if case .delete = kind {
      let own: MergeableLedger.Write? = deletes.first {
        $0.coordinator + 1 == Int(receipt.node.rawValue)
      }
      version = (own ?? deletes.first)?.version ?? version
    }
    let problem: String? = ledgers[name]?.acknowledged(
      version, of: kind, isAtOne: receipt.level == .one, start: pending.start, now: now)
    report(problem, of: name)
    let node = Int(receipt.node.rawValue) - 1
    if !changesMembers, receipt.responders.contains(receipt.node) {
      ledgers[name]?.noteApplied(version, by: node, now: now)
    }
    if case .add = kind {
      let value = VersionedValue(version, receipt.result.map { Bytes(String($0)) })
      let problem: String? = ledgers[name]?.problem(with: [value]) {
        $0.version == version || $0.coordinator == node && $0.localAt < pending.start
      }
      report(problem.map { "in the result of an increment, \($0)" }, of: name)
    }
    return version
  }

  mutating func read(_ values: [VersionedValue], _ pending: SimulatedClient.Pending) {
    guard case .read(let level) = pending.operation.kind else { return }
    let name = KeyName(pending.operation.key)
    let problem: String? = ledgers[name, default: MergeableLedger()].problem(with: values) {
      level != .one && $0.quorumAt < pending.start
    }
    report(problem.map { "in a read at level '\(level)', \($0)" }, of: name)
  }

  // MARK: Replicas

  /// Records the entries that a node submits to its log. A write's coordinator logs it first.
  mutating func written(_ entries: [APEntry], by node: Int, highestStable: HybridTime, now: UInt64)
  {
    for entry in entries {
      if case .update(let keyed, let seenThrough, _) = entry,
        let version: Version = keyed.record.assignedVersion,
        ledgers[keyed.name]?.writes.contains(where: { $0.version == version }) != true
      {
        var write = MergeableLedger.Write(keyed.record, as: version, by: node, at: now)
        write.seenThrough = seenThrough
        write.highestStable = highestStable
        write.local = logged[keyed.name]?[node] ?? SeenVersions()
        report(ledgers[keyed.name, default: MergeableLedger()].logged(write), of: keyed.name)
      }
      for keyed in entry.records where keyed.record.policy == .set {
        let versions: SeenVersions = VersionContext(keyed.record, stableTime: .zero).claims
        logged[keyed.name, default: [:]][node, default: SeenVersions()].formUnion(versions)
      }
    }
  }

  /// Checks the record of a replica with the stable time `stable`. `updates` are the key's writes.
  mutating func check(
    _ record: APRecord, of name: KeyName, on node: NodeID, stable: HybridTime,
    updates: [ObservedUpdate]
  ) {
    let isCounter: Bool = record.policy == .counter
    let due = Set(
      updates.filter { $0.isAcknowledged && !$0.mayBeLost && $0.version.time <= stable }
        .map(\.version))
    let values: [VersionedValue] = isCounter ? record.visibleValues(at: .zero) : record.live
    var problem: String? = ledgers[name]?.problem(with: values) { due.contains($0.version) }
    let first: APRecord = committed[name]?[stable] ?? record
    committed[name, default: [:]][stable] = first
    if !Self.agree(first, record, through: stable) {
      problem = problem ?? "\(Self.text(record)) differs from \(Self.text(first))"
    }
    if isCounter, record.counter.runs.contains(where: { $0.end <= stable }) {
      problem = problem ?? "\(Self.text(record)) has a run that should have been folded"
    }
    report(problem.map { "on \(node) at the stable time \(stable), \($0)" }, of: name)
    if isCounter, record.counter.base.through > .zero { counts[.bases, default: 0] += 1 }
  }

  /// Checks that nothing is left of a deleted key after the replicas have converged.
  mutating func checkPurged(_ record: APRecord, of name: KeyName, on node: NodeID) {
    if record.isEmpty { counts[.purges, default: 0] += 1 }
    guard !record.isEmpty, !record.hasValue else { return }
    report("\(node) has not purged \(Self.text(record))", of: name)
  }

  /// Without later writes, the records must be equal. Later increments cannot change a base.
  private static func agree(_ a: APRecord, _ b: APRecord, through stable: HybridTime) -> Bool {
    guard max(a.latest, b.latest) > stable else { return a == b }
    guard a.policy == .counter, max(a.counter.deletedAt, b.counter.deletedAt) <= stable else {
      return true
    }
    return a.counter.base == b.counter.base
  }

  private static func text(_ record: APRecord) -> String {
    guard record.policy == .counter else { return "the record with \(record.live.map(\.version))" }
    let counter: MergeableCounter = record.counter
    return "the record with the value \(counter.value), a base of \(counter.base.sum) through "
      + "\(counter.base.through), and runs that end at \(counter.runs.map(\.end))"
  }
}
