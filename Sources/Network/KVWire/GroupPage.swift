internal import KVBase
package import KVCommand

/// One group's page of a cp scan, or its results of a multi-get in a cut.
package struct GroupPage: Sendable {
  package var records: [ScannedRecord]
  /// Whether further records follow in this group.
  package var more: Bool
  package var receipt: Receipt
  /// Either all pages of a reply have a status, or none.
  package var cut: CutStatus?

  package init(_ records: [ScannedRecord], more: Bool, _ receipt: Receipt, cut: CutStatus? = nil) {
    self.cut = cut
    self.records = records
    self.more = more
    self.receipt = receipt
  }

  package var pageBytes: Int { records.pageBytes + (cut?.pageBytes ?? 0) }
  var approximateSize: Int { 64 + pageBytes }

  func encode(into writer: inout ByteWriter) {
    receipt.encode(into: &writer)
    writer.append(more)
    writer.append(UInt32(records.count))
    for at in records.indices {
      writer.append(short: records[at].key)
      writer.append(records[at].record.version.rawValue)
      writer.append(sized: records[at].record.value)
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

  /// Encoding: u32 count, and the pages. In a cut, each is followed by its status. If that has an
  /// elapsed time, each record's u64 deadline, u64 lease and u8 `isCollection` come next.
  ///
  /// A cut must meet the needs of all pages, so the first status carries them all.
  static func encode(_ pages: [GroupPage], into writer: inout ByteWriter) {
    var needs: [PartitionMark] = []
    for at in pages.indices { needs.raise(to: pages[at].cut?.state.needs ?? []) }
    writer.append(UInt32(pages.count))
    let isInCut: Bool = pages.first?.cut != nil
    for at in pages.indices {
      pages[at].encode(into: &writer)
      if isInCut { pages[at].encodeCut(needs: exchange(&needs, with: []), into: &writer) }
    }
  }

  private func encodeCut(needs: [PartitionMark], into writer: inout ByteWriter) {
    var status = cut ?? CutStatus(.uncut)
    status.state.needs = needs
    status.encode(into: &writer)
    guard status.elapsedMilliseconds != nil else { return }
    for scanned in records {
      writer.append(scanned.record.deadline)
      writer.append(scanned.record.anyLease)
      writer.append(scanned.record.isCollection)
    }
  }

  private mutating func readCut(from reader: inout ByteReader) throws(WireError) {
    cut = try CutStatus(from: &reader)
    guard cut?.elapsedMilliseconds != nil else { return }
    for at in records.indices {
      records[at].record.deadline = try reader.readDeadline()
      records[at].record.lease = try reader.read(UInt64.self)
      records[at].record.isCollection = try reader.readBool()
    }
  }

  static func list(from reader: inout ByteReader, inCut: Bool) throws(WireError) -> [GroupPage] {
    let limit = ScanCommand.maximumOtherPartitions + 1
    let count = try reader.readCount(limit: limit, minimumSize: 32, what: "pages")
    guard count > 0 else { throw .invalid("reply to a scan: it has no page") }
    return try (0..<count).map { (_) throws(WireError) in
      var page = try GroupPage(from: &reader)
      if inCut { try page.readCut(from: &reader) }
      return page
    }
  }
}
