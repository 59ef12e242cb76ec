package import KVBase
package import KVClientCore
package import KVCommand
internal import KVWire

/// Sends the unconditional puts or deletes of a bulk operation in a cp keyspace. A page is a
/// transaction on distinct keys of one partition, so it takes one request and one log entry.
package struct WritePages: Sendable {
  package typealias Write = (key: Bytes, mutation: KeyMutation)

  package static var keys: Int { TransactionLimits.operations }
  /// A page of puts ends at this size, so that it does not delay the partition's other writes.
  package static var bytes: Int { 128 << 10 }
  /// The writes in flight for each page that is repeated key by key.
  private static var singleWrites: Int { 32 }

  private let client: Client
  private let options: CallOptions
  private let keyspace: KeyspaceDescriptor
  private let partitions: Int

  /// Returns `nil` unless `map` has the options' keyspace, and that is a cp keyspace.
  package init?(_ client: Client, _ options: CallOptions, in map: ClusterMap) {
    guard let keyspace = map.keyspace(named: options.keyspace), keyspace.mode == .cp else {
      return nil
    }
    self.client = client
    self.options = options
    self.keyspace = keyspace
    partitions = map.partitions
  }

  package func partition(of key: Bytes) -> PartitionID {
    keyspace.partition(of: key, partitions: partitions)
  }

  /// Divides distinct keys into pages of at most `limit`. Each partition's keys keep their order.
  func pages(of keys: [Bytes], limit: Int) -> [[Bytes]] {
    var pages: [[Bytes]] = []
    var open: [PartitionID: Int] = [:]
    for key in keys {
      let partition: PartitionID = partition(of: key)
      if let at: Int = open[partition], pages[at].count < min(limit, Self.keys) {
        pages[at].append(key)
      } else {
        open[partition] = pages.count
        pages.append([key])
      }
    }
    return pages
  }

  /// Returns the outcome that each write would have in a request of its own. One key can keep the
  /// page from taking effect, as when it is locked, so the page is then repeated key by key.
  package func write(_ page: [Write]) async -> [Outcome] {
    guard page.count > 1 else { return await writeSingly(page) }
    let transaction = Transaction(then: page.map { .mutate($0.key, $0.mutation, .standard) })
    let outcome: Outcome = await client.perform(.transaction(transaction), options)
    guard case .applied(.transaction(let result), let receipt) = outcome else {
      return Self.affectsAllKeys(outcome) ? page.map { _ in outcome } : await writeSingly(page)
    }
    return page.indices.map { at in
      if result.results?.count == page.count, case .mutated(let own) = result.results?[at] {
        return .applied(own, receipt)
      }
      // The response to a retry can lack the results.
      guard case .delete = page[at].mutation else {
        return .applied(.written(version: result.version), receipt)
      }
      return .applied(.deleted(existed: true, version: result.version), receipt)
    }
  }

  private static func affectsAllKeys(_ outcome: Outcome) -> Bool {
    if case .rejected(let failure) = outcome {
      if failure.reason == .overloaded { return failure.cause != .lock }
      if failure.reason == .rateLimited || failure.cause == .diskFull { return true }
      if failure.code == .unauthenticated { return true }
    }
    if case .applied = outcome { return false }
    let error = KVError(outcome)
    return error.outcome == .unknown || error.kind == .unavailable
      || error.kind == .deadlineExceeded
  }

  private func writeSingly(_ page: [Write]) async -> [Outcome] {
    await withTaskGroup(of: (at: Int, outcome: Outcome).self) { group in
      var ended: [(at: Int, outcome: Outcome)] = []
      for (at, write) in page.enumerated() {
        if at >= Self.singleWrites, let next = await group.next() { ended.append(next) }
        group.addTask {
          (at, await client.perform(.mutate(key: write.key, write.mutation), options))
        }
      }
      for await next in group { ended.append(next) }
      return ended.sorted { $0.at < $1.at }.map(\.outcome)
    }
  }
}
