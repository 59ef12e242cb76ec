import KVBase
import KVCPEngine
import KVCommand
import KVHost
import KVLeaderless
import KVLog
import KVNodeContract
import KVRaft
import KVState

/// A documented bound on the memory of a node's core.
package enum MemoryBound: CaseIterable, Sendable {
  case groupProposals, nodeProposals, undurableLog, entryCache
  case connectionReads, nodeReads, waitingWrites
}

/// Checks that one worker stays within its share of the memory bounds. It relies on none of the
/// core's counters.
struct MemoryChecks {
  private let index: Int
  private let worker: WorkerLayout
  private let limits: MemoryLimits
  private let raft: RaftSettings
  private let world: World
  /// The log writes that the core has submitted and does not know to be durable.
  private var undurable: [(number: UInt64, bytes: Int)] = []
  /// Whether `undurable` has been at its limit since the previous event loop iteration ended.
  private var isLogFull = false

  init(_ node: SimulatedNode, _ memory: MemoryLimits, _ worker: WorkerLayout) {
    index = node.index
    self.worker = worker
    limits = memory.share(for: worker)
    raft = node.configuration.raft
    world = node.world
  }

  // MARK: Apply batches

  /// Checks the clients' records in the batch that the node has just written. An entry writes one
  /// such record at a time, so a batch may exceed its bound only by the record that reaches it.
  func applied(_ plane: Plane, _ machines: StateMachines<MemoryState>) {
    let sizes = machines.store.lastBatchRows.filter { Self.isRecord($0.key, of: plane) }
      .filter { !world.options.profile.usesTransactions || !Self.isOfTransaction($0.key) }
      .map(\.bytes)
    let total = sizes.reduce(0, +)
    let limit = machines.limits.batchBytes
    guard total - (sizes.max() ?? 0) >= limit else { return }
    violate("writes \(sizes.count) records (\(total) bytes) in one batch; the limit is \(limit)")
  }

  /// One transaction or expiry writes many records, which a batch cannot split.
  private static func isOfTransaction(_ key: Bytes) -> Bool {
    var suffix = ByteReader(key[StateKey.prefixSize + 1..<key.count])
    guard let keyspace = try? KeyspaceID(suffix.read(UInt32.self)) else { return false }
    return keyspace.isInternal || TransactionKeys.covers(keyspace, suffix.readRest())
  }

  private static func isRecord(_ key: Bytes, of plane: Plane) -> Bool {
    var suffix = ByteReader(key[StateKey.prefixSize..<key.count])
    guard key[0] == plane.rawValue,
      (try? suffix.read(UInt8.self)) == StateKey.Kind.record.rawValue,
      let keyspace = try? KeyspaceID(suffix.read(UInt32.self))
    else { return false }
    // An entry that purges several sagas writes a receipt and a deadline for each.
    return ![.sagas, .sagaState, .sagaArchive, .parkedSagas, .sagaQueues, .deadlines]
      .contains(keyspace)
  }

  // MARK: The log

  private var isUndurableAtLimit: Bool {
    undurable.reduce(0) { $0 + $1.bytes } >= limits.undurableBytes
  }

  /// The log may exceed its bound by the entries that arrive in the event loop iteration that
  /// reaches it, and by the node's own records. It must then accept no entry of another leader.
  mutating func submitted(_ persist: NodeOutputs.Persist) {
    let records = worker.count == 1 ? persist.records : persist.records.filter(isOwn)
    undurable.append((persist.number, records.reduce(0) { $0 + LogRecordCodec.encodedSize($1) }))
    guard isLogFull else { return }
    for case .entries(let group, let entries) in records {
      let leaders = world.observer.raft.groups[Int(group.rawValue)].leaders
      if entries.contains(where: { leaders[$0.term.rawValue, default: index] != index }) {
        violate("accepts entries of \(group), although its undurable log is at the limit")
      }
    }
  }

