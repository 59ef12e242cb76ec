package import KVBase
package import KVCommand
package import KVWire

/// An operation that the application requests. The keyspace is given in `CallOptions`.
package enum ClientOperation: Sendable {
  case mutate(key: Bytes, KeyMutation)
  case get(key: Bytes)
  /// Reads several keys, which may be in different partitions. See `CallOptions.usesCut`.
  case multiGet(keys: [Bytes])
  /// Reads one page of a scan across all partitions, in key order.
  case scan(ScanQuery)
  /// Finds a cut of the partitions of these keys, for `CallOptions.cut`. The outcome is an empty
  /// `page`, whose `cut` is `nil` if reads with these options have none.
  case openCut(keys: [Bytes])
  /// These two extend and end the claims of a cut. They do not wait for the nodes, and their
  /// outcome is an empty `page`.
  case renewCut(ReadCut)
  case releaseCut(ReadCut)
  /// Runs a transaction in a cp keyspace. The outcome is `applied`. A transaction without a write
  /// in either branch is sent as a read, so the options of reads apply to it.
  indirect case transaction(Transaction)
  /// Runs a request in a history keyspace. The outcome is `applied`, also for a read.
  indirect case history(HistoryRequest)
  /// Runs Redis commands in a partition of a cp keyspace. The outcome is `applied`. Unless
  /// `CallOptions.onlyReads` is set, the call gets a session stamp and may write.
  indirect case redis(RedisCall, PartitionID)
  /// Makes one attempt at the node, which may hold the request until the call's timeout. The
  /// request keeps its keyspace ID, so that it never reaches a newer keyspace of the same name.
  indirect case watch(NodeID, WatchRequest)
  /// Reads one page from one partition of a cp keyspace. The outcome is a `page` with a receipt,
  /// whose `next` is its last key if more records follow.
  indirect case partitionPage(PartitionID, ScanCommand)
  /// Creates a keyspace. `quorum` holds the settings that apply only to an ap keyspace.
  case createKeyspace(
    name: String, mode: KeyspaceMode, quorum: APSettings = APSettings())
  /// Creates a cp keyspace whose keys are all in one partition.
  case createPinnedKeyspace(name: String)
  case createHistoryKeyspace(name: String, retentionSeconds: UInt32)
  case dropKeyspace(name: String)
  /// Sends a command to the meta group, such as adding a node or a user.
  case changeMembers(MetaCommand)
  /// Tells the partitions that this client has finished, so that they evict its retry deduplication
  /// state first. Partitions with a mutation of this client in flight are skipped. The client
  /// remains usable and continues under new client IDs.
  case endSessions
  /// Fetches the cluster map from a node.
  case map
  /// Sends an administrative call. `group` and `after` become the request's metadata.
  indirect case admin(AdminCall, to: Destination, group: GroupID? = nil, after: LogIndex? = nil)

  package static func status(_ node: NodeID) -> Self { .admin(.status, to: .node(node)) }
  package static func statusAt(endpoint: String) -> Self {
    .admin(.status, to: .endpoint(endpoint))
  }
  package static func health(_ node: NodeID) -> Self { .admin(.health, to: .node(node)) }

  /// Sends a step of a backup to the node. A hold or a release goes to its group's leader instead,
  /// and needs no node.
  package static func backup(_ node: NodeID?, _ request: BackupRequest) -> Self {
    .admin(.backup(request), to: node.map { .node($0) } ?? .leader(request.entry?.group ?? .meta))
  }

  /// Sends a step of a restore to the group's leader, or to the given node.
  package static func restore(_ step: RestoreRequest, _ group: GroupID, _ node: NodeID?) -> Self {
    .admin(.restore(step), to: node.map { .node($0) } ?? .leader(group), group: group)
  }

  /// Requests users and roles from the given node, or from any node.
  package static func access(_ node: NodeID?, _ query: AccessQuery) -> Self {
    .admin(.access(query), to: node.map { .node($0) } ?? .anyNode)
  }

  package static func usage(_ node: NodeID, _ query: UsageQuery) -> Self {
    .admin(.usage(query), to: .node(node))
  }

  package static func upgrade(_ node: NodeID, _ action: UpgradeAction) -> Self {
    .admin(.upgrade(action), to: .node(node))
  }

  package static func compact(_ node: NodeID, id: UInt64) -> Self {
    .admin(.compact(id: id), to: .node(node))
  }

  /// Starts a comparison of a Raft group's replicas, or polls it with the index from the reply.
  package static func verify(_ group: GroupID, after: LogIndex?) -> Self {
    .admin(.verify, to: .leader(group), group: group, after: after)
  }

  /// Compares and repairs the next range of keys across the replicas of one partition, in an ap
  /// keyspace. `after` is the key at which the previous range ended, or `nil` at the start.
  package static func repair(_ partition: PartitionID, after: Bytes?, isDryRun: Bool) -> Self {
    let command = RepairCommand(keyspace: .system, after: after, isDryRun: isDryRun)
    return .admin(.repair(command), to: .partition(partition), group: GroupID(partition: partition))
  }
}

