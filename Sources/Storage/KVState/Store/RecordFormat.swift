package import KVBase
package import KVCommand

/// The encoding of a stored record: u8 version 1, u64 key version (`GroupProgress.recordVersion`),
/// u64 expiry in milliseconds, then the user's value. The expiry is reserved: nodes write 0 and
/// ignore the field when reading.
///
/// A record with a deadline or a lease has format 2 instead: u8 2, u64 key version, u64 deadline,
/// u64 lease, value. It exists only from `ClusterVersion.second` on.
package enum RecordFormat {
  package static let formatVersion: UInt8 = 1
  package static let headerSize = 17
  private static let expiringFormat: UInt8 = 2
  package static let longestHeaderSize = 25

  static func headerSize(of record: Record) -> Int {
    record.canExpire ? longestHeaderSize : headerSize
  }

  package static func appendHeader(of record: Record, to writer: inout ByteWriter) {
    guard record.canExpire else { return appendHeader(version: record.version, to: &writer) }
    writer.append(expiringFormat)
    writer.append(record.version.rawValue)
    writer.append(record.deadline)
    writer.append(record.lease)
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
    guard format == formatVersion || format == expiringFormat else {
      throw .unknownValue(what: "record version", value: UInt64(format))
    }
    let version = LogIndex(try reader.read(UInt64.self))
    var (deadline, lease) = (try reader.read(UInt64.self), UInt64(0))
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
    (record.deadline, record.lease) = (deadline, lease)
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
