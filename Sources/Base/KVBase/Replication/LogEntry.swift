/// The type of a Raft log entry.
@usableFromInline
package enum EntryKind: UInt8, Sendable {
  /// A new leader's first entry. Committing it also commits all earlier entries (Raft paper §8).
  case noop = 0
  /// A command for the state machine, as defined in the module `KVCommand`.
  case command = 1
  /// A `GroupConfiguration`, which takes effect as soon as it is appended (Raft paper §6).
  case configuration = 2
}

/// One entry of a group's log. The leader adds a header with the term and a timestamp. For a
/// client's command, the payload is the encoded command as the client sent it.
@usableFromInline
package struct LogEntry: Hashable, Sendable {
  @usableFromInline package var index: LogIndex
  @usableFromInline package var term: Term
  @usableFromInline package var kind: EntryKind
  /// The milliseconds on the leader's monotonic clock since its previous entry in this term. Their
  /// sum is the group's elapsed time (Sources/Base/KVBase/README.md). Always 0 before the version
  /// entry of `ClusterVersion.second`.
  @usableFromInline package var elapsedDelta: UInt32 = 0
  /// The entry's timestamp ("log time"), in milliseconds since 1970. It is the leader's clock or
  /// the latest log time that the leader has seen, whichever is later, so it never decreases. A
  /// no-op, or an entry that ends a joint configuration, ignores the clock.
  @usableFromInline package var logTimeMilliseconds: UInt64
  /// The milliseconds by which log time is ahead of the leader's wall clock. It is 0 if the
  /// difference is small, and before the version entry of `ClusterVersion.second`.
  @usableFromInline package var logTimeLead: UInt64 = 0
  @usableFromInline package var payload: Bytes

  @inlinable
  package init(
    index: LogIndex, term: Term, kind: EntryKind, logTimeMilliseconds: UInt64, payload: Bytes
  ) {
    self.index = index
    self.term = term
    self.kind = kind
    self.logTimeMilliseconds = logTimeMilliseconds
    self.payload = payload
  }

  /// A smaller lead of log time over the wall clock is ordinary skew, and entries omit it.
  package static var smallestLeadMilliseconds: UInt64 { 1_000 }

  /// The leader's wall clock when it appended a command, in milliseconds since 1970. Unlike log
  /// time, it may decrease.
  package var wallMilliseconds: UInt64 { logTimeMilliseconds - logTimeLead }

  /// Size in bytes of the entry header, both in the log and in append messages: u32 payload length,
  /// u8 kind, u64 index, u64 term, u64 log time. `elapsedDelta` and `logTimeLead` follow unless
  /// they are 0, and a flag in the kind byte announces each.
  @inlinable package static var headerSize: Int { 29 }
  @inlinable static var deltaFlag: UInt8 { 0x80 }
  @inlinable static var leadFlag: UInt8 { 0x40 }

  @inlinable package var encodedSize: Int {
    Self.headerSize + (elapsedDelta == 0 ? 0 : 4) + (logTimeLead == 0 ? 0 : 8) + payload.count
  }

  /// The encoded kind with the flags of the optional fields.
  @inlinable package var kindAndFlags: UInt8 {
    kind.rawValue | (elapsedDelta == 0 ? 0 : Self.deltaFlag)
      | (logTimeLead == 0 ? 0 : Self.leadFlag)
  }

  @inlinable
  package func encodeOptionalFields(into writer: inout ByteWriter) {
    if elapsedDelta != 0 { writer.append(elapsedDelta) }
    if logTimeLead != 0 { writer.append(logTimeLead) }
  }

  @inlinable
  package func encode(into writer: inout ByteWriter) {
    // Write the header with a single append, because this runs for every entry in the log and in
    // messages.
    unsafe writer.append(fixed: Self.headerSize) { header in
      unsafe header.storeBytes(of: UInt32(payload.count).bigEndian, as: UInt32.self)
      unsafe header.storeBytes(of: kindAndFlags, toByteOffset: 4, as: UInt8.self)
      unsafe header.storeBytes(of: index.rawValue.bigEndian, toByteOffset: 5, as: UInt64.self)
      unsafe header.storeBytes(of: term.rawValue.bigEndian, toByteOffset: 13, as: UInt64.self)
      unsafe header.storeBytes(
        of: logTimeMilliseconds.bigEndian, toByteOffset: 21, as: UInt64.self)
    }
    encodeOptionalFields(into: &writer)
    writer.append(raw: payload)
  }

  @inlinable
  package init(from reader: inout ByteReader) throws(WireError) {
    let count = Int(try reader.read(UInt32.self))
    guard count <= Limits.entryBytes else {
      throw .tooLong(what: "entry", length: count, limit: Limits.entryBytes)
    }
    let rawKind = try reader.read(UInt8.self)
    guard let kind = EntryKind(rawValue: rawKind & ~(Self.deltaFlag | Self.leadFlag)) else {
      throw .unknownValue(what: "entry kind", value: UInt64(rawKind))
    }
    self.kind = kind
    index = LogIndex(try reader.read(UInt64.self))
    term = Term(try reader.read(UInt64.self))
    logTimeMilliseconds = try reader.read(UInt64.self)
    if rawKind & Self.deltaFlag != 0 { elapsedDelta = try reader.read(UInt32.self) }
    if rawKind & Self.leadFlag != 0 { logTimeLead = try reader.read(UInt64.self) }
    payload = try reader.read(count: count)
    // The log store locates entries by `encodedSize`, so an entry must have only one encoding.
    guard rawKind == kindAndFlags, logTimeLead <= logTimeMilliseconds else {
      throw .invalid("log entry: an optional time field is out of range")
    }
  }
}
