internal import KVBase

/// The rows of one collection, which hold the nodes below its roots and the tails of long fields.
final class TreeRows {
  typealias NewField = (inline: Bytes, tail: Int)

  let dataset: Dataset
  /// 0 until the first row is added.
  private(set) var id: UInt64
  /// The highest row number that this ID has used. Numbers start at 1.
  private(set) var last: Int
  private(set) var count: Int

  init(in dataset: Dataset, id: UInt64 = 0, last: Int = 0, count: Int = 0) {
    self.dataset = dataset
    self.id = id
    self.last = last
    self.count = count
  }

  func read(_ row: Int) throws(CommandError) -> Bytes {
    guard row > 0, row <= last, let bytes = try dataset.page(UInt64(row), of: id) else {
      throw .damagedCollection
    }
    return bytes
  }

  func write(_ bytes: Bytes, to row: Int) throws(CommandError) {
    // `allocate` would hand out a higher row again, and row 0 is the head of a system collection.
    requireInvariant(row > 0 && row <= last, "cannot write row \(row): the last one is \(last)")
    try dataset.setPage(UInt64(row), of: id, to: bytes)
  }

  /// Returns the number of a row that the caller must write.
  func allocate() -> Int {
    if id == 0 { id = dataset.newCollectionID() }
    last += 1
    count += 1
    return last
  }

  /// Does nothing for row 0, which stands for a missing tail.
  func free(_ row: Int) throws(CommandError) {
    guard row != 0 else { return }
    guard count > 0 else { throw .damagedCollection }
    count -= 1
    try dataset.setPage(UInt64(row), of: id, to: nil)
  }

  func releaseUnusedID() {
    guard id != 0, count == 0 else { return }
    dataset.emptied(id)
    id = 0
    last = 0
  }

  /// The heights must decrease, so damaged references cannot form a cycle.
  func child(_ entry: TreeNode.Entry, of parent: TreeNode) throws(CommandError) -> TreeNode {
    let node = try TreeNode(read(entry.child))
    guard node.height + 1 == parent.height, !node.isEmpty else { throw .damagedCollection }
    return node
  }

  /// Calls `body` with each row that belongs to `entry`, after the rows that it refers to.
  func forEach(
    under entry: TreeNode.Entry, of node: TreeNode, _ body: (Int) throws(CommandError) -> Void
  ) throws(CommandError) {
    if entry.key.tail != 0 { try body(entry.key.tail) }
    if entry.value.tail != 0 { try body(entry.value.tail) }
    guard !node.isLeaf else { return }
    let child = try child(entry, of: node)
    for entry in try child.entries() { try forEach(under: entry, of: child, body) }
    try body(entry.child)
  }

  // MARK: Fields

  /// Stores all but the first `inline` bytes in a new row.
  func field(_ bytes: Bytes, inline: Int) throws(CommandError) -> NewField {
    guard bytes.count > inline else { return (bytes, 0) }
    let row = allocate()
    try write(bytes[inline..<bytes.count], to: row)
    return (bytes[0..<inline], row)
  }

  func contents(_ field: TreeNode.Field, of node: TreeNode) throws(CommandError) -> Bytes {
    let inline = node.bytes[field.start..<field.end]
    guard field.tail != 0 else { return inline }
    let tail = try read(field.tail)
    guard !inline.isEmpty else { return tail }
    var writer = ByteWriter(capacity: inline.count + tail.count)
    writer.append(raw: inline)
    writer.append(raw: tail)
    return writer.take()
  }

  /// The result is negative if `key` is less than the field, and 0 if they are equal. The tail is
  /// read only if the inline bytes do not decide.
  @inline(__always) func compare(
    _ key: Bytes, with field: TreeNode.Field, of node: TreeNode
  ) throws(CommandError) -> Int {
    let length = field.end - field.start
    let common = min(key.count, length)
    var index = 0
    while index < common {
      let difference = Int(key[index]) - Int(node.bytes[field.start + index])
      if difference != 0 { return difference }
      index += 1
    }
    guard field.tail != 0 else { return key.count - length }
    guard key.count > length else { return -1 }
    let rest = key[length..<key.count]
    let tail = try read(field.tail)
    return rest < tail ? -1 : rest == tail ? 0 : 1
  }
}
