internal import KVBase

/// The encoded bytes of one node of a `Tree`.
///
/// Encoding: a u8 height, which is 0 for a leaf, and the entries. A leaf's entry is a key and a
/// value. Any other entry is a separator, the child's row, and the number of elements below that
/// child. No key below a child is less than its separator. The first separator of a node is unused.
///
/// Numbers are varints (LEB128). Keys, values and separators are fields. A field starts with twice
/// the number of its inline bytes, plus 1 if it has a tail. These bytes follow, and then the number
/// of the row that holds the tail, if there is one. Each row has exactly one reference.
struct TreeNode {
  /// The offsets of the inline bytes, and the row of the tail or 0.
  struct Field { var start = 0, end = 0, tail = 0 }

  struct Entry {
    var start = 0, keyEnd = 0, end = 0
    var key = Field(), value = Field()
    var child = 0
    var count = 1
  }

  static let empty = TreeNode(height: 0) { _ in }
  /// The offset of the first entry.
  static var start: Int { 1 }
  /// These limits are out of reach. They keep damaged bytes from overflowing a sum or the stack.
  static var countLimit: Int { 1 << 40 }
  private static var heightLimit: UInt8 { 40 }

  let bytes: Bytes
  let height: UInt8

  init(_ bytes: Bytes) throws(CommandError) {
    guard !bytes.isEmpty, bytes[0] < Self.heightLimit else { throw .damagedCollection }
    self.bytes = bytes
    height = bytes[0]
  }

  init(height: UInt8, capacity: Int = 0, entries: (inout ByteWriter) -> Void) {
    var writer = ByteWriter(capacity: Self.start + capacity)
    writer.append(height)
    entries(&writer)
    bytes = writer.take()
    self.height = height
  }

  var isLeaf: Bool { height == 0 }
  var isEmpty: Bool { end == Self.start }
  var end: Int { bytes.count }

  @inline(__always) func entry(at start: Int) throws(CommandError) -> Entry {
    var entry = Entry(start: start)
    var offset = start
    entry.key = try field(at: &offset)
    entry.keyEnd = offset
    if isLeaf {
      entry.value = try field(at: &offset)
    } else {
      entry.child = try bytes.varint(at: &offset)
      entry.count = try bytes.varint(at: &offset)
      guard entry.count > 0, entry.count < Self.countLimit else { throw .damagedCollection }
    }
    entry.end = offset
    return entry
  }

  /// Decodes the first `limit` entries.
  func entries(limit: Int = .max) throws(CommandError) -> [Entry] {
    var entries = [Entry]()
    var offset = Self.start
    while offset < end, entries.count < limit {
      let entry = try entry(at: offset)
      entries.append(entry)
      offset = entry.end
    }
    return entries
  }

  /// A copy in which the output of `write`, of about `size` bytes, replaces `range`.
  func replacing(
    _ range: Range<Int>, size: Int = 16, by write: (inout ByteWriter) -> Void = { _ in }
  ) -> TreeNode {
    TreeNode(height: height, capacity: end - range.count + size) { writer in
      writer.append(raw: bytes[Self.start..<range.lowerBound])
      write(&writer)
      writer.append(raw: bytes[range.upperBound..<end])
    }
  }

  @inline(__always) private func field(at offset: inout Int) throws(CommandError) -> Field {
    let header = try bytes.varint(at: &offset)
    guard header >> 1 <= end - offset else { throw .damagedCollection }
    var field = Field(start: offset, end: offset + header >> 1)
    offset = field.end
    if header & 1 == 1 { field.tail = try bytes.varint(at: &offset) }
    return field
  }
}

extension CommandError {
  static let damagedCollection = Self(
    "ERR the stored collection is damaged; delete the key, or restore it from a backup")
}

extension Bytes {
  /// Reads a varint of up to 56 bits, and advances `offset`.
  @inline(__always) func varint(at offset: inout Int) throws(CommandError) -> Int {
    var number = 0
    var shift = 0
    while offset < count, shift < 56 {
      let byte = self[offset]
      offset += 1
      number |= Int(byte & 127) &<< shift
      if byte < 128 { return number }
      shift += 7
    }
    throw .damagedCollection
  }

  /// Reads a varint and that many bytes, and advances `offset`.
  func counted(at offset: inout Int) throws(CommandError) -> Bytes {
    let length = try varint(at: &offset)
    guard length <= count - offset else { throw .damagedCollection }
    offset += length
    return self[offset - length..<offset]
  }
}

extension ByteWriter {
  mutating func append(varint number: Int) {
    var rest = UInt(bitPattern: number)
    while rest >= 128 {
      bytes.append(UInt8(truncatingIfNeeded: rest) | 128)
      rest >>= 7
    }
    bytes.append(UInt8(rest))
  }

  mutating func append(counted value: Bytes) {
    append(varint: value.count)
    append(raw: value)
  }

  mutating func append(field: TreeRows.NewField) {
    append(varint: field.inline.count << 1 | (field.tail == 0 ? 0 : 1))
    append(raw: field.inline)
    if field.tail != 0 { append(varint: field.tail) }
  }
}
