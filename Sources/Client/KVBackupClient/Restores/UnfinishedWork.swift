internal import KVBase
internal import KVCommand
internal import KVSaga
internal import KVState

/// The sagas and leases of a backup that a `BackupConverter` cannot always keep.
struct UnfinishedWork: Sendable {
  /// Maximum number of names in an error message.
  private static let shownNames = 10

  private struct Names {
    var count = 0
    var first: [String] = []
  }

  /// The source cluster's limits bound their number.
  private var sagas: [(id: Bytes, keyspaces: [KeyspaceID])] = []
  private var outside = Names()
  /// The leases of each keyspace, and its Redis pops that wait for a confirmation.
  private var leases: [KeyspaceID: Names] = [:]

  var hasSagas: Bool { !sagas.isEmpty }

  /// Describes the sagas with tasks or signals, which the outside world may have seen further steps
  /// of. It is `nil` if there are none.
  var outsideWork: String? {
    guard outside.count > 0 else { return nil }
    return Self.list(outside.first, of: outside.count)
  }

  private static func list(_ names: [String], of count: Int) -> String {
    let rest = count > shownNames ? ", and \(count - shownNames) more" : ""
    return names.prefix(shownNames).joined(separator: ", ") + rest
  }

  mutating func note(_ saga: SagaRecord) {
    sagas.append((saga.id.name.detached(), saga.operations.map(\.keyspace)))
    guard saga.operations.contains(where: { $0.outside != nil }) else { return }
    outside.count += 1
    if outside.first.count < Self.shownNames { outside.first.append("'\(saga.id)'") }
  }

  /// `elapsed` is the time of the row's partition.
  mutating func note(_ row: BackupPage.Row, _ record: Record, elapsed: UInt64) throws(WireError) {
    let name: String
    if row.keyspace == .leases, !record.deadline.isDue(at: elapsed) {
      name = "lease \(row.key.load(UInt64.self, at: 4)) of key \(try row.anchor(ofLease: record))"
    } else if row.keyspace == .redis,
      row.key == row.owner.redisRow(RedisRow.page(0, of: RedisRow.unconfirmedPops))
    {
      name = "unconfirmed Redis pops"
    } else {
      return
    }
    var names = leases[row.owner] ?? Names()
    names.count += 1
    if names.first.count < Self.shownNames { names.first.append(name) }
    leases[row.owner] = names
  }

  /// Describes the work that a conversion of these keyspaces would omit, or returns `nil`.
  ///
  /// - Parameter isFull: Whether the restore is a full one, which also has sagas without keyspaces.
  func omitted(from keyspaces: [KeyspaceDescriptor], isFull: Bool, isRepartitioned: Bool) -> String?
  {
    let ids = Set(keyspaces.map(\.id))
    var names = sagas.filter { isFull || $0.keyspaces.contains(where: ids.contains) }
      .map { "saga \($0.id)" }
    var count = names.count
    for keyspace in keyspaces where isRepartitioned && keyspace.pinnedPartition == nil {
      names += leases[keyspace.id]?.first.map { "\($0) in '\(keyspace.name)'" } ?? []
      count += leases[keyspace.id]?.count ?? 0
    }
    return count > 0 ? Self.list(names, of: count) : nil
  }
}
