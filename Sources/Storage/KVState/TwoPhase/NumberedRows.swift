internal import KVBase
internal import KVCommand
internal import KVLeaderless

/// Stores the items of a list as rows of the keyspace `transactions`.
///
/// A row's key is the list's u8 kind, the item's u16 number and a u8 sequence number. An item can
/// exceed the size of a value, so its encoding continues in further rows. A new item takes the
/// lowest free number. Most writes then replace each other in the store's buffer, and leave no
/// tombstones.
struct NumberedRows: Sendable {
  private let kind: UInt8
  /// In the order of their numbers.
  private var items: [(number: UInt16, bytes: Int)] = []

  init(kind: UInt8) { self.kind = kind }

  var bytes: Int { items.reduce(0) { $0 + $1.bytes } }

  /// Returns the position of the new item.
  mutating func insert(_ encoded: Bytes, in records: inout BatchRecords, of key: StateKey) -> Int {
    let at = items.indices.first { items[$0].number != $0 } ?? items.count
    items.insert((UInt16(at), 0), at: at)
    replace(at: at, by: encoded, in: &records, of: key)
    return at
  }

  mutating func replace(
    at position: Int, by encoded: Bytes, in records: inout BatchRecords, of key: StateKey
  ) {
    let before = exchange(&items[position].bytes, with: encoded.count)
    for offset in stride(from: 0, to: max(before, encoded.count), by: Limits.valueBytes) {
      var name = ByteWriter(capacity: 4)
      name.append(kind)
      name.append(items[position].number)
      name.append(UInt8(offset / Limits.valueBytes))
      let end = min(encoded.count, offset + Limits.valueBytes)
      let record = offset < end ? Record(version: .zero, value: encoded[offset..<end]) : nil
      records.store(record, .transactions, name.take(), of: key, isBlind: true)
    }
  }

  mutating func remove(at position: Int, in records: inout BatchRecords, of key: StateKey) {
    replace(at: position, by: Bytes(), in: &records, of: key)
    items.remove(at: position)
  }

  /// Returns the encoded items of this list, from all rows of the keyspace in their order.
  mutating func load(_ rows: [BackupPage.Row], of group: GroupID) throws(StorageError) -> [Bytes] {
    var encoded: [[UInt8]] = []
    for row in rows {
      var invalid: StorageError { .damaged("invalid row \(row.key) of a transaction in \(group)") }
      guard row.key.count == 4 else { throw invalid }
      guard row.key[0] == kind else { continue }
      let number = UInt16(row.key[1]) << 8 | UInt16(row.key[2])
      if row.key[3] == 0 {
        items.append((number, 0))
        encoded.append([])
      }
      guard items.last?.number == number else { throw invalid }
      let value = try RecordFormat.record(row.value, of: group, row.key).value
      items[items.count - 1].bytes += value.count
      encoded[items.count - 1] += value.array
    }
    return encoded.map { Bytes($0) }
  }
}
