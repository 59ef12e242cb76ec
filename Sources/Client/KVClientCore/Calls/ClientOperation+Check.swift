internal import KVBase
internal import KVCommand
internal import KVWire

extension ClientOperation {
  var work: Work {
    switch self {
    case .mutate(let key, let mutation): .mutate(key: key, mutation)
    case .get(let key): .get(key: key)
    case .multiGet(let keys): .multiGet(keys)
    case .scan(let query): .scan(query)
    case .createKeyspace(let name, let mode, let quorum):
      .meta(.createKeyspace(name: name, mode: mode, quorum: quorum))
    case .transaction(let transaction):
      transaction.isReadOnly ? .readTransaction(transaction) : .transaction(transaction)
    case .history(let request): .history(request, writes: !request.isReadOnly)
    case .redis(let call, let partition): .redis(call, partition, writes: true)
    case .createHistoryKeyspace(let name, let seconds):
      .meta(.createHistoryKeyspace(name: name, retentionSeconds: seconds))
    case .watch(let node, let request): .watch(node, request)
    case .partitionPage(let partition, let scan): .page(scan, partition: Int(partition.rawValue))
    case .createPinnedKeyspace(let name): .meta(.createPinnedKeyspace(name: name))
    case .dropKeyspace(let name): .meta(.dropKeyspace(name: name))
    case .changeMembers(let command): .meta(command)
    case .endSessions: .endSessions
    case .map: .map
    case .status(let node): .status(node)
    case .health(let node): .health(node)
    case .upgrade(let node, let action): .upgrade(node, action)
    case .compact(let node, let id): .compact(node, id: id)
    case .statusAt(let endpoint): .statusAt(endpoint: endpoint)
    case .repair(let partition, let after, let isDryRun):
      .repair(partition, after: after, isDryRun: isDryRun)
    case .verify(let group, let after): .verify(group, after: after)
    case .backup(let node, let request): .backup(node, request)
    case .restore(let step, let group, let node): .restore(step, group, node)
    case .access(let node, let query): .access(node, query)
    case .usage(let node, let query): .usage(node, query)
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
      }
      for key in keys {
        if let problem = Self.problem(key: key) { return problem }
      }
      return nil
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
    case .compact, .backup, .restore, .access, .usage: return nil
    case .changeMembers, .endSessions, .map, .status, .statusAt, .health, .upgrade, .repair,
      .verify:
      return nil
    }
  }

  static func problem(key: Bytes) -> String? {
    if key.isEmpty { return "the key is empty; a key must have 1 to \(Limits.keyBytes) bytes" }
    guard key.count > Limits.keyBytes else { return nil }
    return "key too long: \(key.count) bytes (limit \(Limits.keyBytes))"
  }

  private static func problem(query: ScanQuery) -> String? {
    if query.from.count > Limits.keyBytes || (query.to?.count ?? 0) > Limits.keyBytes {
      return "scan bound too long: the limit is \(Limits.keyBytes) bytes, the maximum key length"
    }
    guard query.limit >= 1, query.limit <= Limits.pageRecords else {
      return "invalid page size \(query.limit): expected 1 to \(Limits.pageRecords) records"
    }
    return nil
  }
}
