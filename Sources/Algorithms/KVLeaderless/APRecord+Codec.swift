package import KVBase

/// The single encoding of a record, used in the store, in the node's log and between nodes.
///
/// | part | contents |
/// | --- | --- |
/// | u8 | format 1 and policy: 0x11 `lastWriteWins`, 0x12 `siblings`, 0x13 `counter`, 0x14 `set` |
/// | `lastWriteWins` | u8 flags (1: tombstone), version, u64 expiry, then the value |
/// | `siblings` | u32 count, each value (version, u64 expiry, length, bytes), then `seen` |
/// | `counter` | the `EncodedCounter` |
/// | `set` | as `siblings` |
///
/// The value of a `lastWriteWins` record comes last and has no length prefix, so that the bytes of
/// an update can be stored unchanged as the record.
extension APRecord {
  private static let formatBits: UInt8 = 0x10
  /// Size in bytes of a `lastWriteWins` record without its value.
  package static let headerSize = 26
  /// Size in bytes of a sibling's version, expiry and length fields.
  private static let siblingHeaderSize = 28

  package func encode(into writer: inout ByteWriter) {
    writer.append(raw: encodeHeader(into: &writer))
  }

  /// Encodes the record except for its trailing value, and returns that value so that the caller
  /// can avoid copying it. For a `siblings` record, everything is encoded and the result is empty.
  package func encodeHeader(into writer: inout ByteWriter) -> Bytes {
    writer.append(Self.formatBits | policy.rawValue)
    switch policy {
    case .lastWriteWins:
      let last = live.last ?? VersionedValue(.zero, nil)
      writer.append(last.value == nil)
      last.version.encode(into: &writer)
      writer.append(last.expiry.rawValue)
      return last.value ?? Bytes()
    case .counter: return live.first?.value ?? Bytes()
    case .siblings, .set:
      writer.append(UInt32(live.count))
      for sibling in live {
        guard let value = sibling.value else {
          preconditionFailure(
            "cannot encode the record: live sibling \(sibling.version) has no value")
        }
        sibling.version.encode(into: &writer)
        writer.append(sibling.expiry.rawValue)
        writer.append(sized: value)
      }
      seen.encode(into: &writer)
      return Bytes()
    }
  }

  /// Number of bytes that `encode` writes.
  package var encodedSize: Int {
    switch policy {
    case .lastWriteWins: Self.headerSize + valueBytes
    case .counter: 1 + valueBytes
    case .siblings, .set: 5 + live.count * Self.siblingHeaderSize + valueBytes + seen.encodedSize
    }
  }

  package var encoded: Bytes {
    var writer = ByteWriter(capacity: Self.headerSize + (live.last?.value?.count ?? 0))
    encode(into: &writer)
    return writer.take()
  }

  /// Decodes the next length-prefixed record.
  package init(from reader: inout ByteReader) throws(WireError) {
    let limit = LeaderlessLimits.fragmentedRecordBytes
    try self.init(decoding: try reader.readSized(limit: limit, what: "record"))
  }

  /// Encodes a u32 length followed by the record.
  package func encodeSized(into writer: inout ByteWriter) {
    let start = writer.count
    writer.append(UInt32(0))
    encode(into: &writer)
    writer.overwrite(UInt32(writer.count - start - 4), at: start)
  }

  /// Decodes a record that occupies all of `bytes`. The decoded values are slices of `bytes`.
  package init(decoding bytes: Bytes) throws(WireError) {
    var reader = ByteReader(bytes)
    let head = try reader.read(UInt8.self)
    guard head & 0xF0 == Self.formatBits, let policy = ConflictPolicy(rawValue: head & 0x0F) else {
      throw .unknownValue(what: "record format", value: UInt64(head))
    }
    self.init(policy)
    switch policy {
    case .lastWriteWins: live = try Self.last(from: &reader)
    case .counter: live = try EncodedCounter.live(decoding: reader.readRest())
    case .siblings, .set:
      live = try Self.siblings(from: &reader)
      seen = try SeenVersions(from: &reader)
      try reader.finish()
    }
  }

  private static func last(from reader: inout ByteReader) throws(WireError) -> [VersionedValue] {
    let isDeletion = try reader.readBool()
    let version = try Version(from: &reader)
    let expiry = HybridTime(try reader.read(UInt64.self))
    if isDeletion { try reader.finish() }
    guard reader.remaining <= Limits.valueBytes else {
      throw .tooLong(what: "value", length: reader.remaining, limit: Limits.valueBytes)
    }
    guard version.time > .zero else {
      guard isDeletion, version == .zero, expiry == .zero else { throw .invalid(noTime) }
      return []
    }
    return [VersionedValue(version, isDeletion ? nil : reader.readRest(), expiry: expiry)]
  }

  private static func siblings(
    from reader: inout ByteReader
  ) throws(WireError) -> [VersionedValue] {
    let count = try reader.readCount(
      limit: Limits.frameBytes, minimumSize: siblingHeaderSize, what: "siblings")
    var live: [VersionedValue] = []
    live.reserveCapacity(count)
    for _ in 0..<count {
      let version = try Version(from: &reader)
      guard version.time > .zero else { throw .invalid(noTime) }
      guard live.last.map({ $0.version < version }) ?? true else {
        throw .invalid("record: versions out of order")
      }
      let expiry = HybridTime(try reader.read(UInt64.self))
      let value = try reader.readSized(limit: Limits.valueBytes, what: "value")
      live.append(VersionedValue(version, value, expiry: expiry))
    }
    return live
  }

  private static let noTime: StaticName = "record: version has no timestamp"
}
