internal import JepsenHistory
import KVBase
import KVClientCore
import KVCommand
import KVLeaderless
import KVWire

/// Checks the responses that clients receive.
///
/// Each response is checked immediately against the applied log and earlier acknowledgements. At
/// the end of the run, the recorded history is checked for linearizability.
struct ResponseChecker {
  private(set) var history: [HistoryOperation] = []
  /// Number of cp responses by how they were served (for example, under a lease), indexed by the
  /// raw value of `Receipt.Served`.
  private var servedCounts = [UInt64](repeating: 0, count: 8)

  func count(of served: Receipt.Served) -> UInt64 { servedCounts[Int(served.rawValue)] }

  mutating func check(
    _ outcome: Outcome, _ pending: SimulatedClient.Pending, _ client: SimulatedClient, lane: Int,
    _ world: World
  ) {
    var operation = Self.historyOperation(pending, process: client.process(lane: lane))
    operation.endNanoseconds = world.time
    switch outcome {
    case .applied(let result, let receipt):
      add(receipt, pending, client)
      world.observer.effects.checkRealTime(
        receipt.index, group: receipt.group, minimumIndexes: pending.minimumIndexes,
        what: "c\(client.index + 1)'s \(operation.kind.rawValue) of \(operation.key)")
      world.observer.effects.acknowledge(receipt.index, group: receipt.group)
      world.observer.staleness.acknowledge(receipt.index, group: receipt.group, at: world.time)
      Self.record(result, in: &operation)
    case .record(let record, let receipt):
      add(receipt, pending, client)
      Self.check(record, receipt, pending, client, &world.observer.effects)
      Self.checkAge(receipt, pending, client, &world.observer.staleness)
      operation.value = Workload.historyValue(record?.value.text, of: operation.key)
      operation.outcome = .ok
      client.lanes[lane].lastSeen[operation.key] = .some(record?.value.text)
    case .rejected(let failure):
      operation.outcome = .refused(failure.message)
      world.observer.counts.refusals += 1
      if world.options.profile.isMergeable { world.observer.mergeable.rejected(pending.operation) }
    case .unknown:
      operation.outcome = .unknown
      operation.endNanoseconds = nil
    case .stored(let receipt):
      Self.checkWrite(receipt, pending, client, world)
      operation.outcome = .ok
    case .values(let found, let receipt):
      check(found, receipt, pending, client, world)
      Self.record(found, pending, in: &operation, world)
    case .valuesOfKeys(let found, _): Self.record(found.first, pending, in: &operation, world)
    case .keyPage(let page):
      let found = page.records.first { $0.key == Bytes(operation.key) }?.found
      Self.checkRepaired(found, pending, world)
      Self.record(found, pending, in: &operation, world)
    case .page(let page):
      let record = page.records.first { $0.key == Bytes(operation.key) }?.record
      operation.value = Workload.historyValue(record?.value.text, of: operation.key)
      operation.outcome = .ok
    default:
      return world.violate(
        .readContent, "unexpected response to \(operation.kind.rawValue): \(outcome)")
    }
    let kind = pending.operation.counted.index
    world.observer.counts.kinds[kind].tried += 1
    if operation.outcome == .ok { world.observer.counts.kinds[kind].succeeded += 1 }
    switch operation.outcome {
    case .ok, .mismatch: world.observer.counts.definite += 1
    case .refused: break
    case .unknown: world.observer.counts.unknown += 1
    }
    if case .read(let level) = pending.operation.kind, level == .stale || level == .session {
      return
    }
    if pending.operation.isSaga { return }
    // In an ap keyspace, only `lastWriteWins` keys that are always accessed at `quorum` or `all`
    // are linearizable.
    if let quorum = world.options.profile.apSettings,
      quorum.conflict != .lastWriteWins || !pending.operation.isStrictQuorumKey
    {
      return
    }
    history.append(operation)
  }

