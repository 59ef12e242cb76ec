internal import KVBase

/// A B+ tree whose inner nodes count the elements below each child, so that an element can be found
/// by its key or by its rank. Keys are unique and in bytewise order, except that a list uses only
/// empty keys and ranks. `TreeNode` describes the bytes.
///
/// The root is in memory until `StoredCollection.save` stores it. After an error, the command must
/// fail, so that its writes are rolled back.
///
/// Stored bytes can be damaged, so a contradiction in them is the error `damagedCollection`. The
/// assertions here and in `TreeBalancer` and `TreeRows` hold for any stored bytes.
final class Tree {
  struct Element {
    let key: Bytes
    let value: Bytes
  }

  /// The place in a leaf at which an element is, or would be inserted.
  fileprivate struct Position {
    var path: [TreeBalancer.Step] = []
    var node: TreeNode
    var offset = TreeNode.start
    var rank = 0
    var found: TreeNode.Entry?
  }

  /// The end of the last lookup. Any change of the tree invalidates it.
  struct Cursor {
    fileprivate var key: Bytes = Bytes()
    fileprivate var position: Position?
  }

  private let rows: TreeRows
  private(set) var root = TreeNode.empty
  private(set) var count = 0

  init(_ rows: TreeRows) { self.rows = rows }

  func load(from head: Bytes, at offset: inout Int) throws(CommandError) {
    count = try head.varint(at: &offset)
    root = try TreeNode(head.counted(at: &offset))
    guard count < TreeNode.countLimit, root.isEmpty == (count == 0) else {
      throw .damagedCollection
    }
  }

  func encode(into writer: inout ByteWriter) {
    writer.append(varint: count)
    writer.append(counted: root.bytes)
  }

  // MARK: Access by key

  func value(of key: Bytes) throws(CommandError) -> Bytes? { try value(at: find(key)) }

  /// Lookups in ascending order that share a cursor pass each node only once.
  func value(of key: Bytes, near cursor: inout Cursor) throws(CommandError) -> Bytes? {
    var position: Position
    if let last: Position = cursor.position.take(), key >= cursor.key {
      position = last
      try move(&position, forwardTo: key)
    } else {
      position = try find(key)
    }
    defer { cursor = Cursor(key: key, position: position) }
    return try value(at: position)
  }

  /// The number of smaller keys.
  func rank(of key: Bytes) throws(CommandError) -> (rank: Int, isFound: Bool) {
    let position = try find(key)
    return (position.rank, position.found != nil)
  }

  /// Returns the old value. Nothing is written if it equals the new one.
  @discardableResult func set(_ key: Bytes, to value: Bytes) throws(CommandError) -> Bytes? {
    let position = try find(key)
    let old = try self.value(at: position)
    if old != value { try put(key, value, at: position) }
    return old
  }

  @discardableResult func remove(_ key: Bytes) throws(CommandError) -> Bytes? {
    try take(at: find(key))
  }

  // MARK: Access by rank

  func element(at rank: Int) throws(CommandError) -> Element {
    let position = try find(rank: rank)
    guard let entry = position.found else { throw .damagedCollection }
    return try element(entry, of: position.node)
  }

  func insert(_ value: Bytes, at rank: Int) throws(CommandError) {
    var position = try find(rank: rank)
    position.found = nil
    try put(Bytes(), value, at: position)
  }

  func replace(at rank: Int, by value: Bytes) throws(CommandError) {
    try put(Bytes(), value, at: find(rank: rank))
  }

  /// Removes one element in one descent, and returns its value.
  func take(at rank: Int) throws(CommandError) -> Bytes {
    guard let value = try take(at: find(rank: rank)) else { throw .damagedCollection }
    return value
  }

  /// Like `visit` and `elements`, it ignores ranks that do not exist.
  func remove(ranks: Range<Int>) throws(CommandError) {
    var rest = ranks.clamped(to: 0..<count)
    while !rest.isEmpty { rest = rest.dropLast(try removeSubtrees(in: rest)) }
  }

  /// Calls `body` until it returns false. It must not change the tree.
  func visit(
    _ ranks: Range<Int>, descending: Bool = false, _ body: (Element) throws(CommandError) -> Bool
  ) throws(CommandError) {
    let ranks = ranks.clamped(to: 0..<count)
    let before = count
    if !ranks.isEmpty { _ = try visit(ranks, of: root, descending: descending, body) }
    requireInvariant(count == before, "a visit has changed \(before) elements into \(count)")
  }

  func elements(_ ranks: Range<Int>, descending: Bool = false) throws(CommandError) -> [Element] {
    try collect(ranks, descending: descending) { element, all in all.append(element) }
  }

