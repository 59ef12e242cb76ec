internal import KVBackup
internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVState

/// Copies the views of a valid cut into a backup's data files, one partition at a time.
///
/// If a node fails, the file that was being written is started again from other replicas. If their
/// views do not suffice, the copier throws a `BackupCut.Problem`.
struct BackupCopier {
  private var cut: BackupCut
  private let views: HeldViews
  private let target: any BackupTarget
  private var map: ClusterMap
  private var progress: (any ProgressDisplay)?
  private var rows = 0
  private var share = 0.0
  /// The nodes without whose ap views some partition could not be copied, once they are known.
  private var indispensable: Set<NodeID>?

  /// `map` is the cluster map at the cut.
  init(
    _ cut: BackupCut, _ views: HeldViews, map: ClusterMap, target: any BackupTarget,
    progress: (any ProgressDisplay)?
  ) {
    self.cut = cut
    self.views = views
    self.map = map
    self.target = target
    self.progress = progress
  }

  /// Returns the manifest, which the caller must write to complete the backup.
  mutating func copy(createdMilliseconds: UInt64, allowsGap: Bool) async throws -> BackupManifest {
    defer { progress?.clear() }
    if !allowsGap { try cut.validateHolders(in: map) }
    let partitions = map.partitionIDs
    for partition in partitions {
      _ = try cut.apSources(of: partition, in: map, allowsGap: allowsGap)
    }
    var manifest = BackupManifest(createdMilliseconds: createdMilliseconds, map: map)
    for (at, partition) in partitions.enumerated() {
      share = Double(at) / Double(partitions.count)
      var entry = BackupManifest.Partition()
      (entry.cp, entry.cpFile) = try await copyCP(partition)
      (entry.ap, entry.apFile) = try await copyAP(partition, allowsGap: allowsGap)
      manifest.partitions[at] = entry
    }
    manifest.map = map
    manifest.map.holders = []
    return manifest
  }

  // MARK: Cp replicas

  private mutating func copyCP(_ partition: PartitionID) async throws
    -> (GroupProgress, BackupManifest.FileSummary)
  {
    let target: any BackupTarget = target
    let state: GroupProgress = try await views.read(partition, from: nil) {
      try target.startFile(partition, .cp)
    } consume: { page, _ in
      for row in page.rows { try append(row, .cp) }
      progress?.update(count: rows, share: share)
      return true
    }
    return (state, try target.finishFile())
  }

  // MARK: Ap replicas

  private mutating func copyAP(_ partition: PartitionID, allowsGap: Bool) async throws
    -> (APProgress, BackupManifest.FileSummary)
  {
    while true {
      do {
        let nodes = try cut.apSources(of: partition, in: map, allowsGap: allowsGap)
        views.reader.indispensable = indispensable ?? Set(cut.apViews.keys.filter { !canSpare($0) })
        indispensable = views.reader.indispensable
        return try await merge(partition, on: nodes)
      } catch let error as ViewReader.Unavailable {
        views.failed.insert(error.node)
        cut.apViews[error.node] = nil
        indispensable = nil
      }
    }
  }

  private func canSpare(_ node: NodeID) -> Bool {
    var others: BackupCut = cut
    others.apViews[node] = nil
    return map.partitionIDs.allSatisfy {
      (try? others.apSources(of: $0, in: map, allowsGap: false)) != nil
    }
  }

  private mutating func merge(_ partition: PartitionID, on nodes: [NodeID]) async throws
    -> (APProgress, BackupManifest.FileSummary)
  {
    let group = GroupID(partition: partition)
    try target.startFile(partition, .ap)
    var pages: [ViewReader.Page] = []
    for node in nodes { pages.append(try await views.reader.read(group, .ap, on: node, from: nil)) }
    var merge = APMerge(try pages.map { try APRowFormat.progress($0.state) })
    for (at, page) in pages.enumerated() {
      merge.add(page.content, isLast: page.next == nil, from: at)
    }
    while !merge.isDone {
      if let at = merge.starvedSource {
        pages[at] = try await views.reader.read(group, .ap, on: nodes[at], from: pages[at].next)
        merge.add(pages[at].content, isLast: pages[at].next == nil, from: at)
        progress?.update(count: rows, share: share)
      } else if let row = try merge.next() {
        try append(row, .ap)
      }
    }
    return (merge.progress, try target.finishFile())
  }

  // MARK: Files

  /// Skips the rows of a dropped keyspace, which a replica may not have deleted yet.
  private mutating func append(_ row: BackupPage.Row, _ plane: Plane) throws {
    guard !map.dropped.contains(row.keyspace) else { return }
    try target.append(row)
    if plane == .cp { map.raise(to: row.requiredVersion) }
    rows += 1
  }
}