  private func isOwn(_ record: LogRecord) -> Bool {
    switch record {
    case .hardState(let group, _), .entries(let group, _), .reset(let group, _, _, _, _),
      .generation(let group, _), .removed(let group):
      worker.owns(group)
    case .data(_, let partition, _): partition == .holder ? worker.isHost : worker.owns(partition)
    }
  }

  mutating func persisted(through number: UInt64) {
    undurable.removeAll { $0.number <= number }
    isLogFull = isLogFull && isUndurableAtLimit
  }

  mutating func turnEnded() {
    // With the maximum number of writes in flight, the core holds back records that it accepted
    // earlier. They cannot be distinguished from newly accepted ones.
    isLogFull = isUndurableAtLimit && undurable.count < HostLimits.persistsInFlight
    if isLogFull { world.observer.counts.boundsReached.insert(.undurableLog) }
  }

  // MARK: Requests and entries

  func check(_ held: HeldItems) {
    // Expiry, also that of receipts, and the renewal of leases may use a reserve beyond the limits
    // on proposals.
    let profile = world.options.profile
    let usesReserve = profile.usesTransactions || profile.workload.hasSagas
    func bound(_ limit: Int) -> Int {
      limit + (usesReserve ? CPLimits.reservedBytes(above: limit) : 0)
    }
    for (_, (proposed, cached)) in held.groups {
      check(.groupProposals, proposed.map(Self.entryBytes), bound(raft.uncommittedBytes), .onlyItem)
      if cached > raft.tailBytes {
        violate("caches \(cached) bytes of applied entries, but the limit is \(raft.tailBytes)")
      }
      // Eviction removes whole entries, so a full cache is slightly below its limit.
      if cached > raft.tailBytes * 9 / 10 {
        world.observer.counts.boundsReached.insert(.entryCache)
      }
    }
    // The node's limit delays neither the commands that maintain the cluster map, nor those that
    // a leader must propose before a client's write.
    let proposed = held.groups.filter { $0.group != .meta }.flatMap(\.entries.proposed)
    let limit = bound(limits.uncommittedBytes)
    // Decoding is slow, and cannot change the result below the limit.
    if proposed.reduce(0, { $0 + Self.entryBytes(of: $1) }) >= limit {
      let sizes = proposed.filter { !Self.bypassesNodeLimit($0) }.map(Self.entryBytes)
      check(.nodeProposals, sizes, limit, .lastItem)
    }
    check(.nodeReads, held.reads.map(\.bytes), limits.heldReadBytes, .onlyItem)
    for read in held.reads {
      let sizes = held.reads.filter { $0.connection == read.connection }.map(\.bytes)
      check(.connectionReads, sizes, limits.connectionReadBytes, .onlyItem)
    }
    check(.waitingWrites, held.waitingWrites, limits.waitingWriteBytes, .lastItem)
  }

  private static func entryBytes(of command: Bytes) -> Int { LogEntry.headerSize + command.count }

  private static func bypassesNodeLimit(_ command: Bytes) -> Bool {
    switch (try? Command(decoding: command))?.body {
    case .version?, .raiseVersions?, .raiseRevisions?, .openHistory?, .dropKeyspaceRecords?: true
    default: false
    }
  }

  /// The item that may take a total beyond its limit.
  private enum Overshoot { case onlyItem, lastItem }

  /// A bound counts as reached if the node would reject another item like the largest one.
  private func check(_ bound: MemoryBound, _ sizes: [Int], _ limit: Int, _ overshoot: Overshoot) {
    guard let largest = sizes.max() else { return }
    let total = sizes.reduce(0, +)
    let (isAllowed, isReached) =
      switch overshoot {
      case .onlyItem: (total <= limit || sizes.count == 1, total + largest > limit)
      case .lastItem: (total - largest < limit, total >= limit)
      }
    if isReached { world.observer.counts.boundsReached.insert(bound) }
    if !isAllowed { violate("holds \(bound) of \(sizes) bytes, but the limit is \(limit)") }
  }

  private func violate(_ what: String) { world.violate(.memory, "n\(index + 1) \(what)") }
}
