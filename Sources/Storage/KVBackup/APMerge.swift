package import KVBase
internal import KVLeaderless
package import KVState

/// Merges the sorted rows of a partition's ap replicas, and holds one page of each at a time.
///
/// The caller adds a page for `starvedSource` while there is one, and otherwise calls `next`, until
/// `isDone`.
package struct APMerge: Sendable {
  private struct Source: Sendable {
    var progress: APProgress
    var rows: ArraySlice<BackupPage.Row> = []
    var hasMorePages = true

    var head: KeyName? { rows.first.map { KeyName($0.keyspace, $0.key) } }
  }

  private var sources: [Source]
  /// The merged state of the replicas, for the manifest.
  package private(set) var progress = APProgress()

  package init(_ replicas: [APProgress]) {
    sources = replicas.map { Source(progress: $0) }
    for replica in replicas { progress.merge(replica) }
  }

  /// The position of a replica whose next page is needed to continue.
  package var starvedSource: Int? { sources.firstIndex { $0.rows.isEmpty && $0.hasMorePages } }

  package var isDone: Bool { sources.allSatisfy { $0.rows.isEmpty && !$0.hasMorePages } }

  package mutating func add(_ page: BackupPage, isLast: Bool, from source: Int) {
    sources[source].rows += page.rows
    sources[source].hasMorePages = !isLast
  }

  /// Merges the records of the lowest key. Returns `nil` if nothing of them remains.
  ///
  /// A replica without the key contributes an empty record with its stable time. That removes an
  /// old value on another replica whose tombstone this replica has already purged.
  package mutating func next() throws(WireError) -> BackupPage.Row? {
    precondition(starvedSource == nil, "replica \(starvedSource ?? 0) needs its next page")
    guard let name = sources.compactMap(\.head).min() else { return nil }
    var records: [APRecord?] = []
    for at in sources.indices {
      let row = sources[at].head == name ? sources[at].rows.popFirst() : nil
      // Release the page, which a slice would keep.
      if sources[at].rows.isEmpty { sources[at].rows = [] }
      records.append(try row.map { (row) throws(WireError) in try APRecord(decoding: row.value) })
    }
    let policies = records.compactMap { $0?.policy }
    guard let policy = policies.first, policies.allSatisfy({ $0 == policy }) else {
      throw .invalid("ap record: its replicas have different conflict policies")
    }
    var merged = APRecord(policy)
    var stableTime = HybridTime.zero
    for (record, source) in zip(records, sources) {
      let stable = source.progress.stable
      let own = (record ?? APRecord(policy)).trimmed(through: stable, purge: source.progress.purge)
      merged = merged.merged(with: own, stableTime: stableTime, otherStableTime: stable)
      stableTime = max(stableTime, stable)
    }
    merged.trim(through: progress.stable, purge: progress.purge)
    guard !merged.isEmpty else { return nil }
    return BackupPage.Row(keyspace: name.keyspace, key: name.key, value: merged.encoded)
  }
}
