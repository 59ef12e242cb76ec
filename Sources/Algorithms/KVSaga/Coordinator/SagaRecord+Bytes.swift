package import KVBase
internal import KVCommand

/// u8 version 1, u8 outcome (0: it has not ended), u64 end, u64 index of the first run, id, u64
/// digest, short title, u8 count of steps and those, age, run, u32 runs, u8 reached, u8 whether it
/// is incomplete, the results, the cause, the state, u8 count of events and those. A result, as a
/// cause, is u8 0 where there is none.
extension SagaRecord {
  package func encode(into writer: inout ByteWriter) {
    writer.append(UInt8(1))
    writer.append(outcome?.rawValue ?? 0)
    writer.append(endedMilliseconds)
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
  }

  /// The whole of `bytes`.
  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    let head = try EndedSaga.Head(from: &reader)
    id = head.saga.id
    digest = head.saga.digest
    endedMilliseconds = head.saga.milliseconds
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
    try reader.finish()
    guard reached <= operations.count else { throw .invalid("saga: it reached too many steps") }
    guard head.hasEnded == (outcome != nil), head.saga.first == age.first.index else {
      throw .invalid("saga: its beginning does not fit the rest")
    }
  }
}

/// What a home keeps in memory of a saga that has ended. The rest is in its record.
package struct EndedSaga: Hashable, Sendable {
  package var id: SagaID
  package var digest: UInt64
  /// Log time of its end.
  package var milliseconds: UInt64
  /// Of the entry that began it.
  package var first: LogIndex

  /// What a record begins with.
  fileprivate struct Head {
    var saga: EndedSaga
    var hasEnded: Bool

    init(from reader: inout ByteReader) throws(WireError) {
      let version = try reader.read(UInt8.self)
      guard version == 1 else { throw .unknownValue(what: "saga version", value: UInt64(version)) }
      hasEnded = try reader.read(UInt8.self) > 0
      let milliseconds = try reader.read(UInt64.self)
      let first = LogIndex(try reader.read(UInt64.self))
      let id = try SagaID(from: &reader)
      saga = EndedSaga(
        id: id, digest: try reader.read(UInt64.self), milliseconds: milliseconds, first: first)
    }
  }

  /// Of a record's bytes; `nil`: the saga has not ended.
  package static func read(_ record: Bytes) throws(WireError) -> EndedSaga? {
    var reader = ByteReader(record)
    let head = try Head(from: &reader)
    guard head.hasEnded else { return nil }
    var saga = head.saga
    saga.id.name = saga.id.name.detached()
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
  }
}