  private static func checkWrite(
    _ receipt: APReceipt, _ pending: SimulatedClient.Pending, _ client: SimulatedClient,
    _ world: World
  ) {
    client.apSession.wrote(receipt, pending.operation.key)
    var receipt: APReceipt = receipt
    if world.options.profile.isMergeable {
      receipt.version = world.observer.mergeable.acknowledged(pending, receipt, now: world.time)
    }
    checkSupersedes(receipt, pending, world)
    world.observer.holders.acknowledged(receipt, at: pending.operation.level)
    world.observer.ap.acknowledged(
      pending.operation, receipt, shown: pending.shown, known: pending.known,
      isPeriodic: world.options.profile.apSettings?.isPeriodic ?? false)
    let holders = world.observer.ap.holders(of: receipt.version, KeyName(pending.operation.key))
    if let problem = world.observer.jointQuorums.problem(receipt, holders, since: pending.start) {
      world.violate(.acknowledgedWrite, "key \(pending.operation.key): \(problem)")
    }
  }

  private func check(
    _ found: FoundValues, _ receipt: APReceipt, _ pending: SimulatedClient.Pending,
    _ client: SimulatedClient, _ world: World
  ) {
    let key = pending.operation.key
    var seen: Version?
    if case .read(.session) = pending.operation.kind { seen = pending.seen }
    let problem = client.apSession.read(
      found, receipt, key, after: seen,
      world.options.profile.apSettings?.conflict ?? .lastWriteWins)
    if let problem, !world.observer.ap.hasLostCopy(of: seen, KeyName(key)) {
      world.violate(.sessionOrder, "c\(client.index + 1)'s read of \(key) returned \(problem)")
    }
  }

  /// Records the values that a get, a multi-get or a scan found for the operation's ap key.
  private static func record(
    _ found: FoundValues?, _ pending: SimulatedClient.Pending, in operation: inout HistoryOperation,
    _ world: World
  ) {
    let found = found ?? FoundValues(values: [], context: Bytes())
    if world.options.profile.apSettings?.conflict == .siblings, let known = pending.known {
      world.observer.ap.checkRead(found, KeyName(operation.key), known: known)
    }
    if world.options.profile.isMergeable { world.observer.mergeable.read(found.values, pending) }
    operation.value = found.values.last?.value?.text.map { .text($0) }
    operation.outcome = .ok
  }

  /// A scan at `quorum` or `all` may return a value only after a majority holds it or a later
  /// write. Profiles in which a replica may lose or delay durable writes are exempt.
  private static func checkRepaired(
    _ found: FoundValues?, _ pending: SimulatedClient.Pending, _ world: World
  ) {
    let profile = world.options.profile
    let key = pending.operation.key
    guard let settings = profile.apSettings, settings.conflict == .lastWriteWins,
      !settings.isPeriodic, !profile.changesMembers, pending.operation.isStrictQuorumKey,
      !profile.faults.contains(where: { $0.kind == .wipe || $0.kind == .restore }),
      let version = found?.values.last?.version
    else { return }
    let times = world.observer.ap.latest.compactMap { $0[KeyName(key)] }
    guard times.count(where: { $0 >= version.time }) * 2 <= world.observer.ap.replication else {
      return
    }
    world.violate(
      .readContent, "a scan returned version \(version) of key \(key) before a majority held it")
  }

  /// A write at `all` must be later than every write that any replica held when it started.
  private static func checkSupersedes(
    _ receipt: APReceipt, _ pending: SimulatedClient.Pending, _ world: World
  ) {
    guard let latest = pending.latestApplied?[Int(receipt.partition.rawValue)],
      receipt.version.time <= latest
    else { return }
    world.violate(
      .versions,
      "a write to key \(pending.operation.key) at level all got version \(receipt.version), "
        + "although a replica already held a write with timestamp \(latest)")
  }

  private mutating func add(
    _ receipt: Receipt, _ pending: SimulatedClient.Pending, _ client: SimulatedClient
  ) {
    client.seen.add(receipt, of: pending.operation.key)
    servedCounts[Int(receipt.served.rawValue)] += 1
  }