  /// Returns the items that `add` appends for the elements, whose memory counts for the command.
  @inline(__always) func collect<Item>(
    _ ranks: Range<Int>, descending: Bool = false,
    _ add: (Element, inout [Item]) throws(CommandError) -> Void
  ) throws(CommandError) -> [Item] {
    var items: [Item] = []
    // A damaged count must not determine an allocation.
    items.reserveCapacity(min(ranks.count, 4096))
    try visit(ranks, descending: descending) { element throws(CommandError) in
      try rows.dataset.chargeMemory(
        MemoryLayout<Element>.size + element.key.count + element.value.count)
      try add(element, &items)
      return true
    }
    return items
  }

  // MARK: Searching

  private func find(_ key: Bytes) throws(CommandError) -> Position {
    var position = Position(node: root)
    try descend(&position, to: key)
    return position
  }

  private func descend(_ position: inout Position, to key: Bytes) throws(CommandError) {
    while case let node = position.node, !node.isLeaf {
      var entry = try node.entry(at: TreeNode.start)
      position.rank += try advance(&entry, of: node, to: key)
      guard position.rank < count else { throw .damagedCollection }
      try descend(&position, through: entry)
    }
    try advance(&position, to: key)
    guard position.rank + (position.found?.count ?? 0) <= count else { throw .damagedCollection }
  }

  /// Climbs only to the lowest node that must contain the key. The rank is then invalid.
  private func move(_ position: inout Position, forwardTo key: Bytes) throws(CommandError) {
    position.found = nil
    try advance(&position, to: key)
    guard position.offset >= position.node.end else { return }
    while case (let node, var entry)? = position.path.popLast() {
      _ = try advance(&entry, of: node, to: key)
      guard entry.end < node.end || position.path.isEmpty else { continue }
      position.node = node
      position.offset = TreeNode.start
      position.rank = 0
      try descend(&position, through: entry)
      return try descend(&position, to: key)
    }
  }

  /// Moves to the child that can have the key, and returns the number of elements that it passes.
  @inline(__always) private func advance(
    _ entry: inout TreeNode.Entry, of node: TreeNode, to key: Bytes
  ) throws(CommandError) -> Int {
    var passed: Int = 0
    while entry.end < node.end {
      let next = try node.entry(at: entry.end)
      if try rows.compare(key, with: next.key, of: node) < 0 { break }
      passed += entry.count
      entry = next
    }
    return passed
  }

  /// Moves within the leaf to its first key that is not smaller.
  private func advance(_ position: inout Position, to key: Bytes) throws(CommandError) {
    let leaf = position.node
    while position.offset < leaf.end {
      let entry = try leaf.entry(at: position.offset)
      let order = try rows.compare(key, with: entry.key, of: leaf)
      if order == 0 { position.found = entry }
      if order <= 0 { break }
      position.offset = entry.end
      position.rank += 1
    }
  }

  /// The rank `count` is the place after the last element. Callers derive ranks from stored data,
  /// so a rank that is out of range indicates damage.
  private func find(rank: Int) throws(CommandError) -> Position {
    guard rank >= 0, rank <= count else { throw .damagedCollection }
    var position = Position(node: root, rank: rank)
    var rest = rank
    while case let node = position.node, !node.isLeaf {
      var entry = try node.entry(at: TreeNode.start)
      while rest >= entry.count, entry.end < node.end {
        rest -= entry.count
        entry = try node.entry(at: entry.end)
      }
      try descend(&position, through: entry)
    }
    let leaf = position.node
    for _ in 0..<rest { position.offset = try leaf.entry(at: position.offset).end }
    if rank < count { position.found = try leaf.entry(at: position.offset) }
    return position
  }

  private func descend(
    _ position: inout Position, through entry: TreeNode.Entry
  ) throws(CommandError) {
    position.path.reserveCapacity(Int(root.height))
    position.path.append((position.node, entry))
    position.node = try rows.child(entry, of: position.node)
  }

  private func value(at position: Position) throws(CommandError) -> Bytes? {
    guard let entry = position.found else { return nil }
    return try rows.contents(entry.value, of: position.node)
  }

  private func element(_ entry: TreeNode.Entry, of leaf: TreeNode) throws(CommandError) -> Element {
    Element(
      key: try rows.contents(entry.key, of: leaf), value: try rows.contents(entry.value, of: leaf))
  }

