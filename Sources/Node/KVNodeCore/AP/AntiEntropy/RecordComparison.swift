internal import KVBase
internal import KVQuorum
internal import KVWire

/// What replicas that are stable through the same time hold of a key.
struct RecordComparison: Sendable {
  private let name: KeyName
  private let stable: HybridTime
  /// By replica.
  private let records: [QuorumRecord]

  init(_ name: KeyName, _ held: [HeldRecords], stable: HybridTime) {
    self.name = name
    self.stable = stable
    let found = held.map { $0.record(of: name)?.trimmed(through: stable) }
    let policy = found.compactMap { $0 }.first?.policy ?? .lastWriteWins
    records = found.map { $0 ?? QuorumRecord(policy) }
  }

  var isEqual: Bool { records.allSatisfy { $0 == records[0] } }

  /// A replica has lost a value, or has kept one that was deleted: see `ScrubDriver`. Or they hold
  /// different things under one version.
  var isUndecidable: Bool {
    !isMergeable
      || records.contains { record in
        records.contains { !record.lost(by: $0, floor: stable, otherFloor: stable).isEmpty }
      }
  }

  /// Not all know the same of what came after the stable time.
  var isMergeable: Bool { records.contains { later($0) != later(records[0]) } }

  /// What the record knows of what came after the stable time.
  private func later(_ record: QuorumRecord) -> QuorumRecord {
    var later = record
    later.live.removeAll { $0.version.time <= stable }
    return later
  }

  /// For a person: the latest that is held from before the stable time, and by whom.
  func undecided(_ answers: Answers<HeldRecords>) -> UndecidedRecord {
    let earlier = records.map { $0.live.filter { $0.version.time <= stable } }
    var most = 0
    for at in records.indices
    where (earlier[most].last?.version ?? .zero, earlier[most].count)
      < (earlier[at].last?.version ?? .zero, earlier[at].count)
    {
      most = at
    }
    let nodes = answers.values.map(\.replica.node)
    let own = answers.values[0].replica
    return UndecidedRecord(
      FoundKey(
        key: name.key,
        found: ReadAnswer(replica: own, record: records[most], stable: stable)
          .found(of: name, at: stable)),
      holders: nodes.indices.filter { earlier[$0] == earlier[most] }.map { nodes[$0] },
      others: nodes.indices.filter { earlier[$0] != earlier[most] }.map { nodes[$0] })
  }
}
