package import KVBase

/// Identifies a local replica in the log: by group for a cp replica, and by partition for an ap
/// replica.
package enum LogReplica: Hashable, Sendable, CustomStringConvertible {
  case cp(GroupID)
  case ap(PartitionID)

  package var description: String {
    switch self {
    case .cp(let group): "\(group)"
    case .ap(let partition): "\(partition) (ap)"
    }
  }
}

/// The range of the log that one batch occupies. The first record is at `start`, and the other
/// records follow without gaps (`LogRecordCodec.encodedSize`). `end` is at or after the end of the
/// last record, and at or before the first record of the next batch. A consumer that has processed
/// the whole batch only needs the log from `end` on.
package struct LogSpan: Hashable, Sendable {
  package var start: LogPosition
  package var end: LogPosition

  package init(start: LogPosition, end: LogPosition) {
    self.start = start
    self.end = end
  }
}

/// A record read from the log, with the byte position in the log at which it starts.
package struct PositionedRecord: Hashable, Sendable {
  package var position: LogPosition
  package var record: LogRecord

  package init(position: LogPosition, record: LogRecord) {
    self.position = position
    self.record = record
  }
}

/// The result of one `LogStore.replay` call.
package struct LogReplay: Hashable, Sendable {
  /// The `.entries` or `.data` records that were read, in log order.
  package var records: [PositionedRecord]
  /// The log position to pass to the next `replay` call, or `nil` if there are no more records.
  package var next: LogPosition?

  package init(records: [PositionedRecord], next: LogPosition?) {
    self.records = records
    self.next = next
  }
}

/// The state of one ap replica in the log when the log is opened.
package struct RecoveredPartition: Hashable, Sendable {
  package var partition: PartitionID
  /// The replica no longer needs its records before this log position (`LogStore.release`), so a
  /// replay must not start earlier. The replica may have released more before the restart.
  package var releasedBefore: LogPosition
  /// Position of the replica's first record at or after `releasedBefore`, or `nil` if there is
  /// none.
  package var neededFrom: LogPosition?

  package init(
    partition: PartitionID, releasedBefore: LogPosition, neededFrom: LogPosition?
  ) {
    self.partition = partition
    self.releasedBefore = releasedBefore
    self.neededFrom = neededFrom
  }
}

/// How much of the log one replica keeps from being recycled.
package struct LogRetention: Hashable, Sendable {
  /// Position of the first record that the replica still needs, or `nil` if it needs none.
  package var neededFrom: LogPosition?
  /// Bytes from `neededFrom` to the end of the log. This replica keeps them from being recycled.
  package var heldBytes: Int
  /// The part of `heldBytes` that is taken up by the replica's own records.
  package var ownBytes: Int

  package init(neededFrom: LogPosition?, heldBytes: Int, ownBytes: Int) {
    self.neededFrom = neededFrom
    self.heldBytes = heldBytes
    self.ownBytes = ownBytes
  }
}
