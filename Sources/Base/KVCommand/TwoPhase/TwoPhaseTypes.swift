package import KVBase

/// Identifies a *run*, which is one attempt at a transaction across partitions.
package struct RunID: Hashable, Sendable, CustomStringConvertible {
  package let coordinator: PartitionID
  /// The version of the run's first entry in the coordinator's log.
  package let number: LogIndex

  package init(coordinator: PartitionID, number: LogIndex) {
    self.coordinator = coordinator
    self.number = number
  }

  package var description: String { "\(coordinator.rawValue)-\(number.rawValue)" }

  /// Encoding: u16 coordinator, u64 number.
  package func encode(into writer: inout ByteWriter) {
    writer.append(coordinator.rawValue)
    writer.append(number.rawValue)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    coordinator = try PartitionID(from: &reader)
    number = LogIndex(try reader.read(UInt64.self))
  }
}

/// The last step of a run, when the decision of another run of its coordinator carries it.
package struct RunEnd: Hashable, Sendable {
  /// See `RunID.number`.
  package let number: LogIndex
  package let result: CommandResult

  package init(_ number: LogIndex, result: CommandResult) {
    self.number = number
    self.result = result
  }

  /// Encoding: u64 number, and the result.
  func encode(into writer: inout ByteWriter) {
    writer.append(number.rawValue)
    result.encode(into: &writer)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    number = LogIndex(try reader.read(UInt64.self))
    result = try CommandResult(from: &reader)
  }
}

/// Names an entry of a partition by its log index or by its version.
package struct PartitionMark: Hashable, Sendable {
  package let partition: PartitionID
  package var position: LogIndex

  package init(_ partition: PartitionID, at position: LogIndex) {
    self.partition = partition
    self.position = position
  }

  /// Encoding: u16 partition, u64 position.
  func encode(into writer: inout ByteWriter) {
    writer.append(partition.rawValue)
    writer.append(position.rawValue)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    partition = try PartitionID(from: &reader)
    position = LogIndex(try reader.read(UInt64.self))
  }
}

/// A participant's evaluation of its prepared part.
package struct PartVote: Hashable, Sendable {
  /// The version of the entry that prepared the part.
  package var version: LogIndex
  /// Whether the part's comparisons hold.
  package var holds: Bool
  /// The result of each branch. The records that a branch has written have version 0.
  package var then: CommandResult
  package var otherwise: CommandResult

  package init(version: LogIndex, holds: Bool, then: CommandResult, otherwise: CommandResult) {
    self.version = version
    self.holds = holds
    self.then = then
    self.otherwise = otherwise
  }

  /// Encoding: u64 version, u8 holds, and both results.
  package func encode(into writer: inout ByteWriter) {
    writer.append(version.rawValue)
    writer.append(holds)
    then.encode(into: &writer)
    otherwise.encode(into: &writer)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    version = LogIndex(try reader.read(UInt64.self))
    holds = try reader.readBool()
    then = try CommandResult(from: &reader)
    otherwise = try CommandResult(from: &reader)
  }
}

/// The decision to write one branch of a run.
package struct RunCommit: Hashable, Sendable {
  package let succeeded: Bool
  /// The parts that the branch writes, each with the version of its vote. A delayed message can
  /// prepare a part again after its finish. That copy has another version, so it is discarded.
  package let writers: [PartitionMark]

  package init(succeeded: Bool, writers: [PartitionMark]) {
    self.succeeded = succeeded
    self.writers = writers
  }

  /// Encoding: u8 whether there is a commit, u8 succeeded, and the writers with a u32 count.
  package static func encode(_ commit: RunCommit?, into writer: inout ByteWriter) {
    writer.append(commit != nil)
    guard let commit else { return }
    writer.append(commit.succeeded)
    writer.append(list: commit.writers) { $0.encode(into: &$1) }
  }

  package static func decode(from reader: inout ByteReader) throws(WireError) -> RunCommit? {
    guard try reader.readBool() else { return nil }
    return RunCommit(
      succeeded: try reader.readBool(),
      writers: try reader.readList(limit: TwoPhaseLimits.partitions, PartitionMark.init(from:)))
  }
}
