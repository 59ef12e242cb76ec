internal import KVBase
package import KVClient
internal import KVCommand
internal import KVCommandLine

/// Copies an etcd cluster into a history keyspace. It holds one page of records, and the IDs of the
/// leases.
package final class EtcdImport {
  /// A request ends before this size, unless it has only one record.
  private static let batchBytes = 512 << 10
  /// An import of more leases fails.
  private static let leaseLimit = 1 << 20

  private let source: EtcdSnapshot
  private var keyspace: KeyspaceID?
  private var leaseIDs: Set<HistoryLeaseID> = []

  /// Contacts etcd, and selects its current revision.
  package init(from endpoint: EtcdEndpoint) throws { source = try EtcdSnapshot(endpoint) }

  package func run(
    to target: HistoryCalls
  ) async throws -> (revision: Int64, keys: Int, leases: Int) {
    let start: HistoryReply = try await target.perform(.beginImport(revision: source.revision))
      .reply
    keyspace = start.keyspace
    do {
      let keys = try await copyRecords(to: target)
      try await copyLeases(to: target)
      try await send(.finishImport, to: target)
      return (start.revision.rawValue, keys, leaseIDs.count)
    } catch {
      var failure = error as? KVError ?? KVError(.rejected, .internal, "\(error)")
      failure.message += ". To repeat the import, first remove it with 'kvctl keyspace drop'"
      throw failure
    }
  }

  private func send(_ request: HistoryRequest, to target: HistoryCalls) async throws {
    guard try await target.perform(request).reply.keyspace == keyspace else {
      throw KVError(.rejected, .aborted, "the keyspace was replaced during the import")
    }
  }

  private func copyRecords(to target: HistoryCalls) async throws -> Int {
    var copied = 0
    var progress = Progress("etcd import")
    defer { progress.clear() }
    while copied <= source.count, let page = try source.nextPage() {
      try page.forEach(Self.checkSize)
      try add(leases: page.map(\.stamp.lease))
      var rest = page[...]
      while !rest.isEmpty {
        var bytes = 0
        let fitting = rest.prefix {
          bytes += $0.encodedSize
          return bytes <= Self.batchBytes
        }
        let batch = Array(rest.prefix(max(1, fitting.count)))
        try await send(.load(batch, []), to: target)
        rest = rest.dropFirst(batch.count)
      }
      copied += page.count
      progress.update(count: copied, share: Double(copied) / max(1, Double(source.count)))
    }
    guard copied == source.count else {
      throw KVError(
        .rejected, .aborted, "counts differ: etcd has \(source.count) keys, but returned \(copied)")
    }
    return copied
  }

  private static func checkSize(_ record: RevisionedRecord) throws {
    let key = record.key.count
    let value = record.value.count
    guard key > Limits.keyBytes || value > HistoryLimits.valueBytes else { return }
    throw KVError(
      .rejected, .outOfRange,
      "record too large: key \(record.shownKey) has \(key) bytes (limit \(Limits.keyBytes)) and a"
        + " value of \(value) bytes (limit \(HistoryLimits.valueBytes)); delete it in etcd")
  }

  private func add(leases: [HistoryLeaseID]) throws {
    leaseIDs.formUnion(leases.filter { $0 != 0 })
    guard leaseIDs.count > Self.leaseLimit else { return }
    throw KVError(.rejected, .outOfRange, "too many leases: the limit is \(Self.leaseLimit)")
  }

  /// A lease that has ended since the snapshot gets the shortest time to live. Its keys then
  /// disappear in a later revision, as they did in etcd.
  private func copyLeases(to target: HistoryCalls) async throws {
    try add(leases: try source.leaseIDs())
    let granted = try leaseIDs.sorted().map { (id: $0, seconds: try source.seconds(ofLease: $0)) }
    // This also detects writes, so it must be the last read.
    let ended = try source.endedLeases()
    for start in stride(from: 0, to: granted.count, by: HistoryLimits.leases) {
      let leases = granted[start...].prefix(HistoryLimits.leases).map {
        HistoryLease(id: $0.id, seconds: ended.contains($0.id) ? 1 : $0.seconds ?? 1)
      }
      try await send(.load([], leases), to: target)
    }
  }
}
