package import KVBase

/// A value that can be encoded as a list element in messages between replicas.
package protocol ListElement {
  /// Minimum encoded size of one element, in bytes. Used to validate untrusted element counts.
  static var minimumSize: Int { get }
  func encode(into writer: inout ByteWriter)
  init(from reader: inout ByteReader) throws(WireError)
}

extension Array where Element: ListElement {
  /// Encoding: u32 count, then the elements.
  package func encode(into writer: inout ByteWriter) {
    writer.append(UInt32(count))
    for element in self { element.encode(into: &writer) }
  }

  package var encodedSize: Int {
    var writer = ByteWriter()
    encode(into: &writer)
    return writer.count
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    self = []
    let count = try reader.readCount(
      limit: Limits.frameBytes, minimumSize: Element.minimumSize, what: "list")
    reserveCapacity(count)
    for _ in 0..<count { append(try Element(from: &reader)) }
  }
}

extension KeyName: ListElement {
  package static var minimumSize: Int { 7 }
}

extension KeyedRecord: ListElement {
  package static var minimumSize: Int { 12 }
}

extension RecentSlot: ListElement {
  package static var minimumSize: Int { 9 }

  /// Encoding: u64 second, u8 bucket.
  package func encode(into writer: inout ByteWriter) {
    writer.append(second)
    writer.append(bucket)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let second = try reader.read(UInt64.self)
    self.init(second: second, bucket: try reader.read(UInt8.self))
  }
}

extension SlotSum: ListElement {
  package static var minimumSize: Int { 33 }

  /// Encoding: the `RecentSlot`, then the `RecordSum`.
  package func encode(into writer: inout ByteWriter) {
    slot.encode(into: &writer)
    sum.encode(into: &writer)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let slot = try RecentSlot(from: &reader)
    self.init(slot, try RecordSum(from: &reader))
  }
}

extension RangeSum: ListElement {
  package static var minimumSize: Int { 27 }

  /// Encoding: the length-prefixed last key of the range, then the `RecordSum`.
  package func encode(into writer: inout ByteWriter) {
    writer.append(short: last)
    sum.encode(into: &writer)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let last = try reader.readShort(limit: Limits.keyBytes, what: "key")
    self.init(last: last, sum: try RecordSum(from: &reader))
  }
}

extension RecordSum {
  /// Encoding: u64 low, u64 high, u64 count.
  fileprivate func encode(into writer: inout ByteWriter) {
    writer.append(low)
    writer.append(high)
    writer.append(count)
  }

  fileprivate init(from reader: inout ByteReader) throws(WireError) {
    let low = try reader.read(UInt64.self)
    let high = try reader.read(UInt64.self)
    self.init(low: low, high: high, count: try reader.read(UInt64.self))
  }
}

extension KeyDigest: ListElement {
  package static var minimumSize: Int { 23 }

  /// Encoding: key, u64 low half of the digest, u64 high half.
  package func encode(into writer: inout ByteWriter) {
    name.encode(into: &writer)
    writer.append(digest.low)
    writer.append(digest.high)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let name = try KeyName(from: &reader)
    let low = try reader.read(UInt64.self)
    self.init(name, RecordDigest(low: low, high: try reader.read(UInt64.self)))
  }
}

extension RecordRange {
  /// Encoding: u32 keyspace ID, length-prefixed `from`, u8 flag for the presence of `to`,
  /// length-prefixed `to`, u8 `descending`, u32 limit.
  package func encode(into writer: inout ByteWriter) {
    writer.append(keyspace.rawValue)
    writer.append(short: from)
    writer.append(to != nil)
    writer.append(short: to ?? Bytes())
    writer.append(descending)
    writer.append(UInt32(limit))
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let keyspace = KeyspaceID(try reader.read(UInt32.self))
    let from = try reader.readShort(limit: Limits.keyBytes, what: "scan start")
    let hasEnd = try reader.readBool()
    let to = try reader.readShort(limit: Limits.keyBytes, what: "scan end")
    let descending = try reader.readBool()
    let limit = min(Int(try reader.read(UInt32.self)), Limits.pageRecords)
    self.init(keyspace, from: from, to: hasEnd ? to : nil, descending: descending, limit: limit)
  }
}

extension ScrubRange {
  /// Encoding: u32 keyspace ID, optional key `after`, optional key `through`, u16 records per sum,
  /// u32 limit.
  package func encode(into writer: inout ByteWriter) {
    writer.append(keyspace.rawValue)
    writer.append(optionalKey: after)
    writer.append(optionalKey: through)
    writer.append(recordsPerSum)
    writer.append(UInt32(limit))
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    let keyspace = KeyspaceID(try reader.read(UInt32.self))
    let after = try reader.readOptionalKey()
    let through = try reader.readOptionalKey()
    let records = try reader.read(UInt16.self)
    let limit = min(Int(try reader.read(UInt32.self)), ReplicaLimits().scannedRecords)
    self.init(
      keyspace, after: after, through: through, recordsPerSum: max(1, records), limit: limit)
  }
}

extension ByteWriter {
  /// Appends a u8 presence flag, followed by the length-prefixed key if there is a key.
  package mutating func append(optionalKey key: Bytes?) {
    append(key != nil)
    if let key { append(short: key) }
  }
}

extension ByteReader {
  package mutating func readOptionalKey() throws(WireError) -> Bytes? {
    try readBool() ? try readShort(limit: Limits.keyBytes, what: "key") : nil
  }
}
