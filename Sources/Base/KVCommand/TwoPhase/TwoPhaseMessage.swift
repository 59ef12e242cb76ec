package import KVBase

/// A step of a transaction across partitions, as a log entry or as a message to a partition's
/// leader. See Sources/Node/KVCPEngine/TwoPhase/README.md.
package struct TwoPhaseMessage: Hashable, Sendable {
  package indirect enum Step: Hashable, Sendable {
    /// These two are entries of a participant. `isReadOnly` refers to the whole transaction. A
    /// finish without a commit only releases the locks.
    case prepare(Transaction, isReadOnly: Bool)
    case finish(RunCommit?)
    /// These three are entries of the coordinator. A decision without a commit ends the run. The
    /// result `busy` is not stored, so that a retry starts another run.
    case decide(CommandResult, RunCommit?)
    case end(CommandResult)
    /// Asks whether the run still exists, because its part in that partition is prepared.
    case inquiry(PartitionID)
    /// The others are responses to the coordinator's leader, and are never written to a log. A mark
    /// has the log index of the participant's entry.
    case vote(PartitionMark, PartVote)
    /// The participant has not prepared its part, and the transaction has this result.
    case refused(PartitionID, CommandResult)
    /// The participant's leader has not proposed the part. The bytes are the client's error reply.
    case declined(PartitionID, reply: Bytes)
    /// `version` is that of the writes, or 0 if an earlier entry has finished the part.
    case finished(PartitionMark, version: LogIndex)
  }

  package let run: RunID
  package let keyspace: KeyspaceID
  package let step: Step
  /// In a prepare, the time since the coordinator received the transaction. No log stores it.
  package var ageMilliseconds: UInt16 = 0
  /// Whether a prepare is sent together with the others, so that it must not wait for a lock. No
  /// log stores it.
  package var isParallel: Bool = false
  /// Only a decision has them, from `ClusterVersion.sixth` on. They apply even if it does not.
  package var ends: [RunEnd] = []

  private static var endsMarker: UInt8 { 10 }

  package init(_ run: RunID, in keyspace: KeyspaceID, _ step: Step) {
    self.run = run
    self.keyspace = keyspace
    self.step = step
  }

  /// Returns another step of the same run.
  package func with(_ step: Step) -> Self { Self(run, in: keyspace, step) }

  /// Encoding: as in a log entry, the age as a u16 unless it is 0, and u8 1 if `isParallel`.
  package var encoded: Bytes {
    var writer = ByteWriter(capacity: 128)
    encode(into: &writer)
    if ageMilliseconds != 0 { writer.append(ageMilliseconds) }
    if isParallel { writer.append(true) }
    return writer.take()
  }

  /// Encoding: the run, u32 keyspace, u8 kind from 1 in the order of the cases, and the associated
  /// values. Any ends precede the kind, as u8 10 and a list with a u32 count.
  func encode(into writer: inout ByteWriter) {
    run.encode(into: &writer)
    writer.append(keyspace.rawValue)
    if !ends.isEmpty {
      writer.append(Self.endsMarker)
      writer.append(list: ends) { $0.encode(into: &$1) }
    }
    switch step {
    case .prepare(let part, let isReadOnly):
      writer.append(UInt8(1))
      part.encode(into: &writer)
      writer.append(isReadOnly)
    case .finish(let commit):
      writer.append(UInt8(2))
      RunCommit.encode(commit, into: &writer)
    case .decide(let result, let commit):
      writer.append(UInt8(3))
      result.encode(into: &writer)
      RunCommit.encode(commit, into: &writer)
    case .end(let result):
      writer.append(UInt8(4))
      result.encode(into: &writer)
    case .inquiry(let partition):
      writer.append(UInt8(5))
      writer.append(partition.rawValue)
    case .vote(let mark, let vote):
      writer.append(UInt8(6))
      mark.encode(into: &writer)
      vote.encode(into: &writer)
    case .refused(let partition, let result):
      writer.append(UInt8(7))
      writer.append(partition.rawValue)
      result.encode(into: &writer)
    case .declined(let partition, let reply):
      writer.append(UInt8(8))
      writer.append(partition.rawValue)
      writer.append(sized: reply)
    case .finished(let mark, let version):
      writer.append(UInt8(9))
      mark.encode(into: &writer)
      writer.append(version.rawValue)
    }
  }

  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    try self.init(from: &reader)
    if reader.remaining > 1 {
      ageMilliseconds = try reader.read()
      guard ageMilliseconds != 0 else { throw .invalid("age of a transaction") }
    }
    if reader.remaining > 0 {
      isParallel = try reader.readBool()
      guard isParallel else { throw .invalid("flags of a prepare") }
    }
    try reader.finish()
  }

  init(from reader: inout ByteReader) throws(WireError) {
    run = try RunID(from: &reader)
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    var kind: UInt8 = try reader.read()
    if kind == Self.endsMarker {
      ends = try reader.readList(limit: TwoPhaseLimits.carriedEnds, RunEnd.init(from:))
      kind = try reader.read()
      guard !ends.isEmpty, kind == 3 else { throw .invalid("ends of transactions") }
    }
    switch kind {
    case 1: step = .prepare(try Transaction(from: &reader), isReadOnly: try reader.readBool())
    case 2: step = .finish(try RunCommit.decode(from: &reader))
    case 3: step = .decide(try CommandResult(from: &reader), try RunCommit.decode(from: &reader))
    case 4: step = .end(try CommandResult(from: &reader))
    case 5: step = .inquiry(try PartitionID(from: &reader))
    case 6: step = .vote(try PartitionMark(from: &reader), try PartVote(from: &reader))
    case 7: step = .refused(try PartitionID(from: &reader), try CommandResult(from: &reader))
    case 8:
      let partition = try PartitionID(from: &reader)
      let reply = try reader.readSized(limit: Limits.metadataBytes, what: "reply")
      step = .declined(partition, reply: reply)
    case 9:
      let mark = try PartitionMark(from: &reader)
      step = .finished(mark, version: LogIndex(try reader.read(UInt64.self)))
    default: throw .unknownValue(what: "step of a transaction", value: UInt64(kind))
    }
  }
}
