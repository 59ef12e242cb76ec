internal import KVBase

/// Writes a changed node of a `Tree` and its ancestors, and splits and merges them.
///
/// An inner node has at least `minimumFanOut` children, unless it is first or last in its level.
/// That exception lets a queue fill each node at one end, and drain it at the other end without
/// touching a sibling.
struct TreeBalancer {
  /// An inner node, and the entry through which a search has descended.
  typealias Step = (node: TreeNode, entry: TreeNode.Entry)
  enum End { case first, last }

  /// Nodes are small because each changed node is written whole to the log. The format depends on
  /// none of these sizes.
  static var pageBytes: Int { 512 }
  /// A root that is a leaf may be larger, so that a small collection needs no rows.
  static var rootLeafBytes: Int { 2 * pageBytes }
  /// A longer key or separator has a tail. A longer value is stored entirely in its tail.
  static var inlineBytes: Int { pageBytes / 4 }
  private static var minimumFanOut: Int { 4 }

  let rows: TreeRows
  /// The change of the number of elements.
  let added: Int
  /// The end of the tree at which elements are added or removed, if any.
  let end: End?

  /// Returns the new root, or `nil` if it is unchanged. `path` leads from the root to `changed`.
  func write(_ changed: TreeNode, below path: [Step]) throws(CommandError) -> TreeNode? {
    var node = changed
    for step in path.reversed() {
      guard let parent = try write(node, at: step) else { return nil }
      node = parent
    }
    if node.isEmpty { return .empty }
    while !node.isLeaf, case let only = try node.entry(at: TreeNode.start), only.end == node.end {
      node = try rows.child(only, of: node)
      try rows.free(only.child)
      try rows.free(only.key.tail)
    }
    let limit = node.isLeaf ? Self.rootLeafBytes : Self.pageBytes
    guard let halves = try split(node, above: limit, at: nil, row: rows.allocate()) else {
      return node
    }
    return TreeNode(height: node.height + 1, capacity: 1 + halves.count) { writer in
      writer.append(varint: 0)
      writer.append(raw: halves)
    }
  }

  /// Returns the new parent, or `nil` if it is unchanged.
  private func write(_ changed: TreeNode, at step: Step) throws(CommandError) -> TreeNode? {
    let parent = step.node
    requireInvariant(
      changed.height + 1 == parent.height,
      "a node of height \(changed.height) has a parent of height \(parent.height)")
    var node = changed
    var entry = step.entry
    if node.isEmpty {
      try rows.free(entry.child)
      try rows.free(entry.key.tail)
      return parent.replacing(entry.start..<entry.end)
    }
    if added < 0, end == nil, try isUnderfull(node) { (node, entry) = try merge(node, at: step) }
    let side = added > 0 ? end : nil
    if let halves = try split(node, above: Self.pageBytes, at: side, row: entry.child) {
      return parent.replacing(entry.keyEnd..<entry.end, size: halves.count) {
        $0.append(raw: halves)
      }
    }
    try rows.write(node.bytes, to: entry.child)
    guard added != 0 else { return nil }
    return parent.replacing(entry.keyEnd..<entry.end) { writer in
      writer.append(varint: entry.child)
      writer.append(varint: entry.count + added)
    }
  }

  private func isUnderfull(_ node: TreeNode) throws(CommandError) -> Bool {
    if node.end < Self.pageBytes / 4 { return true }
    if node.isLeaf { return false }
    return try node.entries(limit: Self.minimumFanOut).count < Self.minimumFanOut
  }

  /// Joins a node with a sibling, if it has one. The returned entry spans both of their entries.
  private func merge(
    _ node: TreeNode, at step: Step
  ) throws(CommandError) -> (TreeNode, TreeNode.Entry) {
    let (parent, own) = step
    let siblings = try parent.entries()
    guard siblings.count > 1 else { return (node, own) }
    let index = siblings.firstIndex { $0.end == own.start } ?? 0
    var first = siblings[index]
    let second = siblings[index + 1]
    let isFirst = first.start == own.start
    requireInvariant(
      isFirst || second.start == own.start,
      "the entry at \(own.start) is not one of the siblings at \(first.start) and \(second.start)")
    let sibling = try rows.child(isFirst ? second : first, of: parent)
    let (left, right) = isFirst ? (node, sibling) : (sibling, node)
    // The separator moves down into an inner node, where it replaces the unused one.
    let unused = try right.entry(at: TreeNode.start)
    try rows.free(node.isLeaf ? second.key.tail : unused.key.tail)
    try rows.free(second.child)
    let joined = left.replacing(left.end..<left.end, size: right.end) { writer in
      if !node.isLeaf { writer.append(raw: parent.bytes[second.start..<second.keyEnd]) }
      writer.append(raw: right.bytes[(node.isLeaf ? unused.start : unused.keyEnd)..<right.end])
    }
    first.end = second.end
    first.count += second.count
    return (joined, first)
  }

  /// Writes a node that exceeds `limit` to `row` and a new row. Returns the parent's two entries
  /// without the first separator, or `nil` if the node remains whole and nothing was written.
  private func split(
    _ node: TreeNode, above limit: Int, at side: End?, row: @autoclosure () -> Int
  ) throws(CommandError) -> Bytes? {
    guard node.end > limit else { return nil }
    let entries = try node.entries()
    guard entries.count >= (node.isLeaf ? 2 : 2 * Self.minimumFanOut) else { return nil }
    let cut = side == .first ? 1 : side == .last ? entries.count - 1 : entries.count / 2
    requireInvariant(
      cut > 0 && cut < entries.count, "a split at \(cut) of \(entries.count) leaves an empty node")
    let middle = entries[cut]
    let leftRow = row()
    let rightRow = rows.allocate()
    var writer = ByteWriter(capacity: 32)
    writer.append(varint: leftRow)
    writer.append(varint: entries[..<cut].reduce(0) { $0 + $1.count })
    let right: TreeNode
    if node.isLeaf {
      writer.append(field: try separator(entries[cut - 1], middle, of: node))
      right = node.replacing(TreeNode.start..<middle.start)
    } else {
      writer.append(raw: node.bytes[middle.start..<middle.keyEnd])
      right = node.replacing(TreeNode.start..<middle.keyEnd) { $0.append(varint: 0) }
    }
    writer.append(varint: rightRow)
    writer.append(varint: entries[cut...].reduce(0) { $0 + $1.count })
    try rows.write(node.bytes[0..<middle.start], to: leftRow)
    try rows.write(right.bytes, to: rightRow)
    return writer.take()
  }

  /// The shortest prefix of the right key that is greater than the left key.
  private func separator(
    _ left: TreeNode.Entry, _ right: TreeNode.Entry, of leaf: TreeNode
  ) throws(CommandError) -> TreeRows.NewField {
    let low = try rows.contents(left.key, of: leaf)
    let high = try rows.contents(right.key, of: leaf)
    var common = 0
    while common < min(low.count, high.count), low[common] == high[common] { common += 1 }
    return try rows.field(high[0..<min(common + 1, high.count)], inline: Self.inlineBytes)
  }
}
