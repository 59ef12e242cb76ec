internal import KVBase
internal import KVCommand

/// A position in each of some partitions, at which no transaction is partly visible, and the nodes
/// that keep those states. See Sources/Storage/KVState/Cuts/README.md.
package final class ReadCut: Sendable {
  struct Entry: Sendable {
    let partition: PartitionID
    var position: LogIndex
    /// The node that has last served the partition, and therefore has the claim.
    var holder: NodeID
    var awaitsRelease = false
    /// That of the partition's latest response.
    var keyCount: UInt64?
  }

  let keyspace: KeyspaceID
  /// See `CutRequest.reader`.
  let reader: UInt64
  /// The requests that read no records name these keys, which the user is permitted to read.
  let range: KeyRange
  /// In ascending order of their partitions.
  let entries: [Entry]
  /// Whether a partition has a prepared part at its position.
  let hasParts: Bool
  /// Whether the cut comes from a page token, whose owner may use it again.
  let isFromToken: Bool

  init(
    _ keyspace: KeyspaceID, _ range: KeyRange, reader: UInt64, _ entries: [Entry], hasParts: Bool,
    isFromToken: Bool
  ) {
    self.keyspace = keyspace
    self.range = range
    self.reader = reader
    self.entries = entries
    self.hasParts = hasParts
    self.isFromToken = isFromToken
  }

  /// Whether `ClientOperation.releaseCut` would free a view.
  package var needsRelease: Bool { !isFromToken && entries.contains(where: \.awaitsRelease) }

  /// Encoding: u64 reader, u8 `hasParts`, u16 first partition, u16 count, and two variable-length
  /// numbers for that partition and each next one: the position, which is XORed with the previous
  /// one, and the holder. The partitions must be consecutive.
  func encode(into writer: inout ByteWriter) {
    writer.append(reader)
    writer.append(hasParts)
    writer.append(entries.first?.partition.rawValue ?? 0)
    writer.append(UInt16(entries.count))
    var previous: UInt64 = 0
    for entry in entries {
      Self.append(entry.position.rawValue ^ previous, to: &writer)
      Self.append(UInt64(entry.holder.rawValue), to: &writer)
      previous = entry.position.rawValue
    }
  }

  convenience init(from bytes: inout ByteReader, _ keyspace: KeyspaceID) throws(WireError) {
    let reader = try bytes.read(UInt64.self)
    let hasParts = try bytes.readBool()
    let first = Int(try bytes.read(UInt16.self))
    let end = first + Int(try bytes.read(UInt16.self))
    guard end <= Limits.partitions else { throw .invalid("cut: it has too many partitions") }
    var entries: [Entry] = []
    var position: UInt64 = 0
    for partition in first..<end {
      position ^= try Self.number(from: &bytes)
      let holder = NodeID(UInt32(truncatingIfNeeded: try Self.number(from: &bytes)))
      entries.append(
        Entry(
          partition: PartitionID(UInt16(partition)), position: LogIndex(position), holder: holder))
    }
    self.init(
      keyspace, KeyRange(from: Bytes(), to: nil), reader: reader, entries, hasParts: hasParts,
      isFromToken: true)
  }

  /// Each byte has seven bits, the lowest first. Its high bit is set if another byte follows.
  private static func append(_ number: UInt64, to writer: inout ByteWriter) {
    var rest = number
    while rest >= 0x80 {
      writer.append(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    writer.append(UInt8(rest))
  }

  private static func number(from reader: inout ByteReader) throws(WireError) -> UInt64 {
    var number: UInt64 = 0
    for shift in stride(from: 0, to: 64, by: 7) {
      let byte = try reader.read(UInt8.self)
      number |= UInt64(byte & 0x7F) << shift
      if byte < 0x80 { return number }
    }
    throw .invalid("cut: a number is too long")
  }
}

extension [ReadCut.Entry] {
  func index(of partition: Int) -> Int? {
    let at = firstPosition(below: count) { Int(self[$0].partition.rawValue) >= partition }
    return at < count && Int(self[at].partition.rawValue) == partition ? at : nil
  }

  var positions: [PartitionMark] { map { PartitionMark($0.partition, at: $0.position) } }
}
