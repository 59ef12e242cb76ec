internal import KVBackup
internal import KVBase
internal import KVCommand
internal import KVState
internal import KVWire

/// Sends the rows of a backup to the replicas, either as they are or converted.
struct RowLoader: Sendable {
  private typealias Placed = (partition: PartitionID, page: BackupPage)

  /// Collects converted rows in one page for each partition.
  private struct PageBuffer {
    /// Incomplete pages are sent once they have this size together.
    private static let maximumBytes = 16 << 20

    let pageBytes: Int
    var pages: [PartitionID: BackupPage] = [:]

    /// Returns the pages to send now. With `isLast`, that includes the incomplete ones.
    mutating func add(_ rows: [BackupConverter.Placed], isLast: Bool) -> [Placed] {
      var ready: [Placed] = []
      for (partition, row) in rows {
        if let page = pages[partition], !page.hasRoom(for: row) || page.bytes >= pageBytes {
          pages[partition] = nil
          ready.append((partition, page))
        }
        pages[partition, default: BackupPage()].append(row)
      }
      guard isLast || pages.values.reduce(0, { $0 + $1.bytes }) > Self.maximumBytes else {
        return ready
      }
      defer { pages = [:] }
      return ready + pages.sorted { $0.key > $1.key }.map { ($0.key, $0.value) }
    }
  }

  /// How often a page gets new ap versions because anti-entropy has passed the earlier ones.
  private static let versionAttempts = 20

  let backup: VerifiedBackup
  let target: RestoreAttempt

  /// Sends one partition after the other, in descending order of the nodes' store keys, so that
  /// the flushed files do not overlap earlier ones. See
  /// Sources/Client/KVBackupClient/Restores/README.md.
  func load(convertedBy converter: BackupConverter?) async throws {
    var converter = converter
    var meter = RowMeter(target.cluster.host.makeProgress("restore"), backup.manifest)
    var buffer = PageBuffer(pageBytes: backup.source.pageBytes)
    defer { meter.clear() }
    for plane in [Plane.cp, .ap] {
      var sources = backup.partitions.filter { converter?.needs($0, plane) ?? true }
      var file: VerifiedBackup.Pages?
      try await send(plane, isConverted: converter?.keepsSagas == false) {
        guard let partition = sources.last else { return nil }
        if file == nil { file = try backup.pages(of: partition, plane) }
        guard let page = try file?.next() else {
          file = nil
          sources = sources.dropLast()
          return buffer.add([], isLast: true)
        }
        meter.add(page)
        guard let rows = try converter?.convert(page, of: partition, plane) else {
          return [(partition, page)]
        }
        return buffer.add(rows, isLast: false)
      }
    }
    var sums = Optional(buffer.add(converter?.finish() ?? [], isLast: true))
    try await send(.cp, isConverted: true) { sums.take() }
  }

  /// Returns when the pages that `next` supplies are all stored.
  private func send(_ plane: Plane, isConverted: Bool, next: () throws -> [Placed]?) async throws {
    try await withThrowingTaskGroup(of: Void.self) { tasks in
      var started = 0
      while let pages = try next() {
        for (partition, page) in pages {
          if started >= RestoreAttempt.window { try await tasks.next() }
          started += 1
          tasks.addTask {
            guard plane == .ap else {
              try await target.send(.rows(page.encoded), to: partition)
              return
            }
            guard !isConverted else { return try await write(page, to: partition) }
            try await target.sendToReplicas(
              .apRows(attempt: target.id, page.encoded), of: partition)
          }
        }
      }
      for try await _ in tasks {}
    }
  }

  /// Gives ap rows versions above the clocks of all replicas, because a merge drops unknown
  /// versions at or below the stable time. This machine's clock could be wrong.
  private func write(_ page: BackupPage, to partition: PartitionID) async throws {
    var latest = HybridTime.zero
    for _ in 0..<Self.versionAttempts {
      let clock = try await target.apClock(of: partition)
      let (rows, last) = try page.withVersions(after: max(clock, latest))
      do {
        try await target.sendToReplicas(.apWrites(attempt: target.id, rows.encoded), of: partition)
        return
      } catch is TargetCluster.VersionsPassed {
        latest = last
      }
    }
    throw OperatorError(interruptedBy: "the replicas of \(partition) are too slow")
  }
}
