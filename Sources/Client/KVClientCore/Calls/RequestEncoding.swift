internal import KVBase
internal import KVCommand
internal import KVWire

extension Call {
  /// Copying this is cheaper than calling the initializer.
  private static let emptyRequest = Request(.map)

  /// Appends the payload of the call's REQUEST frame to `writer`.
  ///
  /// - Parameters:
  ///   - epoch: The epoch of the replica set that was used to route the call.
  ///   - stamp: The client ID and sequence numbers that deduplicate a mutation in a cp keyspace.
  ///   - clock: The latest hybrid timestamp that this client has received.
  mutating func encodeRequest(
    epoch: Epoch?, stamp: SessionStamp?, clock: HybridTime, now: Instant,
    into writer: inout ByteWriter
  ) {
    var request = Self.emptyRequest
    request.deadline = min(latestDeadline - now, .seconds(3600))
    request.epoch = epoch
    request.hasAlternative = hasAlternative
    request.traceparent = options.traceparent
    if mode == .ap { request.apOptions = apRequestOptions(clock: clock) }
    switch work {
    case .mutate(let key, let change):
      encode(command(key, change), mode == .ap ? SessionStamp.none : stamp, &request, into: &writer)
    case .transaction(let transaction):
      encode(.transaction(inKeyspace(transaction)), stamp, &request, into: &writer)
    case .readTransaction(let transaction):
      encode(.transaction(inKeyspace(transaction)), &request, into: &writer)
    case .history(let history, true):
      encode(.history(keyspace, history), stamp, &request, into: &writer)
    case .history(let history, false): encode(.history(keyspace, history), &request, into: &writer)
    case .routed(let routed, _):
      // The current attempt already counts as uncertain.
      routed.fill(&request, keyspace: keyspace, stamp: stamp, isRetry: attempts.uncertain > 1)
      request.encode(into: &writer)
    case .watch(_, let watch):
      request.body = .watch(watch)
      request.encode(into: &writer)
    case .meta(let change):
      encode(.meta(change), stamp, &request, into: &writer)
    case .get(let key):
      encode(.get(keyspace: keyspace, key: key), &request, into: &writer)
    case .gets(let keys, _) where mode == .ap && keys.count == 1:
      encode(.get(keyspace: keyspace, key: keys[0]), &request, into: &writer)
    case .gets(let keys, _):
      encode(.multiGet(keyspace: keyspace, keys: keys), &request, into: &writer)
    case .page(var scan, let partition):
      // Another node may lead other partitions, and only a single page waits for an expiry.
      if attempts.count > 1, holder == nil {
        scan.otherPartitions = []
        scan.mergedPage = nil
      }
      request.group = GroupID(UInt32(partition + 1))
      encode(.scan(scan), &request, into: &writer)
    case .endSession(let client, let group):
      request.group = GroupID(UInt32(group))
      let stamp = SessionStamp(client: client, sequence: 0, lowestUnacknowledged: 0)
      encode(.endSession, stamp, &request, into: &writer)
    case .map: request.encode(into: &writer)
    case .multiGet, .scan, .cut, .endSessions:
      preconditionFailure(
        "cannot encode '\(work.name)' as one request: it must first be split "
          + "into per-group requests")
    }
  }

  private func inKeyspace(_ transaction: Transaction) -> Transaction {
    var transaction = transaction
    transaction.keyspace = keyspace
    return transaction
  }

  private func command(_ key: Bytes, _ change: KeyMutation) -> CommandBody {
    guard let lifetime else { return .mutate(keyspace: keyspace, key: key, change) }
    return .transaction(Transaction(keyspace: keyspace, then: [.mutate(key, change, lifetime)]))
  }

  private func apRequestOptions(clock: HybridTime) -> APRequestOptions {
    let latest = max(clock, options.session?.clock ?? .zero)
    var result = APRequestOptions(
      context: options.context, timeToLive: options.timeToLive,
      clock: latest == .zero ? nil : latest)
    result.mayHold = route.mayHold
    if let key: Bytes = apSessionKey, let number: Int = route.group {
      let partition: PartitionID? = GroupID(UInt32(number)).partition
      result.seen = options.session?.seen(key, in: options.keyspace, partition)
    }
    return result
  }

  /// The key of a session read in an ap keyspace.
  var apSessionKey: Bytes? {
    guard mode == .ap, options.consistency == .session else { return nil }
    switch work {
    case .get(let key): return key
    case .gets(let keys, _):
      precondition(keys.count == 1, "an ap session read must have 1 key, not \(keys.count)")
      return keys[0]
    default: return nil
    }
  }

  private func encode(
    _ read: ReadCommand, _ request: inout Request, into writer: inout ByteWriter
  ) {
    var group: GroupID?
    if case .group(let number) = route { group = GroupID(UInt32(number)) }
    request.body = .read(options.includesPending ? .pending(read) : read)
    request.consistency = options.consistency
    if let key: Bytes = apSessionKey {
      request.consistency = options.session?.level(of: key, in: options.keyspace) ?? .session
    }
    if options.afterGroup == nil || options.afterGroup == group { request.after = options.after }
    if mode == .cp, options.consistency == .session, let group,
      let index = options.session?.index(of: group)
    {
      request.after = max(index, request.after ?? .zero)
    }
    request.maximumAge = options.maximumAge
    request.cut = cut
    request.encode(into: &writer)
  }

  private func encode(
    _ body: CommandBody, _ stamp: SessionStamp?, _ request: inout Request,
    into writer: inout ByteWriter
  ) {
    guard let stamp else {
      preconditionFailure(
        "cannot encode a mutation without a client ID and sequence number (route \(route))")
    }
    request.consistency = options.consistency
    // The command comes last in the request. Encode the request with a placeholder that has no
    // bytes and write the command directly after it, to avoid a copy.
    request.body = .mutate(Command(session: stamp, body: .endSession), encoded: Bytes())
    request.encode(into: &writer)
    Command(session: stamp, body: body).encode(into: &writer)
  }
}
