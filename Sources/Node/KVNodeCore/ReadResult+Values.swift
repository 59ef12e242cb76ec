internal import KVBase
internal import KVCommand

extension ReadResult {
  /// Replaces the value of each record in the result.
  mutating func replaceValues(with convert: (Bytes) -> Bytes) {
    func converted(_ record: Record) -> Record {
      Record(version: record.version, value: convert(record.value))
    }
    switch self {
    case .record(let record): self = .record(record.map(converted))
    case .records(let records): self = .records(records.map { $0.map(converted) })
    case .page(let records, let more):
      let records = records.map { ScannedRecord(key: $0.key, record: converted($0.record)) }
      self = .page(records, more: more)
    case .keyspaceDropped, .tooLarge, .transaction: break
    }
  }
}
