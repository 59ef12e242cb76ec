package import KVBase
internal import KVCommand

/// The stored form of a saga record. A "run" is one attempt at all steps. The fields are, in order:
///
/// - u8 format version, u8 outcome (0 if not ended), u64 end time, u64 index of the first run
/// - the ID, u64 digest, the title (short string), u8 step count, the steps
/// - the age, the current run, u32 number of runs, u8 steps reached, u8 `isIncomplete`
/// - the results, the compensation cause, the state, u8 event count, the events
/// - from format version 2, the u32 mask of the steps that were left in place
/// - from format version 3, the u32 mask of the steps whose compensation broke their bounds
/// - in format version 4, the `SagaStage`, u8 `isRestored`, u8 `isSuspect`, the starter (short
///   string), and for each step the u64 version of its reversal
///
/// An absent result or cause is encoded as u8 0. A record has the lowest format version that can
/// hold it. Format 2 needs `ClusterVersion.second`, format 3 needs `ClusterVersion.fourth`, and
/// format 4 needs `ClusterVersion.sixth`.
///
/// An unfinished saga has no end time, and readers ignore that field. From `ClusterVersion.sixth`
/// on, it holds the state of a restart: u32 `isExact` (0 or 1) and the u32 mask of the kept steps.
/// Clients decode these records themselves, so only a saga with stages may have format 4.
extension SagaRecord {
  private var format: UInt8 {
    if isStaged { return 4 }
    if outOfBounds != 0 || operations.contains(where: \.isExtended) { return 3 }
    return leftInPlace != 0 ? 2 : 1
  }

  /// The version that a group needs in order to restore the encoded record.
  package static func requiredVersion(of stored: Bytes) -> ClusterVersion {
    if stored.hasPrefix(Bytes([4])) { return .sixth }
    var reader = ByteReader(stored)
    if let head = try? EndedSaga.Head(from: &reader), !head.hasEnded, head.saga.milliseconds != 0 {
      return .sixth
    }
    return stored.hasPrefix(Bytes([3])) ? .fourth : .second
  }

  package func encode(into writer: inout ByteWriter) {
    let format = format
    writer.append(format)
    writer.append(outcome?.rawValue ?? 0)
    writer.append(isExact ? 1 << 32 | UInt64(kept.mask) : endedMilliseconds)
    writer.append(age.first.index.rawValue)
    id.encode(into: &writer)
    writer.append(digest)
    writer.append(short: title)
    writer.append(UInt8(operations.count))
    for operation in operations { operation.encode(into: &writer) }
    age.encode(into: &writer)
    run.encode(into: &writer)
    writer.append(UInt32(runs))
    writer.append(UInt8(reached))
    writer.append(isIncomplete)
    for result in results {
      writer.append(result != nil)
      result?.encode(into: &writer)
    }
    SagaStateFormat.encode(cause, into: &writer)
    SagaStateFormat.encode(state, into: &writer)
    writer.append(UInt8(events.count))
    for event in events { event.encode(into: &writer) }
    if format >= 2 { writer.append(leftInPlace) }
    if format >= 3 { writer.append(outOfBounds) }
    guard isStaged else { return }
    stage.encode(into: &writer)
    writer.append(isRestored)
    writer.append(isSuspect)
    writer.append(short: starter)
    for version in reversals { writer.append(version.rawValue) }
  }

  package var encoded: Bytes {
    var writer = ByteWriter()
    encode(into: &writer)
    return writer.take()
  }

  /// Adapts the steps of a saga to other keyspace IDs. A repeated request still matches.
  package mutating func moveSteps(_ move: (inout SagaOperation) -> Void) {
    for at in operations.indices { move(&operations[at]) }
    digest = Self.movedDigest(title: title, operations)
  }

  /// An ended saga has lost its values, so this digest omits them. It is inverted, or it would
  /// equal the ordinary digest of a plan without values.
  static func movedDigest(title: String, _ steps: [SagaOperation]) -> UInt64 {
    ~SagaPlan(createdMilliseconds: 0, title: title, steps: steps.map(\.withoutValues)).digest
  }

  /// Whether only a saga with stages can be in this state.
  private var needsStages: Bool {
    if case .ending(let ending) = state { ending.next != nil } else { wait != nil }
  }

