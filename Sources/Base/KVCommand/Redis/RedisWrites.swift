package import KVBase

/// The net changes that Redis commands have made to a database, in the order of first change.
package struct RedisWrites: Hashable, Sendable {
  /// The state of a key before the entry, if the leader knows it and no expiry can change it.
  /// Replicas then do not read the key. Below cluster version 4, it is always `unknown`.
  package enum Prior: UInt8, Sendable {
    case unknown, absent
    /// A record without a deadline, a lease or pages.
    case plain
  }

  package struct Write: Hashable, Sendable {
    /// A user's key, or the name of a `RedisRow`.
    package let name: Bytes
    package let isRow: Bool
    /// `nil` deletes the record. The version is that of the entry, and is not encoded. The
    /// deadline of a reply's row counts from the entry.
    package var record: Record?
    /// Whether only counter commands have changed the key, which a saga's compensation respects.
    package var isAddition = false
    package fileprivate(set) var prior = Prior.unknown

    package init(_ name: Bytes, isRow: Bool, _ record: Record?) {
      self.name = name
      self.isRow = isRow
      self.record = record
    }

    /// An upper bound of the encoded size.
    package var bytes: Int { (isRow ? 7 : 27) + name.count + (record?.value.count ?? 0) }
  }

  package private(set) var all: [Write] = []
  package private(set) var bytes = 0
  /// Positions in `all`. They are used only for lookups, and are empty after decoding.
  private var keys: [Bytes: Int] = [:]
  private var rows: [Bytes: Int] = [:]

  package init() {}

  package var keyCount: Int { keys.count }

  package func position(of name: Bytes, isRow: Bool) -> Int? {
    guard !all.isEmpty else { return nil }
    return isRow ? rows[name] : keys[name]
  }

  /// Adds the first write of a name.
  package mutating func append(_ write: Write) {
    if write.isRow { rows[write.name] = all.count } else { keys[write.name] = all.count }
    bytes += write.bytes
    all.append(write)
  }

  package mutating func replace(at position: Int, by write: Write) {
    bytes += write.bytes - all[position].bytes
    all[position] = write
  }

  package mutating func setPrior(_ prior: Prior, at position: Int) { all[position].prior = prior }

  package mutating func truncate(to count: Int) {
    while all.count > count, let write = all.popLast() {
      if write.isRow { rows[write.name] = nil } else { keys[write.name] = nil }
      bytes -= write.bytes
    }
  }

  private struct Flags: OptionSet {
    let rawValue: UInt8
    static var row: Flags { Flags(rawValue: 1) }
    static var put: Flags { Flags(rawValue: 2) }
    static var collection: Flags { Flags(rawValue: 4) }
    static var addition: Flags { Flags(rawValue: 8) }
    static var lifetime: Flags { Flags(rawValue: 16) }
  }

  /// Encoding: u32 count; then for each write u8 flags and the name (u16 length, bytes). A put
  /// continues with u64 deadline and u64 lease if it has either, and the value (u32 length, bytes).
  /// The flags have the `Prior` in bits 5 and 6.
  func encode(into writer: inout ByteWriter) {
    writer.append(list: all) { write, writer in
      var flags: Flags = write.isRow ? .row : []
      if write.isAddition { flags.insert(.addition) }
      if let record = write.record {
        flags.insert(record.isCollection ? [.put, .collection] : .put)
        if record.deadline != 0 || record.lease != 0 { flags.insert(.lifetime) }
      }
      writer.append(flags.rawValue | write.prior.rawValue << 5)
      writer.append(short: write.name)
      guard let record = write.record else { return }
      if flags.contains(.lifetime) {
        writer.append(record.lease == 0 ? record.deadline : 0)
        writer.append(record.lease)
      }
      writer.append(sized: record.value)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    all = try reader.readList { (reader) throws(WireError) in
      let flags = Flags(rawValue: try reader.read())
      var write = Write(try reader.readKey(), isRow: flags.contains(.row), nil)
      guard let prior = Prior(rawValue: flags.rawValue >> 5),
        flags.contains(.put) || flags.isDisjoint(with: [.collection, .lifetime]),
        !write.isRow || RedisRow.kind(of: write.name) == .page
          || RedisRow.kind(of: write.name) == .reply
      else { throw .invalid("write of a Redis command") }
      write.prior = prior
      write.isAddition = flags.contains(.addition)
      guard flags.contains(.put) else { return write }
      var record = Record(version: .zero, value: Bytes())
      if flags.contains(.lifetime) {
        record.deadline = try reader.readDeadline()
        record.lease = try reader.read()
        guard (record.deadline == 0) != (record.lease == 0) else {
          throw .invalid("lifetime of a Redis write")
        }
      }
      record.value = try reader.readSized(limit: Limits.valueBytes, what: "value")
      record.isCollection = flags.contains(.collection)
      write.record = record
      return write
    }
  }
}
