internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVWire

/// Reads cp records together with their deadlines and leases, by transactions. Several keys need it
/// only below cluster version 6. From then on, plain reads return these fields within their cut.
struct LifetimeReader: Sendable {
  /// The records in the order of their keys, and the receipts of the requests.
  struct Found: Sendable {
    var records: [ShownRecord?] = []
    var receipts: [KVWire.Receipt] = []
  }

  /// Bounds the size of the responses in flight.
  private static let parallelRequests = 32

  /// Whether plain reads support `CallOptions.includesLifetimes`.
  let isSuperseded: Bool
  private let client: Client
  private let options: CallOptions
  private let keyspace: KeyspaceDescriptor
  private let partitions: Int

  /// Returns `nil` if the caller should use plain reads: in an ap keyspace, and for the pending
  /// values of sagas. A caller that reads several keys passes a key in their range.
  init?(_ client: Client, _ options: CallOptions, oneOfSeveral key: Bytes?) async throws(KVError) {
    guard !options.includesPending, options.keyspace != KeyspaceDescriptor.sagas.name else {
      return nil
    }
    let map = try await client.mapWithKeyspace(options)
    guard let found = map.keyspace(named: options.keyspace), found.mode == .cp else { return nil }
    keyspace = found
    self.client = client
    self.options = options
    partitions = map.partitions
    guard map.version < .sixth, let key else {
      isSuperseded = map.version >= .sixth
      return
    }
    // A node's map may lag. If a partition has cuts, the cluster version has already risen.
    let outcome: Outcome = await client.perform(.openCut(keys: [key]), options)
    guard case .page(let page) = outcome else { throw KVError(outcome) }
    if let cut: ReadCut = page.cut, cut.needsRelease {
      _ = await client.perform(.releaseCut(cut), options)
    }
    isSuperseded = page.cut != nil
  }

  func read(_ keys: [Bytes]) async throws -> Found {
    let byPartition = Dictionary(grouping: keys.indices) {
      keyspace.partition(of: keys[$0], partitions: partitions)
    }
    var batches = byPartition.values.flatMap { positions in
      stride(from: 0, to: positions.count, by: TransactionLimits.operations).map {
        Array(positions[$0...].prefix(TransactionLimits.operations))
      }
    }
    return try await withThrowingTaskGroup(of: ([Int], Found).self) { group in
      var all = Found(records: Array(repeating: nil, count: keys.count))
      var inFlight = 0
      while true {
        while inFlight < Self.parallelRequests, let batch = batches.popLast() {
          group.addTask { (batch, try await read(inOnePartition: batch.map { keys[$0] })) }
          inFlight += 1
        }
        guard let (positions, found) = try await group.next() else { return all }
        inFlight -= 1
        for (position, record) in zip(positions, found.records) { all.records[position] = record }
        all.receipts += found.receipts
      }
    }
  }

  private func read(inOnePartition keys: [Bytes]) async throws(KVError) -> Found {
    let transaction = Transaction(then: keys.map { .get($0) })
    switch await client.perform(.transaction(transaction), options) {
    case .applied(.transaction(let result), let receipt) where result.results?.count == keys.count:
      let records = zip(keys, result.results ?? []).map { key, found -> ShownRecord? in
        guard case .record(let record?) = found else { return nil }
        return ShownRecord(key, record, elapsedMilliseconds: result.elapsedMilliseconds)
      }
      return Found(records: records, receipts: [receipt])
    case .applied(.transactionRefused(.tooLarge), _) where keys.count > 1:
      let first = try await read(inOnePartition: Array(keys[..<(keys.count / 2)]))
      let second = try await read(inOnePartition: Array(keys[(keys.count / 2)...]))
      return Found(
        records: first.records + second.records, receipts: first.receipts + second.receipts)
    case .applied(.transactionRefused(.oldVersion), _):
      // This replica has not applied the version entry, so none of its records can expire.
      let plain = await client.perform(.multiGet(keys: keys), options)
      guard case .records(let records, let receipts) = plain else { throw KVError(plain) }
      let shown = zip(keys, records).map { key, record in record.map { ShownRecord(key, $0) } }
      return Found(records: shown, receipts: receipts)
    case let outcome: throw KVError(outcome)
    }
  }
}

extension Client {
  /// Fetches the cluster map. Repeats that a few times if the map lacks the keyspace of `options`,
  /// because a node's map may lag.
  func mapWithKeyspace(_ options: CallOptions) async throws(KVError) -> ClusterMap {
    var found = try await map(options).map
    for _ in 0..<ClientSettings.mapRefetches where found.keyspace(named: options.keyspace) == nil {
      found = try await map(options).map
    }
    return found
  }
}
