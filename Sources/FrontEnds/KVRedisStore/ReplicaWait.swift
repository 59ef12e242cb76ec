package import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVFrontEnd
internal import KVLoop
package import KVRESP
package import KVRedisCommands
internal import KVWire

/// A WAIT or a WAITAOF. The leader's copy of a write counts as Redis's primary, and the others as
/// its replicas. See Sources/FrontEnds/KVRedisCommands/README.md#wait.
package struct ReplicaWait: Sendable {
  private let isAOF: Bool
  private let wantedCopies: Int
  /// `nil` for no limit.
  private let timeout: Duration?

  /// `arguments` starts with the name, and has the command's arity.
  package init(_ arguments: [Bytes]) throws(CommandError) {
    isAOF = arguments.count == 4
    if isAOF, !(0...1).contains(try arguments[1].integer()) {
      throw CommandError("ERR value is out of range, value must between 0 and 1")
    }
    let replicas: Int64 = try arguments[arguments.count - 2].integer()
    guard replicas >= 0 || !isAOF else {
      throw CommandError("ERR value is out of range, must be positive")
    }
    guard let milliseconds: Int64 = try? arguments[arguments.count - 1].integer() else {
      throw CommandError("ERR timeout is not an integer or out of range")
    }
    guard milliseconds >= 0 else { throw CommandError("ERR timeout is negative") }
    wantedCopies = Int(Int32(clamping: replicas)) + 1
    timeout = milliseconds == 0 ? nil : .milliseconds(min(milliseconds, 1 << 40))
  }

  /// The reply without a wait.
  package func reply(for caller: Caller) -> RESPValue {
    reply(to: caller.order.writes.withLock { $0 })
  }

  private func reply(to writes: AcknowledgedWrites) -> RESPValue {
    let copies: Int = writes.copies(onDisk: isAOF)
    let replicas: RESPValue = .integer(Int64(max(0, copies - 1)))
    return isAOF ? .array([.integer(Int64(min(1, copies))), replicas]) : replicas
  }

  /// Returns once enough replicas have the writes, no further one can confirm them, the time is
  /// over, or the client has left. `keyspace` is the name of the selected database.
  func run(_ requests: Requests, keyspace: String) async -> RESPValue {
    let order: PipelineOrder = requests.caller.order
    var writes: AcknowledgedWrites = order.writes.withLock { $0 }
    let hasWrites: Bool = !writes.isEmpty
    let wanted: Int = min(wantedCopies, writes.attainableCopies(onDisk: isAOF))
    let end: ContinuousClock.Instant = .now + (timeout ?? .milliseconds(1 << 40))
    var pause: Duration = StoreLimits.replicaPolls.lowerBound
    while writes.copies(onDisk: isAOF) < wanted, .now < end, !Task.isCancelled, !order.hasClientLeft
    {
      var poll = ReplicaPoll(requests, writes, wanted: wanted, until: end)
      let canImprove: Bool = await poll.run(selected: keyspace)
      writes = poll.writes
      guard canImprove else { break }
      try? await Task.sleep(for: min(pause, end - .now))
      pause = min(pause * 2, StoreLimits.replicaPolls.upperBound)
    }
    if hasWrites { order.writes.withLock { [writes] in $0 = writes } }
    return reply(to: writes)
  }
}

/// Asks the replicas once whether they have applied a connection's writes. A node serves a watch
/// with marks only from a cursor that it has applied, and applies only entries that it has synced.
private struct ReplicaPoll {
  private struct Question: Hashable {
    let node: NodeID
    let keyspace: KeyspaceID
  }

  private let cluster: any ClusterAccess
  private let user: FrontEndUser
  private let wanted: Int
  private let end: ContinuousClock.Instant
  private(set) var writes: AcknowledgedWrites

  init(
    _ requests: Requests, _ writes: AcknowledgedWrites, wanted: Int,
    until end: ContinuousClock.Instant
  ) {
    cluster = requests.cluster
    user = requests.caller.user
    self.writes = writes
    self.wanted = wanted
    self.end = end
  }

  private func options(in keyspace: String) -> CallOptions {
    let time: Duration = min(max(end - .now, .milliseconds(1)), Caller.standardTimeLimit)
    return CallOptions(keyspace: keyspace, timeout: TimeAmount(time))
  }

  /// A database has no keyspace before its first use, so another one then stands for it.
  private func probedKeyspace(for selected: String, in map: ClusterMap) -> String? {
    guard map.keyspace(named: selected) == nil else { return selected }
    return map.keyspaces.first {
      $0.id != .system && $0.mode == .cp && !user.prefixes(.read, inKeyspaceNamed: $0.name).isEmpty
    }?.name
  }

  /// Returns whether another poll can raise the number of copies towards `wanted`.
  mutating func run(selected: String) async -> Bool {
    guard case .map(let view) = await cluster.perform(.map, options(in: selected), as: user) else {
      return true
    }
    let map: ClusterMap = view.map
    // Without a write, Redis counts its connected replicas.
    if writes.isEmpty, let name: String = probedKeyspace(for: selected, in: map),
      let layout = DatabaseLayout(name: name, in: map), layout.keyspace.mode == .cp
    {
      writes.partitions[layout.partitionIDs[0]] = AcknowledgedWrites.Latest(
        keyspace: layout.keyspace.id, index: .zero, copies: 1)
    }
    var attainable: Int = writes.isEmpty ? 0 : wanted
    var watches: [Question: WatchRequest] = [:]
    for (partition, latest) in writes.partitions.sorted(by: { $0.key < $1.key })
    where latest.copies < wanted {
      guard let keyspace = map.keyspaces.first(where: { $0.id == latest.keyspace }),
        let prefix: Bytes = user.prefixes(.read, inKeyspaceNamed: keyspace.name).first
      else {
        attainable = min(attainable, latest.copies)
        continue
      }
      let voters: [ReplicaID] = map.replicaSet(of: GroupID(partition: partition))?.voters ?? []
      attainable = min(attainable, voters.count)
      let range = KeyRange(key: prefix.isEmpty ? "*" : prefix)
      var empty = WatchRequest(
        keyspace: keyspace.id, range: range, cursors: [], waitMilliseconds: 0)
      empty.hasMarks = true
      for voter in voters {
        watches[Question(node: voter.node, keyspace: keyspace.id), default: empty].cursors.append(
          WatchRequest.Cursor(partition, after: latest.index))
      }
    }
    await ask(watches, map, until: attainable)
    return writes.copies(onDisk: false) < attainable
  }

  private mutating func ask(
    _ watches: [Question: WatchRequest], _ map: ClusterMap, until copies: Int
  )
    async
  {
    var counts: [PartitionID: Int] = [:]
    await withTaskGroup(of: Outcome.self) { group in
      for (question, watch) in watches {
        let name: String = map.keyspaces.first { $0.id == watch.keyspace }?.name ?? ""
        group.addTask { [cluster, user, options = options(in: name)] in
          await cluster.perform(.watch(question.node, watch), options, as: user)
        }
      }
      for await case .watch(let parts) in group {
        for part in parts where part.status != .unavailable {
          counts[part.partition, default: 0] += 1
          let known: Int = writes.partitions[part.partition]?.copies ?? 0
          writes.partitions[part.partition]?.copies = max(known, counts[part.partition] ?? 0)
        }
        if writes.copies(onDisk: false) >= copies { group.cancelAll() }
      }
    }
  }
}
