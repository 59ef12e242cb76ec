internal import KVBase
internal import KVLeaderless

/// Raises an alarm for records that are too large to send to other replicas.
///
/// The limits on writes normally keep a record within one message. However, a replica can exceed
/// that size if it missed the writes that superseded siblings but received the writes that added
/// more. Data left by another software version can also exceed it.
///
/// Such a record travels in fragments (`MessageFragments`). It is not sent at the first cluster
/// version, which has no fragments, or if it exceeds `LeaderlessLimits.fragmentedRecordBytes`.
struct OversizedRecords: Sendable {
  /// Minimum interval between two alarms.
  private static let alarmInterval = TimeAmount.seconds(60)

  private var reportedAt: Instant?

  /// Logs an error about the oversized record in `body`, unless one was logged recently. Returns
  /// the number of alarms raised (0 or 1).
  mutating func report(
    _ body: APMessage.Body, _ partition: PartitionID, now: Instant,
    _ events: inout [NodeEvent]
  ) -> UInt64 {
    if let reportedAt, now - reportedAt <= Self.alarmInterval { return 0 }
    reportedAt = now
    let name = body.records.max { $0.record.encodedSize < $1.record.encodedSize }?.name
    let key = name.map { "key \($0.key) of \($0.keyspace)" } ?? "a key"
    events.append(
      .note(
        .error,
        "\(partition): cannot replicate \(key): its siblings exceed the message size limit. To "
          + "merge the siblings, read the key at level one and write it with the returned context. "
          + "Repeat until reads return only one value"))
    return 1
  }
}

extension APMessage.Body {
  fileprivate var records: [KeyedRecord] {
    switch self {
    case .pageAnswer(_, let records, _), .merge(_, let records),
      .round(.fetched(_, let records, _)):
      records
    default: []
    }
  }

  /// Encoded size in bytes of the largest stored record in this message. An `update` is not
  /// counted. A record that exceeds a page is always alone in its message.
  var largestRecordBytes: Int {
    if case .readAnswer(_, let record) = self { return record?.encodedSize ?? 0 }
    return records.reduce(0) { max($0, $1.record.encodedSize) }
  }
}
