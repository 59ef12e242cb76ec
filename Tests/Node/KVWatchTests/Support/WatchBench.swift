import KVBase
import KVCommand
import KVNodeContract
import KVState
import KVWire
import Testing

@testable import KVWatch

/// `Watches` with available replicas, whose logs a test writes.
struct WatchBench {
  var watches: Watches
  var now = Instant.zero
  /// Unless this is `changes`, the entry at each index also has events of the revision index + 10.
  var content = WatchRequest.Content.changes
  /// Every change of each partition.
  private(set) var logs: [[Change]]
  private(set) var applied: [LogIndex]
  private var nextStream: UInt32 = 1
  private let status = NodeStatus(NodeConfiguration(node: NodeID(1), members: [], directoryID: 1))

  init(
    partitions: Int = 1, feedBytes: Int = 1 << 20, _ adjust: (inout WatchLimits) -> Void = { _ in }
  ) {
    var limits = WatchLimits()
    adjust(&limits)
    watches = Watches(feedBytes: feedBytes, limits: limits)
    logs = Array(repeating: [], count: partitions)
    applied = Array(repeating: .zero, count: partitions)
    for partition in 0..<partitions { report(partition) }
  }

  mutating func report(_ partition: Int, isAvailable: Bool = true) {
    watches.update(
      PartitionID(UInt16(partition)),
      WatchedReplica(applied: applied[partition], leader: NodeID(1), isAvailable: isAvailable))
  }

  /// Advances the applied index as a snapshot does.
  mutating func skip(_ partition: Int, entries: Int) {
    applied[partition] = applied[partition] + entries
  }

  /// Applies one entry that puts the keys.
  @discardableResult mutating func put(
    _ keys: Bytes..., in partition: Int = 0, keyspace: KeyspaceID = .default, bytes: Int = 1,
    gaps: [KeyspaceID] = [], kind: Change.Kind = .put
  ) -> ApplyResult {
    let index = applied[partition].next
    var result = ApplyResult(
      group: GroupID(partition: PartitionID(UInt16(partition))), generation: Generation(1),
      index: index, term: Term(1), results: [.done], digest: 0, meta: nil)
    let value = Bytes(Array(repeating: UInt8(truncatingIfNeeded: index.rawValue), count: bytes))
    result.changes = keys.map {
      Change(kind, index: index, version: index + 100, keyspace: keyspace, key: $0, value: value)
    }
    for at in keys.indices where content != .changes {
      let stamp = RevisionStamp().written(at: Revision(Int64(index.rawValue) + 10), lease: 0)
      let record = RevisionedRecord(key: keys[at], value: "", stamp: stamp)
      var writer = ByteWriter()
      RevisionEvent(.put, record, previous: record).encode(into: &writer)
      result.changes[at].event = writer.take()
    }
    result.historyGaps = gaps
    applied[partition] = index
    logs[partition] += result.changes
    watches.applied(result)
    return result
  }

  /// Sends a poll with one cursor for each partition. A `nil` omits that partition.
  @discardableResult mutating func poll(
    _ range: KeyRange = KeyRange(prefix: ""), after: [UInt64?] = [0], wait: UInt32 = 1000,
    deadline: TimeAmount? = nil, connection: UInt64 = 1
  ) throws -> Caller {
    let cursors = after.enumerated().compactMap { partition, index in
      index.map { WatchRequest.Cursor(PartitionID(UInt16(partition)), after: LogIndex($0)) }
    }
    var request = WatchRequest(
      keyspace: .default, range: range, cursors: cursors, waitMilliseconds: wait)
    request.hasMarks = content != .changes
    request.content = content
    let caller = Caller(connection: ConnectionID(connection), stream: nextStream)
    nextStream += 1
    if let failure = watches.poll(request, deadline: deadline, caller: caller, now: now, status) {
      throw failure
    }
    return caller
  }

  /// Ends one event loop iteration after the given time, and returns its replies.
  @discardableResult mutating func turn(after milliseconds: UInt64 = 0)
    -> [(caller: Caller, parts: [WatchProgress])]
  {
    now = now + .milliseconds(milliseconds)
    var outputs = NodeOutputs()
    watches.tick(now: now)
    watches.finishTurn(now: now, &outputs)
    return outputs.replies.compactMap {
      guard case .watch(let parts) = $0.reply else { return nil }
      return ($0.caller, parts)
    }
  }

  /// Returns the reply to a poll that does not wait.
  mutating func read(_ range: KeyRange = KeyRange(prefix: ""), after: [UInt64?] = [0]) throws
    -> [WatchProgress]
  {
    let caller = try poll(range, after: after, wait: 0)
    let replies = turn()
    return try #require(replies.first { $0.caller == caller }).parts
  }
}
