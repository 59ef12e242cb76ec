internal import KVBase
internal import KVLeaderless
internal import KVWire

/// Compares the replicas' records of one key during a scrub. All replicas must have the same stable
/// time, up to which their records are expected to agree.
struct RecordComparison: Sendable {
  private let name: KeyName
  private let stable: HybridTime
  private let purge: PurgePoints
  /// One record per replica.
  private let records: [APRecord]

  init(_ name: KeyName, _ held: [FetchedRecords], stable: HybridTime) {
    self.name = name
    self.stable = stable
    let purge = held.reduce(PurgePoints()) { $0.union($1.purge) }
    self.purge = purge
    let found = held.map { $0.record(of: name)?.trimmed(through: stable, purge: purge) }
    let policy = found.compactMap { $0 }.first?.policy ?? .lastWriteWins
    records = found.map { $0 ?? APRecord(policy) }
  }

  var isEqual: Bool { records.allSatisfy { $0 == records[0] } }

  /// Whether a merge cannot resolve the difference between unequal records. This is the case if a
  /// replica has lost a value or kept a deleted one (see `ScrubDriver`), or if replicas store
  /// different contents under the same version.
  var isUndecidable: Bool {
    !isMergeable
      || records.contains { record in
        records.contains {
          !record.lost(by: $0, stableTime: stable, otherStableTime: stable, purge: purge).isEmpty
        }
      }
  }

  /// Whether the replicas differ in recent versions (those above the stable time). A merge can
  /// reconcile such differences.
  var isMergeable: Bool { records.contains { later($0) != later(records[0]) } }

  /// Returns the record with only its recent values, those above the stable time.
  private func later(_ record: APRecord) -> APRecord {
    APRecord(record.policy).admitted(of: record, stableTime: stable)
  }

  /// Builds the operator's report for a difference that a merge cannot resolve. Only values at or
  /// below the stable time are considered. The report shows the newest of them, or the most common
  /// state of a counter, and lists the nodes that have it and the nodes that do not.
  func undecided(_ answers: ReplicaResponses<FetchedRecords>) -> UndecidedRecord {
    var earlier = records.map { $0.live.filter { $0.version.time <= stable } }
    let bases: [MergeableCounter.Total] = records.filter { $0.policy == .counter }.map(
      \.counter.base)
    // A counter has only its latest version, and its replicas agree on the base despite later ones.
    if bases.contains(where: { $0 != bases[0] }) { earlier = bases.map(\.asValues) }
    func rank(_ at: Int) -> (Int, Version, Int) {
      let copies: Int =
        bases.isEmpty || earlier[at].isEmpty ? 0 : earlier.count { $0 == earlier[at] }
      return (copies, earlier[at].last?.version ?? .zero, earlier[at].count)
    }
    var most = 0
    for at in records.indices where rank(most) < rank(at) { most = at }
    let nodes = answers.values.map(\.replica.node)
    let own = answers.values[0].replica
    return UndecidedRecord(
      FoundKey(
        key: name.key,
        found: ReadResponse(replica: own, record: records[most], stable: stable)
          .found(of: name, at: .zero)),
      holders: nodes.indices.filter { earlier[$0] == earlier[most] }.map { nodes[$0] },
      others: nodes.indices.filter { earlier[$0] != earlier[most] }.map { nodes[$0] })
  }
}
