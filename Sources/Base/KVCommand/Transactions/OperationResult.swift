package import KVBase

/// The state of a lease.
package struct LeaseState: Hashable, Sendable {
  /// The time to live that the grant and each renewal give it.
  package var milliseconds: UInt64
  /// The group's elapsed time at which it ends.
  package var deadline: ExpiryDeadline

  package init(milliseconds: UInt64, deadline: ExpiryDeadline) {
    self.milliseconds = milliseconds
    self.deadline = deadline
  }
}

/// The result of one `TransactionOperation`.
package enum OperationResult: Hashable, Sendable {
  /// For `get`. The record includes its deadline and its lease.
  case record(Record?)
  /// For `range`. `more` is true if the range has records beyond the limit.
  case page([ScannedRecord], more: Bool)
  /// For `mutate`.
  case mutated(CommandResult)
  /// The number of records that `deleteRange` deleted, or that `setLifetime` found.
  case count(UInt32)
  /// For the operations on leases. `nil` if the lease had ended before.
  case lease(LeaseState?)

  /// The version of a mutation, if it is known.
  package var writtenVersion: LogIndex? {
    switch self {
    case .mutated(.written(let version)), .mutated(.deleted(_, let version)),
      .mutated(.added(_, let version)), .mutated(.appended(_, let version)):
      version == .zero ? nil : version
    default: nil
    }
  }

  /// Changes each returned record. The key is `nil` for that of a `get`.
  package mutating func updateRecords(_ update: (_ key: Bytes?, inout Record) -> Void) {
    if case .record(var record?) = self {
      update(nil, &record)
      self = .record(record)
    } else if case .page(var records, let more) = self {
      for at in records.indices { update(records[at].key, &records[at].record) }
      self = .page(records, more: more)
    }
  }

  /// Replaces a version in a mutation's result, and in the records that `includes` accepts.
  package mutating func replaceVersion(
    _ old: LogIndex, by new: LogIndex, where includes: (Bytes) -> Bool = { _ in true }
  ) {
    switch self {
    case .mutated(.written(old)): self = .mutated(.written(version: new))
    case .mutated(.deleted(let was, old)): self = .mutated(.deleted(existed: was, version: new))
    case .mutated(.added(let sum, old)): self = .mutated(.added(value: sum, version: new))
    case .mutated(.appended(let size, old)): self = .mutated(.appended(length: size, version: new))
    default: updateRecords { if $1.version == old, $0.map(includes) != false { $1.version = new } }
    }
  }

  /// Encoding: u8 kind, from 1 in the order of the cases, and the associated values. A u8 precedes
  /// each optional value. A record is u64 version, u64 deadline, u64 lease, value (u32 length,
  /// bytes). A page is u8 more, u32 count, and each key (u16 length, bytes) with its record.
  func encode(into writer: inout ByteWriter) {
    switch self {
    case .record(let record):
      writer.append(UInt8(1))
      writer.append(record != nil)
      if let record { Self.encode(record, into: &writer) }
    case .page(let records, let more):
      writer.append(UInt8(2))
      writer.append(more)
      writer.append(UInt32(records.count))
      for scanned in records {
        writer.append(short: scanned.key)
        Self.encode(scanned.record, into: &writer)
      }
    case .mutated(let result):
      writer.append(UInt8(3))
      result.encode(into: &writer)
    case .count(let count):
      writer.append(UInt8(4))
      writer.append(count)
    case .lease(let state):
      writer.append(UInt8(5))
      writer.append(state != nil)
      guard let state else { return }
      writer.append(state.milliseconds)
      writer.append(state.deadline)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    switch try reader.read(UInt8.self) {
    case 1: self = .record(try reader.readBool() ? try Self.record(from: &reader) : nil)
    case 2:
      let more = try reader.readBool()
      let count = try reader.readCount(limit: Limits.pageRecords, minimumSize: 31, what: "records")
      var records: [ScannedRecord] = []
      for _ in 0..<count {
        let key = try reader.readKey()
        records.append(ScannedRecord(key: key, record: try Self.record(from: &reader)))
      }
      self = .page(records, more: more)
    case 3: self = .mutated(try CommandResult(nestedIn: &reader))
    case 4: self = .count(try reader.read(UInt32.self))
    case 5:
      var state: LeaseState?
      if try reader.readBool() {
        let milliseconds = try reader.read(UInt64.self)
        state = LeaseState(milliseconds: milliseconds, deadline: try reader.readDeadline())
      }
      self = .lease(state)
    case let kind: throw .unknownValue(what: "operation result", value: UInt64(kind))
    }
  }

  private static func encode(_ record: Record, into writer: inout ByteWriter) {
    writer.append(record.version.rawValue)
    writer.append(record.deadline)
    writer.append(record.anyLease)
    writer.append(sized: record.value)
  }

  private static func record(from reader: inout ByteReader) throws(WireError) -> Record {
    var record = Record(version: LogIndex(try reader.read(UInt64.self)), value: Bytes())
    record.deadline = try reader.readDeadline()
    record.lease = try reader.read(UInt64.self)
    record.value = try reader.readStoredValue()
    return record
  }
}