extension ClientOperation {
  func work(onlyReads: Bool) -> Work {
    switch self {
    case .mutate(let key, let mutation): .mutate(key: key, mutation)
    case .get(let key): .get(key: key)
    case .multiGet(let keys): .multiGet(keys)
    case .scan(let query): .scan(query)
    case .openCut(let keys): .cut(.open(keys: keys))
    case .renewCut(let cut): .cut(.notify(.renew, cut))
    case .releaseCut(let cut): .cut(.notify(.release, cut))
    case .createKeyspace(let name, let mode, let quorum):
      .meta(.createKeyspace(name: name, mode: mode, quorum: quorum))
    case .transaction(let transaction):
      transaction.isReadOnly ? .readTransaction(transaction) : .transaction(transaction)
    case .history(let request): .history(request, writes: !request.isReadOnly)
    case .redis(let call, let partition):
      .routed(
        RoutedRequest(
          .redis(call), to: .partition(partition), group: GroupID(partition: partition)),
        writes: !onlyReads)
    case .createHistoryKeyspace(let name, let seconds):
      .meta(.createHistoryKeyspace(name: name, retentionSeconds: seconds))
    case .watch(let node, let request): .watch(node, request)
    case .partitionPage(let partition, let scan): .page(scan, partition: Int(partition.rawValue))
    case .createPinnedKeyspace(let name): .meta(.createPinnedKeyspace(name: name))
    case .dropKeyspace(let name): .meta(.dropKeyspace(name: name))
    case .changeMembers(let command): .meta(command)
    case .endSessions: .endSessions
    case .map: .map
    case .admin(let call, let destination, let group, let after):
      .routed(
        RoutedRequest(.admin(call), to: destination, group: group, after: after), writes: false)
    }
  }

  /// Validates the operation on the client. Returns an error message, or `nil` if the operation is
  /// valid.
  func problem(with options: CallOptions) -> String? {
    if options.timeout == .zero { return "the timeout must be greater than 0" }
    switch self {
    case .mutate(let key, let mutation): return Self.problem(key: key) ?? mutation.problem
    case .get(let key): return Self.problem(key: key)
    case .multiGet(let keys):
      if keys.count > ClientLimits.multiGetKeys {
        return
          "too many keys in a multi-get: \(keys.count) (limit \(ClientLimits.multiGetKeys))"
          + "; split it into several calls"
      }
      for key in keys {
        if let problem = Self.problem(key: key) { return problem }
      }
      return nil
    case .openCut(let keys): return keys.lazy.compactMap(Self.problem(key:)).first
    case .scan(let query): return Self.problem(query: query)
    case .createKeyspace(let name, _, let quorum):
      return KeyspaceDescriptor.problem(withName: name) ?? quorum.problem
    case .dropKeyspace(let name), .createPinnedKeyspace(let name),
      .createHistoryKeyspace(let name, _):
      return KeyspaceDescriptor.problem(withName: name)
    case .transaction(let transaction):
      if options.includesPending { return "a transaction cannot read the pending values of sagas" }
      return transaction.problem
    case .history(let request):
      if case .operation(let operation) = request, !operation.isWithinLimits {
        return HistoryRefusal.tooManyOperations.text
      }
      if request.isValid {
        let limit = HistoryLimits.requestBytes
        return request.isWithinSizeLimit ? nil : "request too large: the limit is \(limit) bytes"
      }
      return "invalid request: a key must have 1 to \(Limits.keyBytes) bytes, a value at most "
        + "\(HistoryLimits.valueBytes), and revisions and times to live must be in range"
    case .redis(let call, _):
      let limit = RedisCallLimits.requestBytes
      return call.bytes <= limit ? nil : "request too large: the limit is \(limit) bytes"
    case .watch(_, let request): return request.range.problem
    case .partitionPage(_, let scan): return KeyRange(from: scan.from, to: scan.to).problem
    case .changeMembers, .endSessions, .map, .admin, .renewCut, .releaseCut: return nil
    }
  }

  static func problem(key: Bytes) -> String? {
    if key.isEmpty { return "the key is empty; a key must have 1 to \(Limits.keyBytes) bytes" }
    guard key.count > Limits.keyBytes else { return nil }
    return "key too long: \(key.count) bytes (limit \(Limits.keyBytes))"
  }

  package static func problem(scanFrom from: Bytes, to: Bytes?) -> String? {
    KeyRange(from: from, to: to).problem(calling: "scan")
  }

  private static func problem(query: ScanQuery) -> String? {
    if let problem: String = problem(scanFrom: query.from, to: query.to) { return problem }
    guard query.limit >= 1, query.limit <= Limits.pageRecords else {
      return "invalid page size \(query.limit): expected 1 to \(Limits.pageRecords) records"
    }
    return nil
  }
}
