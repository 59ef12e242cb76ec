internal import KVBackup
package import KVBase
package import KVCommand
internal import KVLeaderless
internal import KVState
internal import KVWire

/// Temporary storage that only grows.
package protocol SpoolFile: AnyObject {
  func write(_ bytes: [UInt8]) throws
  func read(_ range: Range<Int>) throws -> [UInt8]
}

/// Collects a key range of one keyspace from a cut or a backup, as one sorted *run* per partition.
/// Nothing is read from it until it is complete, so its records never mix two instants. See
/// Sources/Client/KVBackupClient/Snapshots/README.md.
///
/// A record in the file is a u16 key length, a u32 row length, the key and the stored row.
package final class SnapshotSpool {
  struct Run {
    let partition: PartitionID
    var bytes: Range<Int>
    var count: Int = 0
    var elapsedMilliseconds: UInt64 = 0
  }

  package let keyspaceName: String
  package private(set) var range: KeyRange
  /// If set, the other keys of the range are left out. The key of a set selects all its rows.
  package var keys: Set<Bytes>?
  package var keepsValues: Bool = true
  /// A run ends after this number of keys.
  package var limit: Int = .max
  /// The cluster map of the cut.
  package private(set) var map: ClusterMap?
  private let makeFile: () throws -> any SpoolFile
  private var file: (any SpoolFile)?
  private var size: Int = 0
  private var keyspace: KeyspaceDescriptor = .sagas
  private var wallMilliseconds: UInt64 = 0
  private var runs: [Run] = []
  private var current: Run?

  package init(keyspace: String, range: KeyRange, makeFile: @escaping () throws -> any SpoolFile) {
    keyspaceName = keyspace
    self.range = range
    self.makeFile = makeFile
  }

  /// The number of keys.
  package var count: Int { runs.reduce(current?.count ?? 0) { $0 + $1.count } }

  /// Returns the records in key order.
  package func records() throws -> SnapshotRecords {
    try SnapshotRecords(runs, in: file, mode: keyspace.mode, at: wallMilliseconds)
  }

  /// Reads each file of the keyspace to its end, where its checksum shows that it belongs to the
  /// backup.
  package func fill(from backup: BackupSource, progress: (any ProgressDisplay)?) throws {
    let manifest: BackupManifest = try backup.fullManifest()
    let plane: Plane =
      try begin(in: manifest.map, at: manifest.createdMilliseconds).mode == .cp ? .cp : .ap
    var progress: (any ProgressDisplay)? = progress
    defer { progress?.clear() }
    let all: [PartitionID] = partitions(in: manifest.map)
    for (at, partition) in all.enumerated() {
      let elapsed: UInt64 = manifest.partitions[Int(partition.rawValue)].cp.elapsedMilliseconds
      let next: () throws -> BackupPage? = try backup.pages(of: partition, plane)
      startRun(of: partition)
      while let page: BackupPage = try next() {
        _ = try append(page, elapsedMilliseconds: elapsed)
        progress?.update(count: count, share: Double(at) / Double(all.count))
      }
      finishRun()
    }
  }

  // MARK: Writing

  func partitions(in map: ClusterMap) -> [PartitionID] {
    map.keyspace(named: keyspaceName)?.partition(of: range, partitions: map.partitions).map { [$0] }
      ?? map.partitionIDs
  }

  /// Empties the spool for the cut with the given map and time.
  func begin(in map: ClusterMap, at wallMilliseconds: UInt64) throws -> KeyspaceDescriptor {
    guard let found: KeyspaceDescriptor = map.keyspace(named: keyspaceName) else {
      let names: String = map.keyspaces.prefix(20).map(\.name).joined(separator: ", ")
      throw OperatorError.failed(
        .notFound, "keyspace '\(keyspaceName)' was not found; the keyspaces are: \(names)")
    }
    self.map = map
    self.wallMilliseconds = wallMilliseconds
    keyspace = found
    if found.apSettings.conflict == .set, let first = keys?.min(), let last = keys?.max() {
      range = KeyRange(
        from: SetRow.prefix(of: first), to: KeyOrder.end(ofPrefix: SetRow.prefix(of: last)))
    }
    guard file == nil || !BackupFault.snapshotKeepsEarlierRuns.isPlanted else { return found }
    // The old file's space is freed first.
    file = nil
    file = try makeFile()
    size = 0
    runs = []
    return found
  }

  /// Only the planted fault `snapshotKeepsEarlierRuns` leaves a run from an earlier cut.
  func hasRun(of partition: PartitionID) -> Bool { runs.contains { $0.partition == partition } }

  /// Discards an unfinished run.
  func startRun(of partition: PartitionID) {
    current = Run(partition: partition, bytes: size..<size)
  }

  /// Keeps the page's records in the range. Returns false if later pages have none to add.
  func append(_ page: BackupPage, elapsedMilliseconds: UInt64) throws -> Bool {
    guard var run: Run = current else { preconditionFailure("no run was started") }
    var writer = ByteWriter()
    for row in page.rows where row.keyspace == keyspace.id && range.contains(row.key) {
      guard run.count < limit else { break }
      guard keys?.contains(keyspace.routingKey(of: row.key)) != false else { continue }
      guard let value: Bytes = try kept(of: row, elapsed: elapsedMilliseconds) else { continue }
      writer.append(UInt16(row.key.count))
      writer.append(UInt32(value.count))
      writer.append(raw: row.key)
      writer.append(raw: value)
      run.count += 1
    }
    size += writer.count
    try file?.write(writer.take().array)
    run.bytes = run.bytes.lowerBound..<size
    run.elapsedMilliseconds = elapsedMilliseconds
    current = run
    return run.count < limit
      && page.rows.last.map { $0.keyspace == keyspace.id && range.contains($0.key) } != false
  }

  func finishRun() {
    guard let run: Run = current.take() else { preconditionFailure("no run was started") }
    runs.append(run)
  }

  /// Returns `nil` if a read at the time of the cut would not have found the key.
  private func kept(of row: BackupPage.Row, elapsed: UInt64) throws(WireError) -> Bytes? {
    if keyspace.mode == .cp {
      var record: Record = try RecordFormat.decode(row.value)
      let cut = GroupTime(elapsed: elapsed, wall: wallMilliseconds)
      guard record.deadline == 0 || !record.deadline.isDue(at: cut) else { return nil }
      guard !keepsValues else { return row.value }
      record.value = Bytes()
      return BackupPage.Row(row.keyspace, row.key, record).value
    }
    let stored = try APRecord(decoding: row.value)
    var values: [VersionedValue] = stored.visibleValues(
      at: HybridTime(milliseconds: wallMilliseconds))
    for at in values.indices where !keepsValues { values[at].value = Bytes() }
    // This format holds the visible values of any policy.
    return values.isEmpty ? nil : APRecord(.siblings, live: values).encoded
  }
}
