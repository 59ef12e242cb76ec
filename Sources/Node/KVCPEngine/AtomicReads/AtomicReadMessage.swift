package import KVBase
package import KVCommand
package import KVSaga

/// A message of an atomic read to a partition's leader. No log stores it. See
/// Sources/Node/KVCPEngine/AtomicReads/README.md.
package struct AtomicReadMessage: Hashable, Sendable {
  /// The state from which a part was read.
  package struct View: Hashable, Sendable {
    package let index: LogIndex
    /// The earliest deadline of the records that were read, apart from those in `expiring`.
    package let deadline: ExpiryDeadline

    package init(index: LogIndex, deadline: ExpiryDeadline) {
      self.index = index
      self.deadline = deadline
    }
  }

  /// A record that is about to expire, with its deadline. A `result` has that by the leader's
  /// wall clock, and the other steps as the coordinator has corrected it.
  package struct Expiring: Hashable, Sendable {
    package let key: Bytes
    package let wallMilliseconds: UInt64

    package init(key: Bytes, wallMilliseconds: UInt64) {
      self.key = key
      self.wallMilliseconds = wallMilliseconds
    }
  }

  package enum Step: Hashable, Sendable {
    /// The first round. The participant first completes the releases of the given runs.
    case read(Transaction, releasing: [SagaRun])
    /// The second round.
    case check(View, Footprint)
    /// Replaces or removes the reader's entry in `KeyHolds`.
    case hold(Footprint?, isParticipant: Bool)
    /// Ends the tracking of an attempt.
    case forget
    /// The others are responses.
    case result(PartitionID, View, PartVote, releasing: [SagaRun])
    case checked(PartitionID, isIntact: Bool, locking: [SagaRun])
    /// The bytes are an error reply. The coordinator asks again.
    case declined(PartitionID, reply: Bytes)
  }

  /// The term of the coordinator's leader and a counter make the number of each attempt unique.
  package let attempt: RunID
  package let step: Step
  /// Whether the participant must confirm its leadership even if it has a lease.
  package var isQuorum: Bool = false
  /// The time since the read arrived, or 0 in its first attempt.
  package var ageMilliseconds: UInt16 = 0
  /// A `result` lists these records, a `check` asks about them, and `checked` has those that are
  /// gone. The list is empty before `ClusterVersion.sixth`.
  package var expiring: [Expiring] = []
  /// The leader's wall clock, if a `result` lists expiring records.
  package var clockMilliseconds: UInt64 = 0
  /// The `ExpiringRecords.round` of a check and of its response. Only round 0 ends the tracking.
  package var round: UInt8 = 0

  package init(_ attempt: RunID, _ step: Step) {
    self.attempt = attempt
    self.step = step
  }

  var age: TimeAmount { .milliseconds(UInt64(ageMilliseconds)) }

  /// Encoding: the attempt, u8 `isQuorum`, u16 age, u8 kind from 1 in the order of the cases, and
  /// the associated values. A view has two u64, and a list has a u32 count. The u8 round and the
  /// expiring records follow, unless the round is 0 and the list is empty. A `result` then ends
  /// with the u64 clock.
  package var encoded: Bytes {
    var writer = ByteWriter(capacity: 128)
    func append(_ view: View) {
      writer.append(view.index.rawValue)
      writer.append(view.deadline)
    }
    func append(_ runs: [SagaRun]) { writer.append(list: runs) { $0.encode(into: &$1) } }
    attempt.encode(into: &writer)
    writer.append(isQuorum)
    writer.append(ageMilliseconds)
    switch step {
    case .read(let part, let runs):
      writer.append(UInt8(1))
      part.encode(into: &writer)
      append(runs)
    case .check(let view, let keys):
      writer.append(UInt8(2))
      append(view)
      keys.encode(into: &writer)
    case .hold(let keys, let isParticipant):
      writer.append(UInt8(3))
      writer.append(keys != nil)
      keys?.encode(into: &writer)
      writer.append(isParticipant)
    case .forget: writer.append(UInt8(4))
    case .result(let partition, let view, let result, let runs):
      writer.append(UInt8(5))
      writer.append(partition.rawValue)
      append(view)
      result.encode(into: &writer)
      append(runs)
    case .checked(let partition, let isIntact, let runs):
      writer.append(UInt8(6))
      writer.append(partition.rawValue)
      writer.append(isIntact)
      append(runs)
    case .declined(let partition, let reply):
      writer.append(UInt8(7))
      writer.append(partition.rawValue)
      writer.append(sized: reply)
    }
    guard round > 0 || !expiring.isEmpty else { return writer.take() }
    writer.append(round)
    writer.append(list: expiring) { record, writer in
      writer.append(short: record.key)
      writer.append(record.wallMilliseconds)
    }
    if case .result = step { writer.append(clockMilliseconds) }
    return writer.take()
  }

  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    func view() throws(WireError) -> View {
      View(index: LogIndex(try reader.read(UInt64.self)), deadline: try reader.readDeadline())
    }
    func runs() throws(WireError) -> [SagaRun] { try reader.readList(SagaRun.init(from:)) }
    attempt = try RunID(from: &reader)
    isQuorum = try reader.readBool()
    ageMilliseconds = try reader.read()
    switch try reader.read(UInt8.self) {
    case 1:
      let part = try Transaction(from: &reader)
      guard part.isReadOnly else { throw .invalid("atomic read: it has a write") }
      step = .read(part, releasing: try runs())
    case 2: step = .check(try view(), try Footprint(from: &reader))
    case 3:
      let keys: Footprint? = try reader.readBool() ? try Footprint(from: &reader) : nil
      step = .hold(keys, isParticipant: try reader.readBool())
    case 4: step = .forget
    case 5:
      step = .result(
        try PartitionID(from: &reader), try view(), try PartVote(from: &reader),
        releasing: try runs())
    case 6:
      step = .checked(
        try PartitionID(from: &reader), isIntact: try reader.readBool(), locking: try runs())
    case 7:
      let partition = try PartitionID(from: &reader)
      let reply: Bytes = try reader.readSized(limit: Limits.metadataBytes, what: "reply")
      step = .declined(partition, reply: reply)
    case let kind: throw .unknownValue(what: "step of an atomic read", value: UInt64(kind))
    }
    guard !reader.isAtEnd else { return }
    round = try reader.read()
    expiring = try reader.readList(limit: TransactionLimits.visitedRecords) {
      reader throws(WireError) in
      Expiring(key: try reader.readKey().detached(), wallMilliseconds: try reader.read())
    }
    if case .result = step { clockMilliseconds = try reader.read() }
    try reader.finish()
  }
}
