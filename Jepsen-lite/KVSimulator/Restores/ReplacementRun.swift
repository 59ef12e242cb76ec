import KVBackup
import KVBackupClient
import KVBase
import KVClientCore
import KVCommand
import KVPlacement
import KVWire

/// A user who restores a keyspace over an existing one. If the command crashes or fails, the user
/// runs it again, and sometimes first waits until the keyspace serves by itself.
///
/// Counters that are set after the backup mark the old contents in every partition. A scan must
/// find all of them or none. Once any node's map shows the swap, no new request may find one, even
/// on a node that is cut off from the meta group's leader.
///
/// A takeover of a pinned keyspace must keep an acknowledged write.
final class ReplacementRun {
  private enum Kind {
    case sharded
    /// `RestoredRevisions` checks this keyspace, so it gets no counters.
    case history
    /// The keyspace is new and pinned, and the command lacks `--replace`.
    case takeover
  }

  private static let timeout = TimeAmount.milliseconds(300)
  private static let markers = (0..<12).map { Bytes("m/\($0)") }

  private let world: World
  private let nodes: [SimulatedNode]
  private let source: BackupSource
  private let readNode: Int
  private let kind: Kind
  private let options: CallOptions
  /// The counters start at this value, which those of an earlier run have not reached.
  private let stamp: Int64
  /// The keyspace that has the counters, once all are set.
  private var marked: KeyspaceID?
  private var probes: [(call: CallID, followsSwap: Bool)] = []
  private var awaitsService = false
  private var isWritten = false
  private var isRestored = false
  private var isComplete = false
  private var cut: CutLink

  init(
    _ backup: SimulatedBackup, nodes: [SimulatedNode], readNode: Int, _ random: inout SeededRandom,
    _ world: World
  ) {
    self.world = world
    self.nodes = nodes
    self.readNode = readNode
    source = backup.source
    stamp = Int64(world.time)
    cut = CutLink(to: readNode)
    let history = HistoryWorkload.options.keyspace
    let drawn = [Kind.sharded, .sharded, .history, .takeover][Int(random.below(4))]
    kind =
      drawn == .history && source.manifest.map.keyspace(named: history) == nil ? .sharded : drawn
    let name = kind == .sharded ? "default" : kind == .history ? history : "port-\(stamp)"
    options = CallOptions(keyspace: name, timeout: Self.timeout)
  }

  var isDone: Bool { isComplete && !cut.isBlocked && probes.isEmpty }

  /// `reader` must be pinned to `readNode`.
  func advance(_ client: PolledClient, reader: PolledClient, plant: FaultPlanting.Plant?) {
    cut.healIfDue(world)
    probe(reader)
    guard client.isIdle, !isComplete else { return }
    if client.process?.wasKilled == true, client.client.random.chance(1, in: 4) {
      awaitsService = marked != nil
    }
    OperatorProcess(client, plant: plant, world, intercept: willSend, command: run).advance()
  }

  // MARK: Commands

  private func run(_ process: OperatorProcess) async throws {
    if kind == .sharded, marked == nil { try await setMarkers(process) }
    if kind == .takeover {
      let outcome = await process.perform(.createPinnedKeyspace(name: options.keyspace), options)
      guard case .applied = outcome else { throw OperatorError.call(outcome) }
    }
    if awaitsService { try await checkMarkers(process, mayBeOld: true) }
    awaitsService = false
    if !isRestored { try await restore(process) }
    isRestored = true
    if kind == .sharded { try await checkMarkers(process, mayBeOld: false) }
    if isWritten, try await scanMarkers(process) == 0 {
      world.violate(.readContent, "a takeover has discarded an acknowledged write")
    }
    isComplete = true
  }

  private func restore(_ process: OperatorProcess) async throws {
    var restorer = KeyspaceRestorer(host: process, source: source, timeout: Self.timeout)
    restorer.discardsUnfinished = true
    restorer.replaces = kind != .takeover
    do {
      try await restorer.run(kind == .history ? options.keyspace : "default", as: options.keyspace)
    } catch OperatorError.failed(.alreadyExists, _) where kind == .takeover {
      // The keyspace has been written, or an earlier command has completed the restore.
    }
  }

  private func willSend(_ operation: ClientOperation, _ process: OperatorProcess) async throws
    -> String?
  {
    guard case .admin(.restore(.entry(let entry)), _, _, _) = operation else { return nil }
    if case .publish = entry.step { cut.block(leaderOf: .meta, for: .milliseconds(400), world) }
    if case .beginSwap = entry.step, kind == .takeover, process.randomNumber() % 2 == 0 {
      try await set(Self.markers[0], process)
      isWritten = true
    }
    return "replace \(entry.step.label)"
  }

  private func set(_ marker: Bytes, _ process: OperatorProcess) async throws {
    let put = ClientOperation.mutate(key: marker, .put(value: Bytes(String(stamp))))
    let outcome = await process.perform(put, options)
    guard case .applied(.written, _) = outcome else { throw OperatorError.call(outcome) }
  }

  private func setMarkers(_ process: OperatorProcess) async throws {
    for marker in Self.markers { try await set(marker, process) }
    marked = nodes.newestMap?.keyspace(named: options.keyspace)?.id
  }

  // MARK: Checks

  private func isOld(_ value: Bytes) -> Bool { (Int64(value.text ?? "") ?? 0) >= stamp }

  /// Returns the number of counters that belong to the old contents.
  private func scanMarkers(_ process: OperatorProcess) async throws -> Int {
    let outcome = await process.perform(.scan(ScanQuery(prefix: "m/")), options)
    guard case .page(let page) = outcome else { throw OperatorError.call(outcome) }
    return page.records.count { isOld($0.record.value) }
  }

  private func checkMarkers(_ process: OperatorProcess, mayBeOld: Bool) async throws {
    let old = try await scanMarkers(process)
    guard old != 0, old != Self.markers.count || !mayBeOld else { return }
    world.violate(.readContent, "a keyspace has \(old) of its old records after a restore")
  }

  /// Reads or increments each counter, natively or with a Redis command.
  private func probe(_ client: PolledClient) {
    probes.removeAll { call, followsSwap in
      guard let outcome = client.takeOutcome(of: call) else { return false }
      let findsOld =
        switch outcome {
        case .record(let record?, _): isOld(record.value)
        case .applied(.added(let value, _), _): value >= stamp
        case .applied(.redis(let result), _) where result.replies.count > 7:
          // The reply has a length, a colon, the digits and a line end.
          isOld(result.replies[5..<result.replies.count - 2])
        default: false
        }
      if findsOld, followsSwap {
        world.violate(.readContent, "a request after a swap has found the old contents: \(outcome)")
      }
      return true
    }
    guard let marked, probes.isEmpty, !isComplete || cut.isBlocked else { return }
    let followsSwap = nodes.newestMap?.dropped.contains(marked) == true
    for marker in Self.markers {
      let partition = Ring.partition(of: marker, partitions: source.manifest.map.partitions)
      let operation: ClientOperation =
        switch client.client.random.below(3) {
        case 0: .get(key: marker)
        case 1: .mutate(key: marker, .add(delta: 1, minimum: .min, maximum: .max))
        default: .redis(RedisCall(.pipeline, [["INCR", marker]]), partition)
        }
      let call = client.call(operation, CallOptions(timeout: .milliseconds(50)), in: world)
      probes.append((call, followsSwap))
    }
  }
}
