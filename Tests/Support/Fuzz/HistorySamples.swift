import KVBase
import KVCommand

/// Every request and result of history keyspaces, for the golden bytes and the fuzzer.
enum HistorySamples {
  private static let range = KeyRange(from: "a", to: "b")
  private static let lease = HistoryLease(id: 258, seconds: 5)
  private static let record = RevisionedRecord(
    key: "k", value: "v", stamp: RevisionStamp(created: 2, modified: 4, writes: 3, lease: 258))

  static let requests: [HistoryRequest] = [
    .operation(
      .transaction(
        [RevisionComparison(.key("k"), .modified, .less, number: 7)],
        then: [
          .put(key: "k", value: "v", lease: nil, returnsPrevious: true),
          .put(key: "l", value: nil, lease: 258, returnsPrevious: false),
        ],
        otherwise: [
          .delete(.range(range), returnsPrevious: true),
          .range(RangeQuery(.range(range), revision: 3, limit: 9)),
        ])),
    .head, .size, .changes(range, from: RevisionPosition(3, ordinal: 1), withPrevious: true),
    .versions(key: "k", through: 7, limit: 9), .compact(3), .grant(lease), .renew([258]),
    .revoke(258, prefixes: ["a"]), .lease(258, prefixes: [""]), .leases(after: 1),
    .beginImport(revision: 7), .load([record], [lease]), .finishImport,
  ]

  static var results: [CommandResult] {
    let results: [RevisionResult] = [
      .range(RangePage(records: [record], count: 2, more: true)), .put(previous: record),
      .delete(count: 1, previous: [record]),
    ]
    let bodies: [HistoryReply.Body] = [
      .done, .forgotten, .result(.transaction(succeeded: true, results)),
      .events([RevisionEvent(.put, record, previous: record)], next: RevisionPosition(5)),
      .leases([lease]), .lease(lease, remainingMilliseconds: 900, keys: ["k"]), .size(9),
    ]
    var keyspace = KeyspaceDescriptor(id: KeyspaceID(2), name: "etcd", mode: .cp)
    keyspace.pinnedPartition = PartitionID(3)
    keyspace.history = HistorySettings(retentionSeconds: 60)
    return [.keyspace(keyspace)]
      + (bodies + HistoryRefusal.allCases.map { .refused($0) }).map {
        .history(HistoryReply($0, keyspace: keyspace.id, revision: 7, floor: 2))
      }
  }
}
