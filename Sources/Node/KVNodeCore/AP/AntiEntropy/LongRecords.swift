internal import KVBase
internal import KVQuorum

/// Records that are too long to be sent, and what a person is told of them. What writes are held to
/// keeps records shorter. But a replica that has missed the writes which superseded siblings, and
/// not those that added more, holds more for a while; and so may what another version has left.
///
/// Such a record stays where it is: in a frame it would close the connection between two nodes, and
/// in the log it would stop a node, both again and again.
struct LongRecords: Sendable {
  /// A person is not told again for so long.
  private static let pause = TimeAmount.seconds(60)

  private var toldAt: Instant?

  /// How many alarms are to be counted.
  mutating func report(
    _ body: QuorumMessage.Body, _ partition: PartitionID, now: Instant,
    _ events: inout [NodeEvent]
  ) -> UInt64 {
    if let toldAt, now - toldAt <= Self.pause { return 0 }
    toldAt = now
    let name = body.records.max { $0.record.encodedSize < $1.record.encodedSize }?.name
    let key = name.map { "key \($0.key) of \($0.keyspace)" } ?? "a key"
    events.append(
      .note(
        .error,
        "\(partition): the siblings of \(key) are more than a message may have, so no other "
          + "replica is sent them: read the key at level one and write it with the context of "
          + "that read, until no read finds more than one value"))
    return 1
  }
}

extension QuorumMessage.Body {
  fileprivate var records: [KeyedRecord] {
    switch self {
    case .pageAnswer(_, let records, _), .merge(_, let records),
      .round(.fetched(_, let records, _)):
      records
    default: []
    }
  }

  /// Of all records in it that may be long.
  var recordBytes: Int {
    if case .readAnswer(_, let record) = self { return record?.encodedSize ?? 0 }
    return records.reduce(0) { $0 + $1.record.encodedSize }
  }
}