  private static func check(
    _ record: Record?, _ receipt: Receipt, _ pending: SimulatedClient.Pending,
    _ client: SimulatedClient, _ effects: inout EffectChecks
  ) {
    let key = pending.operation.key
    let what = "c\(client.index + 1)'s read of \(key) on \(receipt.node) (\(receipt.served))"
    effects.checkContent(
      record, key: Bytes(key), keyspace: .default, group: receipt.group, at: receipt.index,
      what: what)
    guard case .read(let level) = pending.operation.kind else { return }
    switch level {
    case .linearizable, .quorum:
      effects.checkRealTime(
        receipt.index, group: receipt.group, minimumIndexes: pending.minimumIndexes, what: what)
      // Once a read has returned, every later linearizable operation must see at least this index.
      effects.acknowledge(receipt.index, group: receipt.group)
    case .session:
      effects.checkSession(
        receipt.index, group: receipt.group, after: pending.after, what: what)
    case .stale, .one, .all: break
    }
  }

  private static func checkAge(
    _ receipt: Receipt, _ pending: SimulatedClient.Pending, _ client: SimulatedClient,
    _ staleness: inout StalenessChecks
  ) {
    guard let limit = pending.maximumAge else { return }
    staleness.check(
      receipt.index, group: receipt.group, maximumAge: limit, start: pending.start,
      what: "c\(client.index + 1)'s read of \(pending.operation.key) on \(receipt.node)")
  }

  private static func record(_ result: CommandResult, in operation: inout HistoryOperation) {
    switch result.conclusion {
    case .effective:
      operation.outcome = .ok
      if case .added(let sum, _) = result { operation.result = .integer(sum) }
    case .conditionFailed: operation.outcome = .mismatch
    case .sessionRefused:
      operation.outcome = .unknown
      operation.endNanoseconds = nil
    case .outOfRange, .keyspaceDropped, .refused, .misuse, .other:
      operation.outcome = .refused("\(result)")
    }
  }

  private static func historyOperation(
    _ pending: SimulatedClient.Pending, process: Int
  ) -> HistoryOperation {
    var operation = HistoryOperation(
      process: process, kind: .read, key: pending.operation.key, startNanoseconds: pending.start,
      endNanoseconds: nil, outcome: .unknown)
    switch pending.operation.kind {
    case .read: break
    case .write(let value):
      operation.kind = .write
      operation.value = .text(value)
    case .cas(let expected, let new):
      operation.kind = .cas
      operation.expected = expected.map { .text($0) }
      operation.value = .text(new)
    case .delete: operation.kind = .delete
    case .add(let delta):
      operation.kind = .add
      operation.value = .integer(delta)
    case .append(let element):
      operation.kind = .append
      operation.value = .text(element)
    case .saga, .abort, .retry, .createKeyspace: operation.kind = .write
    }
    return operation
  }

  /// Checks that the history of each key is linearizable.
  func checkHistory() -> [LinearizabilityFinding] {
    let checker = LinearizabilityChecker()
    var findings: [LinearizabilityFinding] = []
    var hasWitness = false
    for (key, verdict) in checker.check(history, model: Workload.model(of:)) {
      switch verdict {
      case .linearizable: break
      case .violated(let what):
        // Finding a witness (a small set of operations that proves the violation) is slow, so only
        // the first violated key gets one.
        var witness: Witness?
        if !hasWitness {
          let operations = history.filter { $0.key == key }
          witness = checker.check(operations, model: Workload.model(of: key)).witness
        }
        hasWitness = true
        findings.append(.violated("\(key): \(what)", witness))
      case .unknown: findings.append(.undecided(key: key))
      }
    }
    return findings
  }
}

enum LinearizabilityFinding {
  case violated(String, Witness?)
  /// The checker reached its search limit for this key without a verdict.
  case undecided(key: String)
}
