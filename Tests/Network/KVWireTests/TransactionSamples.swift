import KVBase
import KVCommand
import KVWire

/// Every comparison, operation and result of a transaction, and a watch, for the golden bytes.
enum TransactionSamples {
  private static let lease = LeaseID(anchor: "lock", number: 258)
  private static let range = KeyRange(from: "a", to: "b")

  static var requests: [(name: String, request: Request)] {
    let comparisons =
      Comparison.Relation.allCases.map { Comparison("k", $0, .number(-2)) } + [
        Comparison("k", .equal, .version(LogIndex(7))), Comparison("k", .equal, .value("v")),
      ]
    let read = Transaction(
      comparisons: comparisons,
      then: [.get("k"), .range(range, limit: 9, descending: true, keysOnly: false)],
      otherwise: [.readLease(lease)])
    let lifetimes: [Lifetime] = [
      .standard, .keep, .permanent, .timeToLive(milliseconds: 5),
      .timeToLiveIfNone(milliseconds: 6), .lease(lease),
    ]
    let write = Transaction(
      then: lifetimes.map { .mutate("k", .put(value: "v"), $0) },
      otherwise: [.deleteRange(KeyRange(from: "a", to: nil)), .setLifetime("k", .permanent)])
    let leases = Transaction(
      then: [.grantLease(anchor: "lock", milliseconds: 5, member: "m"), .renewLease(lease)],
      otherwise: [.grantLease(anchor: "lock", milliseconds: 5, member: nil), .revokeLease(lease)])
    var repeatable = Transaction(then: [.get("k")])
    repeatable.idempotencyKey = IdempotencyKey(user: "u", key: "i", fingerprint: 7, milliseconds: 5)
    let watch = WatchRequest(
      keyspace: .default, range: range,
      cursors: [.init(PartitionID(0), after: LogIndex(7)), .init(PartitionID(3), after: .zero)],
      waitMilliseconds: 500)
    var history = HistorySamples.requests.enumerated().map { number, request in
      let read = Request(.read(.history(.default, request)))
      return ("history-\(number)", request.isReadOnly ? read : mutate(.history(.default, request)))
    }
    let creation = MetaCommand.createHistoryKeyspace(name: "etcd", retentionSeconds: 60)
    var call = RedisCall(.transaction, [["set", "k", "v"], ["get", "k"]], isRESP3: true)
    call.isRetry = true
    call.watched = [.init("k", version: LogIndex(7))]
    history.append(("redis", Request(.redis(call), group: GroupID(1))))
    var pop = RedisCall(.pipeline, [["blpop", "q", "0"]])
    pop.isBlocked = true
    pop.popWindow = 258...458
    history.append(("redis-pop", Request(.redis(pop), group: GroupID(1))))
    var large = RedisCall(.pipeline, [["smembers", "s"]])
    large.allowsLarge = true
    large.nextPart = ResultPart.Position(digest: 259, number: 2)
    history.append(("redis-next-part", Request(.redis(large), group: GroupID(1))))
    history.append(("create-history-keyspace", mutate(.meta(creation))))
    let sixth = Transaction(
      comparisons: [Comparison("k", .less, .decimal("-1.5e3"))],
      then: [.setLifetime("k", .until(wallMilliseconds: 258))])
    history.append(("transaction-of-version-6", mutate(.transaction(sixth))))
    return [
      ("read-transaction", Request(.read(.transaction(read)))),
      ("transaction", mutate(.transaction(write))),
      ("transaction-with-leases", mutate(.transaction(leases))),
      ("idempotent-transaction", mutate(.transaction(repeatable))),
      ("create-pinned-keyspace", mutate(.meta(.createPinnedKeyspace(name: "locks")))),
      ("watch", Request(.watch(watch))),
    ] + history
  }

  static var replies: [(name: String, reply: Reply)] {
    var record = Record(version: LogIndex(31), value: "v")
    record.deadline = 900
    record.lease = 258
    let results: [OperationResult] = [
      .record(record), .record(nil), .page([ScannedRecord(key: "k", record: record)], more: true),
      .mutated(.written(version: LogIndex(40))), .count(3),
      .lease(LeaseState(milliseconds: 5, deadline: 900)), .lease(nil),
    ]
    var result = TransactionResult(
      version: LogIndex(40), succeeded: true, elapsedMilliseconds: 895, results: results)
    var pinned = KeyspaceDescriptor(id: KeyspaceID(2), name: "locks", mode: .cp)
    pinned.pinnedPartition = PartitionID(3)
    var all: [(String, CommandResult)] = [
      ("transaction", .transaction(result)), ("pinned-keyspace", .keyspace(pinned)),
      ("transaction-failed", .transactionFailed(succeeded: false, operation: 2, .notAnInteger)),
    ]
    result.results = nil
    all.append(("transaction-without-results", .transaction(result)))
    result.indexes = [PartitionMark(PartitionID(3), at: LogIndex(40))]
    result.results = [.count(3)]
    all.append(("transaction-across-partitions", .transaction(result)))
    var dated = Record(version: LogIndex(31), value: "v")
    dated.deadline = ExpiryDeadline(wallMilliseconds: 258)
    result.indexes = []
    result.results = [.record(dated)]
    all.append(("transaction-with-absolute-deadline", .transaction(result)))
    all += TransactionRefusal.allCases.map {
      ("transaction-refused.\($0)", .transactionRefused($0))
    }
    all += HistorySamples.results.enumerated().map { ("history-\($0)", $1) }
    var redis = RedisResult(.done, replies: Bytes([0, 0, 0, 4] + ":1\r\n".utf8))
    redis.isRecorded = true
    redis.delivery = 9
    all.append(("redis", .redis(redis)))
    redis.keptSince = 258
    all.append(("redis-kept", .redis(redis)))
    let arrival = Bytes([0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 1, 2])
    let part = ResultPart(at: .init(digest: 259, number: 2), startOf: "end")
    all.append(("redis-part", .redis(part.result)))
    all.append(("redis-late", .redis(RedisResult(.late, replies: arrival))))
    let receipt = Receipt(
      served: .commit, node: NodeID(2), group: GroupID(4), term: Term(3), index: LogIndex(40),
      replicas: 2)
    return all.map { ($0, .applied($1, receipt)) } + [("watch", .watch(progress))]
  }

  private static var progress: [WatchProgress] {
    let changes = [Change.Kind.put, .delete, .expire].map {
      Change(
        $0, index: LogIndex(8), version: LogIndex(9), keyspace: .default, key: "k",
        value: $0 == .put ? "v" : "")
    }
    return [
      WatchProgress(PartitionID(0), .ok, through: LogIndex(8), leader: NodeID(2), changes: changes),
      WatchProgress(PartitionID(1), .unavailable, through: LogIndex(1)),
      WatchProgress(PartitionID(3), .tooOld, through: .zero),
    ]
  }

  private static func mutate(_ body: CommandBody) -> Request {
    var writer = ByteWriter()
    let command = Command(session: .none, body: body)
    command.encode(into: &writer)
    return Request(.mutate(command, encoded: writer.take()))
  }
}
