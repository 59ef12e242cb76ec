internal import KVBackup
internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVSaga
internal import KVState
internal import KVWire

/// A backup whose checksums match and whose rows can all be decoded.
struct VerifiedBackup: Sendable {
  let source: BackupSource
  var manifest: BackupManifest { source.manifest }
  /// At least as high as every cp version in the backup.
  private(set) var highestVersion: UInt64 = 0
  /// At least as late as every ap version, stable time and reserved version in the backup.
  private(set) var clock = HybridTime.zero
  private(set) var requiredVersion = ClusterVersion.oldestServed
  /// The sagas whose current step has reserved an ap version.
  private(set) var reservations: [(saga: SagaID, version: Version)] = []
  private(set) var unfinished = UnfinishedWork()

  init(_ source: BackupSource, progress: (any ProgressDisplay)? = nil) throws {
    self.source = source
    let path = source.name
    _ = try source.fullManifest()
    var meter = RowMeter(progress, manifest)
    defer { meter.clear() }
    for (partition, stored) in zip(partitions, manifest.partitions) {
      let (version, overflow) = stored.cp.index.rawValue.addingReportingOverflow(
        stored.cp.versionBase)
      guard !overflow, version < 1 << 62 else {
        throw StorageError.damaged("\(path) has an invalid version in \(partition)")
      }
      highestVersion = max(highestVersion, version)
      clock = max(clock, stored.ap.stable, stored.ap.latest, stored.ap.ceiling)
      for plane in [Plane.cp, .ap] {
        var pages = try pages(of: partition, plane)
        while let page = try pages.next() {
          do throws(WireError) {
            try note(page, plane, elapsed: stored.cp.elapsedMilliseconds)
          } catch {
            throw StorageError.damaged("\(path) has an invalid row in \(partition): \(error)")
          }
          meter.add(page)
        }
      }
    }
  }

  var partitions: [PartitionID] { manifest.map.partitionIDs }

  /// Throws if a conversion of the keyspaces would omit unfinished work, unless that is allowed.
  func checkConversion(
    of keyspace: KeyspaceDescriptor?, toPartitions count: Int, discardsUnfinished: Bool,
    host: any OperatorHost
  ) throws {
    let work = unfinished.omitted(
      from: keyspace.map { [$0] } ?? manifest.map.keyspaces, isFull: keyspace == nil,
      isRepartitioned: count != partitions.count)
    guard let work else { return }
    guard discardsUnfinished else {
      throw OperatorError.failed(
        .failedPrecondition,
        "the backup has unfinished sagas or leases that cannot continue in this restore: \(work); "
          + "restore all of it into a new cluster with --partitions \(partitions.count), or give "
          + "--discard-unfinished")
    }
    host.warn("the restore discards these unfinished sagas or leases: \(work)")
  }

  func pages(of partition: PartitionID, _ plane: Plane) throws -> Pages {
    Pages(read: try source.pages(of: partition, plane), dropped: manifest.map.dropped)
  }

  /// Reads a data file. It omits the rows of dropped keyspaces, which replicas delete with a delay.
  struct Pages {
    fileprivate let read: () throws -> BackupPage?
    fileprivate let dropped: KeyspaceIDSet

    mutating func next() throws -> BackupPage? {
      guard let page = try read() else { return nil }
      guard page.rows.contains(where: { dropped.contains($0.owner) }) else { return page }
      var kept = BackupPage()
      for row in page.rows where !dropped.contains(row.owner) { kept.append(row) }
      return kept
    }
  }

  private mutating func note(_ page: BackupPage, _ plane: Plane, elapsed: UInt64)
    throws(WireError)
  {
    guard plane == .cp else {
      for keyed in try RestoredRows.apRecords(in: page, manifest.map.keyspaces) {
        clock = max(clock, keyed.record.latest)
      }
      return
    }
    requiredVersion = max(requiredVersion, RestoredRows.requiredVersion(of: page))
    for (row, record) in zip(page.rows, try RestoredRows.cpRecords(in: page)) {
      guard record.version.rawValue < 1 << 62 else { throw .invalid("version of a record") }
      highestVersion = max(highestVersion, record.version.rawValue)
      try unfinished.note(row, record, elapsed: elapsed)
      guard row.keyspace == .sagas || row.keyspace == .parkedSagas,
        try EndedSaga.read(record.value) == nil
      else { continue }
      let saga = try SagaRecord(decoding: record.value.detached())
      unfinished.note(saga)
      guard let version = saga.reservedVersion else { continue }
      reservations.append((saga.id, version))
      clock = max(clock, version.time)
    }
  }
}

extension SagaRecord {
  /// The version with which the saga's current step is being written to an ap keyspace.
  var reservedVersion: Version? {
    if case .running(let running) = state { running.version } else { nil }
  }
}

/// Shows the progress of one pass over a backup.
struct RowMeter: Sendable {
  private var bar: (any ProgressDisplay)?
  private let totalBytes: Double
  private var rows = 0
  private var bytes = 0

  init(_ bar: (any ProgressDisplay)?, _ manifest: BackupManifest) {
    self.bar = bar
    totalBytes = manifest.partitions.reduce(1) {
      $0 + Double($1.cpFile.bytes) + Double($1.apFile.bytes)
    }
  }

  mutating func add(_ page: BackupPage) {
    rows += page.rows.count
    bytes += page.bytes
    let share = Double(bytes) / totalBytes
    bar?.update(count: rows, share: share)
  }

  mutating func clear() { bar?.clear() }
}
