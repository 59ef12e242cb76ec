package import KVBase
package import KVCommand

/// The encoding of a stored record: u8 version 1, u64 key version (`GroupProgress.recordVersion`),
/// u64 expiry in milliseconds, then the user's value. The expiry is reserved: nodes write 0 and
/// ignore the field when reading.
///
/// A record with a deadline or a lease has format 2 instead: u8 2, u64 key version, u64 deadline,
/// u64 lease, value. It exists only from `ClusterVersion.second` on.
///
/// From `ClusterVersion.third` on, a record with a `RevisionStamp` or a `CollectionHead` has format
/// 3: u8 3, u64 key version, u8 flags, the optional parts, value. Bit 0 announces the deadline and
/// the lease, bit 1 the stamp, and bit 2 that the value is a head.
package enum RecordFormat {
  package static let formatVersion: UInt8 = 1
  package static let headerSize = 17
  private static let expiringFormat: UInt8 = 2
  private static let flaggedFormat: UInt8 = 3

  static func headerSize(of record: Record) -> Int {
    guard record.hasStamp || record.isCollection else { return record.canExpire ? 25 : headerSize }
    return (record.canExpire ? 26 : 10) + (record.hasStamp ? RevisionStamp.encodedSize : 0)
  }

  package static func appendHeader(of record: Record, to writer: inout ByteWriter) {
    let flags: UInt8 = (record.hasStamp ? 2 : 0) | (record.isCollection ? 4 : 0)
    guard record.canExpire || flags != 0 else {
      return appendHeader(version: record.version, to: &writer)
    }
    writer.append(flags != 0 ? flaggedFormat : expiringFormat)
    writer.append(record.version.rawValue)
    if flags != 0 { writer.append(flags | (record.canExpire ? 1 : 0)) }
    if record.canExpire {
      writer.append(record.deadline)
      writer.append(record.lease)
    }
    if record.hasStamp { record.stamp.encode(into: &writer) }
  }

  package static func appendHeader(
    version: LogIndex, expiryMilliseconds: UInt64 = 0, to writer: inout ByteWriter
  ) {
    unsafe writer.append(fixed: headerSize) { header in
      unsafe header.storeBytes(of: formatVersion, as: UInt8.self)
      unsafe header.storeBytes(of: version.rawValue.bigEndian, toByteOffset: 1, as: UInt64.self)
      unsafe header.storeBytes(of: expiryMilliseconds.bigEndian, toByteOffset: 9, as: UInt64.self)
    }
  }

  /// Decodes a stored record without copying: the returned value is a slice of `stored`.
  package static func decode(_ stored: Bytes) throws(WireError) -> Record {
    var reader = ByteReader(stored)
    let format = try reader.read(UInt8.self)
    if format == flaggedFormat { return try decodeFlagged(&reader) }
    guard format == formatVersion || format == expiringFormat else {
      throw .unknownValue(what: "record version", value: UInt64(format))
    }
    let version = LogIndex(try reader.read(UInt64.self))
    var deadline = ExpiryDeadline(try reader.read(UInt64.self))
    var lease: UInt64 = 0
    if format == expiringFormat {
      lease = try reader.read(UInt64.self)
      guard (deadline == 0) != (lease == 0) else {
        throw .invalid("record: format 2 needs either a deadline or a lease")
      }
    } else {
      deadline = 0
    }
    guard reader.remaining <= Limits.valueBytes else {
      throw .tooLong(what: "record value", length: reader.remaining, limit: Limits.valueBytes)
    }
    var record = Record(version: version, value: reader.readRest())
    record.deadline = deadline
    record.lease = lease
    return record
  }

  private static func decodeFlagged(_ reader: inout ByteReader) throws(WireError) -> Record {
    var record = Record(version: LogIndex(try reader.read(UInt64.self)), value: Bytes())
    let flags = try reader.read(UInt8.self)
    guard (2...5).contains(flags) else {
      throw .unknownValue(what: "record flags", value: UInt64(flags))
    }
    if flags & 1 != 0 {
      record.deadline = try reader.readDeadline()
      record.lease = try reader.read()
    }
    guard flags & 4 == 0 else {
      record.isCollection = true
      record.value = reader.readRest()
      guard record.value.count <= Limits.valueBytes, record.head != nil else {
        throw .invalid("head of a Redis collection")
      }
      return record
    }
    record.stamp = try RevisionStamp(from: &reader)
    record.value = reader.readRest()
    guard record.stamp.isValid,
      record.value.count <= HistoryLimits.valueBytes + PastRecord.headerSize
    else { throw .invalid("record: its revisions or its size are out of range") }
    return record
  }

  /// Decodes a stored record, and throws `.damaged` if it is malformed.
  static func record(
    _ stored: Bytes, of group: GroupID, _ key: Bytes
  ) throws(StorageError) -> Record {
    do throws(WireError) {
      return try decode(stored)
    } catch {
      throw .damaged("cannot decode the stored record \(key) of \(group): \(error)")
    }
  }

  static func record(
    ifStored stored: Bytes?, of group: GroupID, _ key: Bytes
  ) throws(StorageError) -> Record? {
    guard let stored else { return nil }
    return try record(stored, of: group, key)
  }
}
