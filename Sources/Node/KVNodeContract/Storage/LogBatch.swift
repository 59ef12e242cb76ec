package import KVBase
package import KVLog
package import KVRaft

/// Log records that have not been submitted for writing yet, and the completions to report once
/// they are durable.
///
/// The records of one event loop iteration normally form one log write. If many have accumulated,
/// because the log could not be written for a long time, they are split into several batches. Each
/// batch is a prefix of the remaining records. A crash between two batches therefore leaves a log
/// that a slower node could also have written.
package struct LogBatch: Sendable {
  /// A notification for a replica, delivered when the records before it are durable.
  package struct Completion: Sendable {
    package enum Kind: Sendable {
      case raft(PersistToken)
      /// The log record that creates a new replica is durable.
      case created
      /// The log record that switches the replica to an installed snapshot is durable.
      case reset
      /// The log record that marks the replica as removed is durable. Its state may now be deleted.
      case removed(GroupID)
      /// The log entries of a partition's ap replica are durable.
      case partition(PartitionID, sequence: UInt64)
      /// A worker's batch of this size is durable. Only a merged batch has this completion.
      case batch(bytes: Int)
    }

    package var replica: ReplicaHandle
    package var kind: Kind
    package fileprivate(set) var worker: UInt8 = 0

    package init(replica: ReplicaHandle, kind: Kind) {
      self.replica = replica
      self.kind = kind
    }
  }

  package private(set) var records: [LogRecord] = []
  package private(set) var completions: [Completion] = []
  /// For each completion, the number of records that precede it.
  private var recordsBefore: [Int] = []
  /// Encoded size of the records, in bytes.
  package private(set) var bytes = 0

  package init() {}

  package var isEmpty: Bool { records.isEmpty }

  package mutating func append(_ record: LogRecord) {
    records.append(record)
    bytes += LogRecordCodec.encodedSize(record)
  }

  package mutating func append(_ completion: Completion) {
    completions.append(completion)
    recordsBefore.append(records.count)
  }

  /// Merges a worker's batch into this one. Each completion keeps its place among the records,
  /// because an ap replica counts the log up to its completion as applied.
  package mutating func append(_ batch: LogBatch, of worker: Int) {
    let earlier = records.count
    let first = completions.count
    records += batch.records
    bytes += batch.bytes
    completions += batch.completions
    for count in batch.recordsBefore { recordsBefore.append(earlier + count) }
    append(Completion(replica: .none, kind: .batch(bytes: batch.bytes)))
    for at in first..<completions.count { completions[at].worker = UInt8(worker) }
  }

  /// Removes and returns the first records together with their completions, or returns `nil` if
  /// there are no records. The batch is limited to `maxBytes` but always has at least one record.
  package mutating func take(maxBytes: Int) -> LogBatch? {
    guard !isEmpty else { return nil }
    var taken = LogBatch()
    swap(&taken, &self)
    // The next batch is likely to be as long, within the size that is worth keeping.
    records.reserveCapacity(min(taken.records.count, 64))
    completions.reserveCapacity(min(taken.completions.count, 64))
    recordsBefore.reserveCapacity(min(taken.completions.count, 64))
    guard taken.bytes > maxBytes, taken.records.count > 1 else { return taken }
    var size = LogRecordCodec.encodedSize(taken.records[0])
    var count = 1
    while count < taken.records.count {
      let next = LogRecordCodec.encodedSize(taken.records[count])
      if size + next > maxBytes { break }
      size += next
      count += 1
    }
    let completed = taken.recordsBefore.prefix { $0 <= count }.count
    records = Array(taken.records[count...])
    completions = Array(taken.completions[completed...])
    recordsBefore = taken.recordsBefore[completed...].map { $0 - count }
    bytes = taken.bytes - size
    taken.records.removeSubrange(count...)
    taken.completions.removeSubrange(completed...)
    taken.recordsBefore.removeSubrange(completed...)
    taken.bytes = size
    return taken
  }
}
