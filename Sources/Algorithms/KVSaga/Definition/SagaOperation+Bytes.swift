package import KVBase
internal import KVCommand

/// The encoding of a saga step: the name (short string), u32 keyspace, the key (short string), the
/// mutation with its kind, u8 role, u8 flags, u32 timeout in milliseconds, and then the optional
/// fields in flag order. The flags are:
///
/// - 1: the step takes a lock
/// - 2: a later step replaces the key's value
/// - 4: the compensating mutation follows
/// - 8: the computed `value` follows
/// - 16: u8 retries and the u32 first retry delay in milliseconds follow
/// - 32: the key is in an ap keyspace
/// - 64: the condition, u8 `isCheck` and the u64 time to live in milliseconds follow
/// - 128: the step is kept
///
/// The role has three more flags. 16 marks a free write. 32 announces an `OutsideStep`, and 64 a
/// context (short string), which directly follow the role.
extension SagaOperation {
  package func encode(into writer: inout ByteWriter) {
    writer.append(short: name)
    writer.append(keyspace.rawValue)
    writer.append(short: key)
    mutation.encodeWithKind(into: &writer)
    writer.append(
      role.rawValue | (isFree ? 16 : 0) | (outside == nil ? 0 : 32) | (context == nil ? 0 : 64))
    outside?.encode(into: &writer)
    if let context { writer.append(short: context) }
    var flags: UInt8 = takesLock ? 1 : 0
    if isReplacedLater { flags |= 2 }
    if case .mutation = compensation { flags |= 4 }
    if value != nil { flags |= 8 }
    if retries > 0 { flags |= 16 }
    if isAP { flags |= 32 }
    if isExtended { flags |= 64 }
    if isKept { flags |= 128 }
    writer.append(flags)
    writer.append(timeoutMilliseconds)
    if case .mutation(let mutation) = compensation { mutation.encodeWithKind(into: &writer) }
    value?.encode(into: &writer)
    if retries > 0 {
      writer.append(retries)
      writer.append(retryMilliseconds)
    }
    if isExtended {
      condition.encode(into: &writer)
      writer.append(isCheck)
      writer.append(timeToLiveMilliseconds)
    }
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let name = try reader.readText(limit: Limits.metadataBytes, what: "step name")
    let keyspace = KeyspaceID(try reader.read(UInt32.self))
    let key = try reader.readKey()
    let mutation = try KeyMutation(withKindFrom: &reader)
    let kind: UInt8 = try reader.read()
    guard let role = Role(rawValue: kind & ~(16 | 32 | 64)) else {
      throw .unknownValue(what: "saga step role", value: UInt64(kind))
    }
    let outside: OutsideStep? = kind & 32 == 0 ? nil : try OutsideStep(from: &reader)
    let context: Bytes? =
      kind & 64 == 0 ? nil : try reader.readShort(limit: Int(UInt16.max), what: "context")
    let flags = try reader.read(UInt8.self)
    self.init(
      keyspace, key, mutation, role: role, takesLock: flags & 1 != 0,
      isReplacedLater: flags & 2 != 0)
    self.name = name
    self.outside = outside
    self.context = context
    isFree = kind & 16 != 0
    timeoutMilliseconds = try reader.read(UInt32.self)
    if flags & 4 != 0 { compensation = .mutation(try KeyMutation(withKindFrom: &reader)) }
    if flags & 8 != 0 { value = try SagaValue(from: &reader) }
    if flags & 16 != 0 {
      retries = try reader.read(UInt8.self)
      retryMilliseconds = try reader.read(UInt32.self)
    }
    isAP = flags & 32 != 0
    isKept = flags & 128 != 0
    guard flags & 64 != 0 else { return }
    condition = try Condition(from: &reader)
    isCheck = try reader.readBool()
    timeToLiveMilliseconds = try reader.read(UInt64.self)
    if case .ifValue = condition { throw .invalid("saga step: only 'cas' can compare a value") }
    // A flag without a field would pass the version checks, and older builds cannot decode it.
    guard isExtended, timeToLiveMilliseconds <= TransactionLimits.timeToLive.upperBound,
      !isCheck || mutation == .put(value: Bytes()) && value == nil
    else { throw .invalid("saga step: its condition or time to live") }
  }
}

extension SagaRun {
  /// Encoding: u32 coordinator group, u64 index.
  package func encode(into writer: inout ByteWriter) {
    writer.append(coordinator.rawValue)
    writer.append(index.rawValue)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let coordinator = GroupID(try reader.read(UInt32.self))
    self.init(coordinator: coordinator, index: LogIndex(try reader.read(UInt64.self)))
  }
}

extension SagaID {
  /// Encoding: u64 creation time, then the name as a short string.
  package func encode(into writer: inout ByteWriter) {
    writer.append(createdMilliseconds)
    writer.append(short: name)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let created = try reader.read(UInt64.self)
    let name = try reader.readShort(limit: Limits.sagaIDBytes, what: "saga ID")
    self.init(createdMilliseconds: created, name: name)
  }
}

extension SagaAge {
  /// Encoding: u64 milliseconds, then the `SagaRun` of the saga's first attempt.
  package func encode(into writer: inout ByteWriter) {
    writer.append(milliseconds)
    first.encode(into: &writer)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let milliseconds = try reader.read(UInt64.self)
    self.init(milliseconds: milliseconds, first: try SagaRun(from: &reader))
  }
}
