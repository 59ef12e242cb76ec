internal import KVBase

/// The unfinished sagas that a coordinator has in memory, with the totals that its limits need.
struct LiveSagas: Sendable {
  /// Sorted by ID.
  private(set) var records: [SagaRecord] = []
  private(set) var bytes: Int = 0
  private(set) var stuck: Int = 0
  /// The sagas with stages that a timer has woken, or that roll back and are not stuck.
  private(set) var unwinding: Int = 0

  private func position(of id: SagaID) -> Int {
    firstPosition(below: records.count) { records[$0].id >= id }
  }

  subscript(id: SagaID) -> SagaRecord? {
    let at: Int = position(of: id)
    return at < records.count && records[at].id == id ? records[at] : nil
  }

  /// Adds or replaces a saga, or removes it if it has ended or is parked.
  mutating func update(_ record: SagaRecord) {
    let at: Int = position(of: record.id)
    let isKnown: Bool = at < records.count && records[at].id == record.id
    if isKnown { count(records[at], -1) }
    guard record.outcome == nil, !record.isParked else {
      if isKnown { records.remove(at: at) }
      return
    }
    count(record, 1)
    if isKnown { records[at] = record } else { records.insert(record, at: at) }
  }

  private mutating func count(_ record: SagaRecord, _ sign: Int) {
    bytes += sign * record.bytes
    if record.isStuck {
      stuck += sign
    } else if record.isStaged, record.isRollingBack || record.wait != nil {
      unwinding += sign
    }
  }
}
