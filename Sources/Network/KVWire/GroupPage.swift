internal import KVBase
package import KVCommand

/// One group's page of a cp scan.
package struct GroupPage: Sendable {
  package var records: [ScannedRecord]
  /// Whether further records follow in this group.
  package var more: Bool
  package var receipt: Receipt

  package init(_ records: [ScannedRecord], more: Bool, _ receipt: Receipt) {
    self.records = records
    self.more = more
    self.receipt = receipt
  }

  var approximateSize: Int { 64 + records.pageBytes }

  func encode(into writer: inout ByteWriter) {
    receipt.encode(into: &writer)
    writer.append(more)
    writer.append(UInt32(records.count))
    for scanned in records {
      writer.append(short: scanned.key)
      writer.append(scanned.record.version.rawValue)
      writer.append(sized: scanned.record.value)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    receipt = try Receipt(from: &reader)
    more = try reader.readBool()
    records = []
    let count = try reader.readCount(limit: Limits.pageRecords, minimumSize: 14, what: "records")
    records.reserveCapacity(count)
    for _ in 0..<count {
      let key = try reader.readShort(limit: Limits.keyBytes, what: "key")
      let version = LogIndex(try reader.read(UInt64.self))
      let value = try reader.readStoredValue()
      records.append(ScannedRecord(key: key, record: Record(version: version, value: value)))
    }
  }

  static func list(from reader: inout ByteReader) throws(WireError) -> [GroupPage] {
    let limit = ScanCommand.maximumOtherPartitions + 1
    let count = try reader.readCount(limit: limit, minimumSize: 32, what: "pages")
    guard count > 0 else { throw .invalid("reply to a scan: it has no page") }
    return try (0..<count).map { (_) throws(WireError) in try GroupPage(from: &reader) }
  }
}