  /// `ranks` is relative to `node`. Returns false if `body` has ended the visit.
  private func visit(
    _ ranks: Range<Int>, of node: TreeNode, descending: Bool,
    _ body: (Element) throws(CommandError) -> Bool
  ) throws(CommandError) -> Bool {
    @inline(__always) func continues(after entry: TreeNode.Entry, at rank: Int)
      throws(CommandError) -> Bool
    {
      guard !node.isLeaf else { return try body(element(entry, of: node)) }
      let part = max(ranks.lowerBound - rank, 0)..<min(ranks.upperBound - rank, entry.count)
      return try visit(part, of: rows.child(entry, of: node), descending: descending, body)
    }
    var postponed: [(offset: Int, rank: Int)] = []
    var offset = TreeNode.start
    var rank = 0
    while rank < ranks.upperBound {
      let entry = try node.entry(at: offset)
      if rank + entry.count > ranks.lowerBound {
        if descending {
          postponed.append((offset, rank))
        } else if try !continues(after: entry, at: rank) {
          return false
        }
      }
      offset = entry.end
      rank += entry.count
    }
    for (offset, rank) in postponed.reversed() {
      guard try continues(after: node.entry(at: offset), at: rank) else { return false }
    }
    return true
  }

  // MARK: Changing

  /// Replaces the value of the element that was found, or inserts an element.
  private func put(_ key: Bytes, _ value: Bytes, at position: Position) throws(CommandError) {
    let leaf = position.node
    let old = position.found
    let range = old.map { $0.keyEnd..<$0.end } ?? position.offset..<position.offset
    let size = (old == nil ? key.count : 0) + value.count
    let fitsRoot = root.isLeaf && leaf.end - range.count + size < TreeBalancer.rootLeafBytes
    let limit = fitsRoot ? size : TreeBalancer.inlineBytes
    let newKey = old == nil ? try rows.field(key, inline: limit) : nil
    let newValue = try rows.field(value, inline: value.count > limit ? 0 : limit)
    try rows.free(old?.value.tail ?? 0)
    let changed = leaf.replacing(range, size: 16 + min(size, 2 * limit)) { writer in
      if let newKey { writer.append(field: newKey) }
      writer.append(field: newValue)
    }
    let rank = position.rank
    try write(changed, below: position.path, added: old == nil ? 1 : 0, at: rank..<rank)
  }

  private func take(at position: Position) throws(CommandError) -> Bytes? {
    guard let entry = position.found else { return nil }
    let value = try value(at: position)
    try rows.forEach(under: entry, of: position.node, rows.free)
    let changed = position.node.replacing(entry.start..<entry.end)
    let rank = position.rank
    try write(changed, below: position.path, added: -1, at: rank..<rank + 1)
    return value
  }

  /// Removes the entries that lie entirely in `ranks` from the highest node that has any, and
  /// returns the number of their elements. Starting at the top keeps a merge from rewriting nodes
  /// that are about to be freed.
  private func removeSubtrees(in ranks: Range<Int>) throws(CommandError) -> Int {
    var position = Position(node: root)
    while true {
      let node = position.node
      var offset = TreeNode.start
      var rank = position.rank
      var run = 0..<0
      var removed = 0
      var partial: (entry: TreeNode.Entry, rank: Int)?
      while offset < node.end, rank < ranks.upperBound {
        let entry = try node.entry(at: offset)
        if rank >= ranks.lowerBound, rank + entry.count <= ranks.upperBound {
          try rows.forEach(under: entry, of: node, rows.free)
          run = (removed == 0 ? offset : run.lowerBound)..<entry.end
          removed += entry.count
        } else if partial == nil, rank + entry.count > ranks.lowerBound {
          partial = (entry, rank)
        }
        offset = entry.end
        rank += entry.count
      }
      if removed > 0 {
        try write(node.replacing(run), below: position.path, added: -removed, at: ranks)
        return removed
      }
      guard let partial else { throw .damagedCollection }
      position.rank = partial.rank
      try descend(&position, through: partial.entry)
    }
  }

  private func write(
    _ changed: TreeNode, below path: [TreeBalancer.Step], added: Int, at ranks: Range<Int>
  ) throws(CommandError) {
    requireInvariant(
      ranks.lowerBound >= 0 && ranks.upperBound <= count,
      "cannot change the ranks \(ranks) of \(count) elements")
    requireInvariant(
      added <= 1 && -added <= ranks.count, "cannot add \(added) elements at the ranks \(ranks)")
    let end: TreeBalancer.End? =
      ranks.lowerBound == 0 ? .first : ranks.upperBound == count ? .last : nil
    root = try TreeBalancer(rows: rows, added: added, end: end).write(changed, below: path) ?? root
    count += added
  }
}