  /// Decodes a record that occupies all of `bytes`.
  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    let head = try EndedSaga.Head(from: &reader)
    id = head.saga.id
    digest = head.saga.digest
    if head.hasEnded {
      endedMilliseconds = head.saga.milliseconds
    } else if head.saga.milliseconds != 0 {
      guard head.saga.milliseconds >> 32 == 1 else { throw .invalid("saga record: restart state") }
      isExact = true
      kept.mask = UInt32(truncatingIfNeeded: head.saga.milliseconds)
    }
    title = try reader.readText(limit: Limits.metadataBytes, what: "saga title")
    operations = try reader.readSagaOperations()
    age = try SagaAge(from: &reader)
    run = try SagaRun(from: &reader)
    runs = Int(try reader.read(UInt32.self))
    reached = Int(try reader.read(UInt8.self))
    isIncomplete = try reader.readBool()
    results = []
    for _ in operations {
      results.append(try reader.readBool() ? try CommandResult(from: &reader) : nil)
    }
    cause = try SagaStateFormat.cause(from: &reader)
    state = try SagaStateFormat.state(from: &reader, steps: operations.count)
    for _ in 0..<(try reader.read(UInt8.self)) { events.append(try SagaEvent(from: &reader)) }
    if head.format >= 2 { leftInPlace = try reader.read(UInt32.self) }
    if head.format >= 3 { outOfBounds = try reader.read(UInt32.self) }
    isStaged = operations.contains(where: \.needsStages)
    if head.format >= 4 {
      stage = try SagaStage(from: &reader, steps: operations.count)
      isRestored = try reader.readBool()
      isSuspect = try reader.readBool()
      starter = try reader.readShort(limit: Limits.metadataBytes, what: "user name")
      for _ in operations { reversals.append(LogIndex(try reader.read(UInt64.self))) }
    }
    try reader.finish()
    guard reached <= operations.count else {
      throw .invalid("saga record: the count of started steps exceeds the number of steps")
    }
    guard kept.mask >> reached == 0 else {
      throw .invalid("saga record: a step that has not started is kept")
    }
    guard head.hasEnded == (outcome != nil), head.saga.first == age.first.index,
      format <= head.format, isStaged || head.format < 4 && !needsStages
    else {
      throw .invalid("saga record: the header is inconsistent with the body")
    }
  }
}

/// The summary of an ended saga that its coordinator keeps in memory. The rest is in the stored
/// record.
package struct EndedSaga: Hashable, Sendable {
  package var id: SagaID
  package var digest: UInt64
  /// The timestamp of the log entry that ended the saga.
  package var milliseconds: UInt64
  /// Index of the log entry that started the saga.
  package var first: LogIndex
  /// `nil` if the saga needs no `SagaReceipt`.
  var details: SagaReceipt.Details?
  var isResolved: Bool = false

  /// The header of a stored saga record.
  fileprivate struct Head {
    var saga: EndedSaga
    var hasEnded: Bool
    var format: UInt8

    init(from reader: inout ByteReader) throws(WireError) {
      format = try reader.read(UInt8.self)
      guard (1...4).contains(format) else {
        throw .unknownValue(what: "saga record format version", value: UInt64(format))
      }
      let outcome: UInt8 = try reader.read()
      hasEnded = outcome > 0
      let milliseconds = try reader.read(UInt64.self)
      let first = LogIndex(try reader.read(UInt64.self))
      let id = try SagaID(from: &reader)
      saga = EndedSaga(
        id: id, digest: try reader.read(UInt64.self), milliseconds: milliseconds, first: first)
      saga.isResolved = outcome == SagaRecord.Outcome.resolved.rawValue
    }
  }

  /// Reads the summary from an encoded saga record. Returns `nil` if the saga has not ended.
  package static func read(_ record: Bytes) throws(WireError) -> EndedSaga? {
    var reader = ByteReader(record)
    let head = try Head(from: &reader)
    guard head.hasEnded else { return nil }
    var saga = head.saga
    saga.id.name = saga.id.name.detached()
    let title: String = try reader.readText(limit: Limits.metadataBytes, what: "saga title")
    if !saga.id.isGenerated(for: title) {
      saga.details = SagaReceipt.Details(try SagaRecord(decoding: record))
    }
    return saga
  }

  init(id: SagaID, digest: UInt64, milliseconds: UInt64, first: LogIndex) {
    self.id = id
    self.digest = digest
    self.milliseconds = milliseconds
    self.first = first
  }

  init(_ record: SagaRecord) {
    self.init(
      id: record.id, digest: record.digest, milliseconds: record.endedMilliseconds,
      first: record.age.first.index)
    details = SagaReceipt.Details(record)
    isResolved = record.outcome == .resolved
  }
}
