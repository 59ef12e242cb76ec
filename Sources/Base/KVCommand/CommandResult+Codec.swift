package import KVBase

extension CommandResult {
  /// Encoding: u8 kind, then the fields of that kind.
  package func encode(into writer: inout ByteWriter) {
    func append(_ kind: UInt8, _ field: some FixedWidthInteger & BitwiseCopyable) {
      writer.append(kind)
      writer.append(field)
    }
    func append(_ kind: UInt8, short bytes: Bytes) {
      writer.append(kind)
      writer.append(short: bytes)
    }
    switch self {
    case .written(let version): append(1, version.rawValue)
    case .deleted(let existed, let version):
      writer.append(UInt8(2))
      writer.append(existed)
      writer.append(version.rawValue)
    case .added(let value, let version):
      writer.append(UInt8(3))
      writer.append(value)
      writer.append(version.rawValue)
    case .conditionFailed(let current): append(4, current.rawValue)
    case .outOfBounds(let current): append(5, current)
    case .notAnInteger: writer.append(UInt8(6))
    case .keyspaceDropped: writer.append(UInt8(7))
    case .sessionExpired(let renewAt): append(8, renewAt)
    case .sequenceTooLow: writer.append(UInt8(9))
    case .tooManyUnacknowledged: writer.append(UInt8(10))
    case .done: writer.append(UInt8(11))
    case .keyspace(let descriptor):
      writer.append(UInt8(12))
      descriptor.encode(into: &writer)
    case .keyspaceExists(let descriptor):
      writer.append(UInt8(13))
      descriptor.encode(into: &writer)
    case .noSuchKeyspace: writer.append(UInt8(14))
    case .tooManyKeyspaces: writer.append(UInt8(15))
    case .invalidName: writer.append(UInt8(16))
    case .directoryIDConflict(let recorded): append(17, recorded)
    case .appended(let length, let version):
      writer.append(UInt8(18))
      writer.append(length)
      writer.append(version.rawValue)
    case .valueTooLong(let current): append(19, current)
    case .createdAhead(let renewAt): append(20, renewAt)
    case .busy: writer.append(UInt8(34))
    case .sequenceReused: writer.append(UInt8(21))
    case .locked(let saga): append(22, short: saga)
    case .sagaRefused(let refusal): append(23, refusal.rawValue)
    case .reported(let bytes): append(35, short: bytes)
    case .declined(let reason): append(36, short: reason)
    case .invalidResult(let field): append(37, short: field)
    case .memberRefused(let refusal): append(25, refusal.rawValue)
    case .sagaAhead(let milliseconds): append(24, milliseconds)
    case .restoreRefused(let refusal): append(27, refusal.rawValue)
    case .accessRefused(let refusal): append(28, refusal.rawValue)
    case .transaction(let result):
      writer.append(UInt8(29))
      result.encode(into: &writer)
    case .transactionFailed(let succeeded, let operation, let result):
      writer.append(raw: [30, succeeded ? 1 : 0, operation] as [UInt8])
      result.encode(into: &writer)
    case .transactionRefused(let refusal): append(31, refusal.rawValue)
    case .history(let reply):
      writer.append(UInt8(32))
      reply.encode(into: &writer)
    case .redis(let result):
      writer.append(UInt8(33))
      result.encode(into: &writer)
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    switch try reader.read(UInt8.self) {
    case 29: self = .transaction(try TransactionResult(from: &reader))
    case 30:
      let succeeded = try reader.readBool()
      let operation = try reader.read(UInt8.self)
      self = .transactionFailed(
        succeeded: succeeded, operation: operation, try CommandResult(nestedIn: &reader))
    case 32: self = .history(try HistoryReply(from: &reader))
    case 33: self = .redis(try RedisResult(from: &reader))
    case let kind: try self.init(kind, from: &reader)
    }
  }

  /// Decodes a result that does not contain other results.
  init(nestedIn reader: inout ByteReader) throws(WireError) {
    try self.init(try reader.read(UInt8.self), from: &reader)
  }

  private init(_ kind: UInt8, from reader: inout ByteReader) throws(WireError) {
    switch kind {
    case 1: self = .written(version: LogIndex(try reader.read(UInt64.self)))
    case 2:
      let existed = try reader.readBool()
      self = .deleted(existed: existed, version: LogIndex(try reader.read(UInt64.self)))
    case 3:
      let value = try reader.read(Int64.self)
      self = .added(value: value, version: LogIndex(try reader.read(UInt64.self)))
    case 4: self = .conditionFailed(current: LogIndex(try reader.read(UInt64.self)))
    case 5: self = .outOfBounds(current: try reader.read(Int64.self))
    case 6: self = .notAnInteger
    case 7: self = .keyspaceDropped
    case 8: self = .sessionExpired(renewAt: try reader.read(UInt64.self))
    case 9: self = .sequenceTooLow
    case 10: self = .tooManyUnacknowledged
    case 11: self = .done
    case 12: self = .keyspace(try KeyspaceDescriptor(from: &reader))
    case 13: self = .keyspaceExists(try KeyspaceDescriptor(from: &reader))
    case 14: self = .noSuchKeyspace
    case 15: self = .tooManyKeyspaces
    case 16: self = .invalidName
    case 17: self = .directoryIDConflict(recorded: try reader.read(UInt64.self))
    case 18:
      let length = try reader.read(UInt32.self)
      self = .appended(length: length, version: LogIndex(try reader.read(UInt64.self)))
    case 19: self = .valueTooLong(current: try reader.read(UInt32.self))
    case 20: self = .createdAhead(renewAt: try reader.read(UInt64.self))
    case 21: self = .sequenceReused
    case 22: self = .locked(saga: try reader.readShort(limit: Limits.sagaIDBytes, what: "saga"))
    case 23:
      let raw = try reader.read(UInt8.self)
      guard let refusal = SagaRefusal(rawValue: raw) else {
        throw .unknownValue(what: "saga rejection reason", value: UInt64(raw))
      }
      self = .sagaRefused(refusal)
    case 25:
      let refusal: MemberRefusal = try reader.readCase(what: "membership rejection reason")
      self = .memberRefused(refusal)
    case 24: self = .sagaAhead(milliseconds: try reader.read(UInt64.self))
    case 27: self = .restoreRefused(try RestoreRefusal(from: &reader))
    case 28: self = .accessRefused(try AccessRefusal(from: &reader))
    case 31: self = .transactionRefused(try TransactionRefusal(from: &reader))
    case 34: self = .busy
    case 35: self = .reported(try reader.readShort(limit: 4 * Limits.taskDataBytes, what: "task"))
    case 36: self = .declined(try reader.readShort(limit: Limits.taskReasonBytes, what: "reason"))
    case 37:
      self = .invalidResult(field: try reader.readShort(limit: SagaQueue.nameBytes, what: "field"))
    default: throw .unknownValue(what: "result", value: UInt64(kind))
    }
  }
}
