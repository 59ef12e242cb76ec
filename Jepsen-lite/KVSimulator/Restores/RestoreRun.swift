import KVBackup
import KVBackupClient
import KVBase
import KVClientCore
import KVCommand
import KVState
import KVWire

/// A user who restores a backup, or its default keyspace under a new name, with the commands of
/// `kvctl`. If a command crashes or fails, the user runs it again, and sometimes aborts it first.
///
/// Meanwhile, a reader scans one node's replicas, and must find all restored rows or none. That
/// node is briefly cut off from a leader, so that its map and its replicas differ in age.
///
/// Afterwards, the keyspace must have exactly those keys of the workload that the backup has.
final class RestoreRun {
  private static let timeout = TimeAmount.milliseconds(300)
  /// The time between two pages, in which the reader can see a part of the rows.
  private static let pageInterval: UInt64 = 20_000_000
  private static let prefix = Bytes(RestoreWatcher.prefix)

  private let world: World
  private let source: BackupSource
  /// `nil` in a full restore.
  private let newName: String?
  /// The keys with `prefix` that each partition must get.
  private var keys: [[Bytes]] = []
  /// The ID of the keyspace that gets the rows, as the latest attempt has chosen it.
  private var target: KeyspaceID?
  private var reads: [CallID?]
  private var isComplete = false
  private var isAborting = false
  private var lastPage: (group: GroupID, time: UInt64)?
  private var cut: CutLink

  init(_ backup: SimulatedBackup, as newName: String?, readNode: Int, _ world: World) throws {
    self.world = world
    self.newName = newName
    cut = CutLink(to: readNode)
    source = backup.source
    let keyspace = backup.manifest.map.keyspace(named: "default")?.id
    for partition in backup.manifest.map.partitionIDs {
      let rows = try backup.rows(of: partition, .cp).filter { $0.keyspace == keyspace }
      keys.append(rows.map(\.key).filter { $0.hasPrefix(Self.prefix) })
    }
    reads = keys.map { _ in nil }
  }

  var isFull: Bool { newName == nil }
  var isDone: Bool { isComplete && !cut.isBlocked }

  /// `reader` must be pinned to the node that is read.
  func advance(_ client: PolledClient, reader: PolledClient, plant: FaultPlanting.Plant?) {
    cut.healIfDue(world)
    read(reader)
    guard client.isIdle, !isComplete else { return }
    // A user whose abort was interrupted may repeat it, or leave its completion to the restore.
    isAborting = client.process?.wasKilled == true && client.client.random.chance(1, in: 4)
    OperatorProcess(client, plant: plant, world, intercept: willSend, command: run).advance()
  }

  // MARK: Commands

  private func run(_ process: OperatorProcess) async throws {
    do {
      if isAborting {
        _ = try await RestoreAborter(host: process, timeout: Self.timeout).run()
        return
      } else if let newName {
        var restorer = KeyspaceRestorer(host: process, source: source, timeout: Self.timeout)
        restorer.discardsUnfinished = true
        try await restorer.run("default", as: newName)
      } else {
        var restorer = Restorer(
          host: process, source: source, timeout: Self.timeout, keepsTokens: false)
        restorer.discardsUnfinished = true
        _ = try await restorer.run()
      }
    } catch OperatorError.restoreRefused(.notEmpty), OperatorError.failed(.alreadyExists, _) {
      // An earlier command must have completed the restore, because nothing else writes there.
    }
    try await checkKeys(process)
    isComplete = true
  }

  private func willSend(_ operation: ClientOperation, _ process: OperatorProcess) async throws
    -> String?
  {
    guard case .admin(.restore(.entry(let entry)), _, let group?, _) = operation else { return nil }
    switch entry.step {
    case .install(let keyspaces, _, _, _):
      target = keyspaces.first { $0.name == "default" }?.id
      cut.block(leaderOf: .meta, for: .milliseconds(300), world)
    case .stage(let keyspace): target = keyspace.id
    case .rows:
      let isFurtherPage = lastPage?.group == group
      let time = max(world.time, lastPage?.time ?? 0) + Self.pageInterval
      lastPage = (group, time)
      try await process.sleep(for: TimeAmount(nanoseconds: time - world.time))
      if isFurtherPage, !isFull { cut.block(leaderOf: group, for: .milliseconds(800), world) }
    case .publish(let keyspace): try await sendLatePage(entry.attempt, keyspace, process)
    default: break
    }
    let command = isAborting ? "abort" : isFull ? "restore" : "keyspace"
    return "\(command) \(entry.step.label)"
  }

  /// Sends a page after the seal, like a delayed one. It has an extra key, so that it would show.
  private func sendLatePage(_ attempt: Epoch, _ keyspace: KeyspaceID, _ process: OperatorProcess)
    async throws
  {
    var page = BackupPage()
    page.append(.init(keyspace, RestoreWatcher.key(0), Record(version: LogIndex(1), value: "v")))
    let entry = RestoreEntry(attempt, .rows(page.encoded))
    _ = await process.perform(.restore(.entry(entry), GroupID(1), nil), PolledClient.options)
    try Task.checkCancellation()
  }

  // MARK: Checks

  private func checkKeys(_ process: OperatorProcess) async throws {
    let options = CallOptions(keyspace: newName ?? "default", timeout: Self.timeout)
    var query = ScanQuery(prefix: Self.prefix, keysOnly: true)
    var found: [Bytes] = []
    repeat {
      let outcome = await process.perform(.scan(query), options)
      guard case .page(let page) = outcome else { throw OperatorError.call(outcome) }
      found += page.records.map(\.key)
      query.advance(past: outcome)
    } while query.token != nil
    let all = keys.joined().sorted()
    guard found != all else { return }
    world.violate(
      .readContent, "a complete restore has \(found.count) keys, and its backup has \(all.count)")
  }

  private func read(_ client: PolledClient) {
    guard let target else { return }
    let scan = ScanCommand(
      keyspace: target, from: Self.prefix, to: KeyRange(prefix: Self.prefix).to,
      descending: false, keysOnly: true, limit: Limits.pageRecords)
    let options = CallOptions(
      keyspace: newName ?? "default", timeout: .milliseconds(50), consistency: .stale)
    for at in keys.indices {
      let outcome = reads[at].flatMap(client.takeOutcome)
      guard reads[at] == nil || outcome != nil else { continue }
      reads[at] = client.call(.partitionPage(PartitionID(UInt16(at)), scan), options, in: world)
      guard case .page(let page)? = outcome, page.next == nil else { continue }
      let found = page.records.count
      guard found != 0, found != keys[at].count else { continue }
      world.violate(
        .readContent, "a scan found \(found) of the \(keys[at].count) restored rows of p\(at)")
    }
  }
}

extension RestoreEntry.Step {
  /// The name of the case.
  var label: String { Mirror(reflecting: self).children.first?.label ?? "\(self)" }
}
