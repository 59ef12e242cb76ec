import KVBase
import KVClientCore
import KVCommand
import KVState
import KVWire

/// Sends the entries of `kvctl backup restore --keyspace` for a pinned keyspace with made-up rows,
/// and repeats those that fail. A page arrives again after the seal, like a delayed one.
///
/// A reader scans one node's replica, and must find all rows or none. That node is cut off from
/// the partition's leader after the first page, so that its replica lags behind its map.
struct KeyspaceLoader {
  private static let pages = 3
  private static let reads = 30

  private let readNode: Int
  private let attempt: Epoch
  private let keyspace: KeyspaceDescriptor
  private let partition: PartitionID
  private var steps: [RestoreEntry.Step]
  private var call: CallID?
  private var blockedLeader: Int?
  private var readsLeft = Self.reads

  init(_ map: ClusterMap, readNode: Int, partition: PartitionID, _ world: World) {
    var keyspace = KeyspaceDescriptor(
      id: map.nextKeyspace, name: "restored-\(map.nextKeyspace.rawValue)", mode: .cp)
    keyspace.pinnedPartition = partition
    (self.readNode, self.keyspace, self.partition) = (readNode, keyspace, partition)
    attempt = map.epoch
    let offset = UInt64(world.options.profile.wallOffsetMilliseconds)
    let version = (SimulatedClock.wallStart + offset) * 1000 + world.time / 1000
    // The model of ordinary writes ignores keys with a slash.
    let rows: [RestoreEntry.Step] = (0...Self.pages).map {
      var page = BackupPage()
      page.append(.init(keyspace.id, Bytes("k/\($0)"), Record(version: LogIndex(1), value: "v")))
      return .rows(page.encoded)
    }
    steps = [.stage(keyspace), .open(keyspace.id)] + rows.dropLast()
    steps += [.seal(keyspace.id, version: version), rows[Self.pages], .publish(keyspace.id)]
  }

  var isDone: Bool { steps.isEmpty && readsLeft == 0 }

  /// `reader` must be pinned to the node that is read.
  mutating func advance(_ client: PolledClient, reader: PolledClient, _ world: World) {
    guard let step = steps.first else { return read(reader, world) }
    let entry = RestoreEntry(attempt, step)
    let group = entry.partitionStage == nil ? .meta : GroupID(partition: partition)
    guard let sent = call else {
      call = client.call(.restore(.entry(entry), group, nil), in: world)
      return
    }
    guard let outcome = client.takeOutcome(of: sent) else { return }
    call = nil
    guard case .applied(let result, _) = outcome else { return }
    steps.removeFirst()
    // The map had changed since the attempt was planned.
    if case .stage = step, result != .done { (steps, readsLeft) = ([], 0) }
    if case .publish = step { world.observer.counts.restores += 1 }
    guard steps.count == Self.pages + 1, let leader = world.leader(of: Int(group.rawValue))?.node,
      leader != readNode
    else { return }
    world.transports.network.block(from: leader, to: readNode)
    blockedLeader = leader
  }

  private mutating func read(_ client: PolledClient, _ world: World) {
    let outcome = call.flatMap(client.takeOutcome)
    guard readsLeft > 0, call == nil || outcome != nil else { return }
    if case .page(let page)? = outcome, ![0, Self.pages].contains(page.records.count) {
      world.violate(
        .readContent, "a scan found \(page.records.count) of \(Self.pages) restored rows")
    }
    readsLeft -= 1
    if readsLeft == Self.reads / 2, let leader = blockedLeader {
      world.transports.network.unblock(from: leader, to: readNode, time: world.time)
      world.drainNetwork()
    }
    guard readsLeft > 0 else { return }
    let scan = ScanCommand(
      keyspace: keyspace.id, from: Bytes(), to: nil, descending: false, keysOnly: true,
      limit: Limits.pageRecords)
    var options = CallOptions(timeout: .milliseconds(50))
    (options.keyspace, options.consistency) = (keyspace.name, .stale)
    call = client.call(.partitionPage(partition, scan), options, in: world)
  }
}
