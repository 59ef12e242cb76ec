package import KVBase
package import KVCommand
internal import KVLeaderless

/// Estimates the sizes of keyspaces in some of a node's partitions, in steps of bounded work.
///
/// A run of keyspaces without rows in a partition costs one seek, so the work depends on the number
/// of ranges that have data.
package struct SizeSurvey: Sendable {
  /// A key range of a replica in which the rows are ordered by keyspace.
  private enum Area: CaseIterable {
    case cpRecords, apRecords, pastValues, redisPages

    func range(_ first: KeyspaceID, through last: KeyspaceID, _ key: StateKey) -> (Bytes, Bytes) {
      func rows(_ owner: KeyspaceID, _ kind: UInt8) -> (Bytes, Bytes) {
        (
          key.record(owner, Bytes(first.rowPrefix.array + [kind])),
          key.record(owner, Bytes(last.rowPrefix.array + [kind + 1]))
        )
      }
      return switch self {
      case .cpRecords, .apRecords: (key.records(of: first).from, key.records(of: last).to)
      case .pastValues: rows(.history, HistoryRow.past.rawValue)
      case .redisPages: rows(.redis, RedisRow.Kind.page.rawValue)
      }
    }

    /// A row that cannot be decoded counts as empty, and is left for a read to report.
    func size(of row: Bytes, _ stored: Bytes) -> DataSize {
      let keyBytes = StateKey.userKey(in: row).count
      guard self == .apRecords else {
        let bytes = keyBytes + ((try? RecordFormat.decode(stored))?.value.count ?? 0)
        return DataSize(keys: self == .cpRecords ? 1 : 0, bytes: UInt64(bytes))
      }
      guard let record = try? APRecord(decoding: stored), record.hasValue else { return DataSize() }
      return DataSize(keys: 1, bytes: UInt64(keyBytes + record.valueBytes))
    }
  }

  /// The samples per partition. A pinned keyspace gets more, because it has only one partition.
  private static var samples: (sharded: Int, pinned: Int) { (4, 64) }
  /// A step starts no further range after it has read this much. A seek counts as `seekBytes`.
  private static var stepBytes: Int { 1 << 20 }
  private static var seekBytes: Int { 4 << 10 }

  /// In the order of their IDs.
  private let keyspaces: [KeyspaceDescriptor]
  /// It becomes empty if one of the replicas leaves the node, because the sums are then incomplete.
  package private(set) var partitions: [PartitionID]
  private var totals: [DataSize]
  private var begunPartitions = 0
  /// The rest of the current partition, as positions in `keyspaces`.
  private var pending: [(area: Area, positions: Range<Int>)] = []

  package init(_ keyspaces: [KeyspaceDescriptor], _ partitions: [PartitionID]) {
    self.keyspaces = keyspaces.sorted { $0.id < $1.id }
    self.partitions = partitions
    totals = keyspaces.map { _ in DataSize() }
  }

  package var isFinished: Bool { pending.isEmpty && begunPartitions >= partitions.count }
  package var sizes: [(KeyspaceID, DataSize)] { zip(keyspaces, totals).map { ($0.id, $1) } }

  package func covers(_ keyspaces: [KeyspaceDescriptor], _ partitions: [PartitionID]) -> Bool {
    self.partitions == partitions && self.keyspaces.map(\.id) == keyspaces.map(\.id).sorted()
  }

  /// Returns the survey after one step. It may block, and may be called on any thread.
  package func advanced<Store>(_ machines: StateMachines<Store>) throws(StorageError) -> Self {
    var next = self
    var estimator = try RangeEstimator(machines.store)
    var seeks = 0
    while !next.isFinished, estimator.readBytes + seeks * Self.seekBytes < Self.stepBytes {
      guard let (area, positions) = next.pending.popLast() else {
        next.begunPartitions += 1
        if !keyspaces.isEmpty { next.pending = Area.allCases.map { ($0, keyspaces.indices) } }
        continue
      }
      let partition = partitions[next.begunPartitions - 1]
      let group = GroupID(partition: partition)
      let state = machines.published.withLock { $0[group] }
      guard let generation = state?.generation, state?.progress.isDiscarded == false else {
        next.partitions = []
        next.pending = []
        break
      }
      let first = keyspaces[positions.lowerBound]
      let (from, to) = area.range(
        first.id, through: keyspaces[positions.upperBound - 1].id,
        area == .apRecords ? StateKey(partition) : StateKey(group, generation))
      seeks += 1
      guard try machines.store.mayContain(from: from, to: to, tier: .all) else { continue }
      guard positions.count == 1 else {
        let middle = positions.lowerBound + positions.count / 2
        next.pending.append((area, middle..<positions.upperBound))
        next.pending.append((area, positions.lowerBound..<middle))
        continue
      }
      let samples = first.pinnedPartition == nil ? Self.samples.sharded : Self.samples.pinned
      next.totals[positions.lowerBound] += try estimator.size(
        from: from, to: to, samples: samples, area.size)
    }
    return next
  }
}
