internal import KVBase
internal import KVCommand

/// The members of a hash, a set or a sorted set.
///
/// A key of the collection's tree is a 6-byte hash of the member, followed by the member. A scan
/// cursor is such a hash, so it needs no state and is below 2^53, as JavaScript clients require. A
/// sorted set has a second tree, whose keys are the encoded score followed by the member.
///
/// Removing a long range from the first tree would rewrite nearly all of its pages. Its keys stay
/// there as *stale keys* instead, which the second tree lacks, until later writes sweep them out.
struct MemberTable {
  struct Entry {
    let member: Bytes
    /// The value of a field, the result of `Score.stored`, or empty in a set.
    let value: Bytes
  }

  private static var hashBytes: Int { 6 }
  /// A scan returns all members of a table up to this size at once, as Valkey does.
  private static var smallCount: Int { 128 }
  /// A scan ends beyond this size, so that its reply fits with any further member.
  private static var scanBytes: Int { 1 << 20 }
  /// The memory that a collected member needs in addition to its bytes.
  static var entryOverhead: Int { 96 }
  /// A write examines this many keys for each one that it adds. That bounds the stale keys' share.
  private static var sweptKeys: Int { 4 }
  /// Maximum size of the members that one command sweeps, or copies in order to avoid stale keys.
  private static var cleanupBytes: Int { 16 << 20 }

  let kind: CollectionHead.Kind
  private let key: Bytes
  private let stored: StoredCollection
  private let dataset: Dataset
  private let initialKeys: Int

  static func open(_ key: Bytes, _ kind: CollectionHead.Kind, in dataset: Dataset)
    throws(CommandError) -> Self?
  {
    try StoredCollection.open(key, kind, in: dataset).map {
      Self(kind: kind, key: key, stored: $0, dataset: dataset, initialKeys: $0.tree.count)
    }
  }

  /// The table is empty if the key is absent. Only `save` creates the key.
  static func openOrEmpty(_ key: Bytes, _ kind: CollectionHead.Kind, in dataset: Dataset)
    throws(CommandError) -> Self
  {
    let stored = try StoredCollection.openOrCreate(key, kind, in: dataset)
    return Self(
      kind: kind, key: key, stored: stored, dataset: dataset, initialKeys: stored.tree.count)
  }

  /// Replaces the key by distinct members, or deletes it if there are none.
  static func store(
    _ entries: [Entry], at key: Bytes, _ kind: CollectionHead.Kind, in dataset: Dataset
  ) throws(CommandError) {
    guard !entries.isEmpty else {
      try dataset.delete(key)
      return
    }
    // The pages would exceed the limit too, but only after seconds of work.
    let copies = kind == .zset ? 2 : 1
    let bytes = entries.reduce(0) { $0 + hashBytes + copies * ($1.member.count + $1.value.count) }
    guard bytes <= dataset.limits.writtenBytes
    else { throw dataset.interrupt(.tooLarge(dataset.limits.writesTooLarge)) }
    try dataset.chargeSorting(entries.lazy.map(\.member))
    let stored = StoredCollection(key, kind, in: dataset)
    // Insertion in key order fills the pages.
    for (name, value) in entries.map({ (hashed($0.member), $0.value) }).sorted(by: <) {
      try stored.tree.set(name, to: value)
    }
    if kind == .zset {
      for name in entries.map({ orderKey($0.value, $0.member) }).sorted() {
        try stored.order.set(name, to: Bytes())
      }
    }
    try stored.save()
  }

  var count: Int { exactTree.count }

  func value(of member: Bytes) throws(CommandError) -> Bytes? {
    var cursor = Tree.Cursor()
    return try value(of: member, near: &cursor)
  }

  /// A shared cursor speeds up lookups in the order of another table's `visit`.
  func value(of member: Bytes, near cursor: inout Tree.Cursor) throws(CommandError) -> Bytes? {
    guard let value = try stored.tree.value(of: Self.hashed(member), near: &cursor) else {
      return nil
    }
    return try isStale(Entry(member: member, value: value)) ? nil : value
  }

  func set(_ member: Bytes, to value: Bytes) throws(CommandError) {
    let old = try stored.tree.set(Self.hashed(member), to: value)
    if kind == .zset {
      if let old { try stored.order.remove(Self.orderKey(old, member)) }
      try stored.order.set(Self.orderKey(value, member), to: Bytes())
    }
  }

  /// Returns the old value.
  @discardableResult func remove(_ member: Bytes) throws(CommandError) -> Bytes? {
    if hasStaleKeys, try value(of: member) == nil { return nil }
    guard let old = try stored.tree.remove(Self.hashed(member)) else { return nil }
    if kind == .zset { try stored.order.remove(Self.orderKey(old, member)) }
    return old
  }

  /// Call it only after a change. It deletes the key if no member is left.
  func save() throws(CommandError) {
    if hasStaleKeys, count == 0 {
      try dataset.delete(key)
      return
    }
    try sweep()
    try stored.save()
  }

  // MARK: Stale keys

  private var hasStaleKeys: Bool { stored.sweepRank != nil }
  /// A tree with exactly the members. `exactEntry` decodes its elements.
  private var exactTree: Tree { hasStaleKeys ? stored.order : stored.tree }

  private func exactEntry(_ element: Tree.Element) -> Entry {
    hasStaleKeys ? Self.entry(inScoreOrder: element) : Self.entry(element)
  }

  private func isStale(_ entry: Entry) throws(CommandError) -> Bool {
    guard hasStaleKeys else { return false }
    return try !stored.order.rank(of: Self.orderKey(entry.value, entry.member)).isFound
  }

  private func sweep() throws(CommandError) {
    guard var rank = stored.sweepRank else { return }
    var bytes = 0
    for _ in 0..<Self.sweptKeys * max(1, stored.tree.count - initialKeys) {
      guard stored.tree.count > count, bytes < Self.cleanupBytes else { break }
      if rank >= stored.tree.count { rank = 0 }
      let entry = Self.entry(try stored.tree.element(at: rank))
      bytes += entry.member.count
      if try isStale(entry) { _ = try stored.tree.take(at: rank) } else { rank += 1 }
    }
    stored.sweepRank = stored.tree.count > count ? rank : nil
  }

  /// Replaces the set by a copy without these ranks, so that all its pages are reclaimed in the
  /// background. Returns false if too much would have to be copied.
  private func replaceByCopy(without ranks: Range<Int>) throws(CommandError) -> Bool {
    guard count - ranks.count <= dataset.limits.eagerMembers else { return false }
    var kept: [Entry] = []
    var bytes = 0
    for part in [0..<ranks.lowerBound, ranks.upperBound..<count] {
      try stored.order.visit(part) { element in
        kept.append(Self.entry(inScoreOrder: element))
        bytes += element.key.count
        return bytes <= Self.cleanupBytes
      }
    }
    guard bytes <= Self.cleanupBytes, var record = try dataset.record(key) else { return false }
    try Self.store(kept, at: key, kind, in: dataset)
    // The old record has the key's deadline and lease.
    guard let copy = try dataset.record(key) else { throw .damagedCollection }
    record.value = copy.value
    try dataset.put(key, record)
    return true
  }

  // MARK: Any order

  /// Continues while `body` returns true.
  func visit(_ body: (Entry) throws(CommandError) -> Bool) throws(CommandError) {
    try exactTree.visit(0..<count) { element throws(CommandError) in
      try body(exactEntry(element))
    }
  }

  /// See `Tree.collect`.
  @inline(__always) func collect<Item>(_ add: (Entry, inout [Item]) -> Void) throws(CommandError)
    -> [Item]
  {
    try exactTree.collect(0..<count) { add(exactEntry($0), &$1) }
  }

  /// Returns about `limit` members, and the next cursor, which is 0 at the end.
  func scan(from cursor: UInt64, limit: Int) throws(CommandError) -> ([Entry], next: UInt64) {
    guard cursor >> (8 * Self.hashBytes) == 0 else { return ([], 0) }
    let start = try stored.tree.rank(of: Self.hashed(Bytes(), position: cursor)).rank
    let limit = count <= Self.smallCount ? count : limit
    var entries = [Entry]()
    var last = cursor
    var next = UInt64.zero
    var bytes = 0
    try stored.tree.visit(start..<stored.tree.count) { element throws(CommandError) in
      let entry = Self.entry(element)
      let position = Self.position(of: entry.member)
      // A cursor cannot point between members with equal hashes.
      guard entries.count < limit && bytes < Self.scanBytes || position == last else {
        next = position
        return false
      }
      try chargeMemory(entry)
      if try !isStale(entry) { entries.append(entry) }
      last = position
      bytes += Self.size(of: entry)
      return true
    }
    return (entries, next)
  }

  /// Picks up to `amount` distinct members. A negative amount is exact and allows repetitions.
  func sample(_ amount: Int) throws(CommandError) -> [Entry] {
    guard amount < count else { return try collect { $1.append($0) } }
    guard count > 0 else { return [] }
    // Charging for all picks first makes a huge amount fail at once.
    try dataset.charge(1024 * min(abs(amount), 1 << 32))
    // This is a Fisher-Yates shuffle of the ranks that stores only the displaced ones.
    var displaced: [Int: Int] = [:]
    var entries: [Entry] = []
    for step in 0..<abs(amount) {
      let first = amount < 0 ? 0 : step
      let slot = first + Int(dataset.random.below(UInt64(count - first)))
      let entry = exactEntry(try exactTree.element(at: displaced[slot] ?? slot))
      if amount > 0 { displaced[slot] = displaced[first] ?? first }
      try chargeMemory(entry)
      entries.append(entry)
    }
    return entries
  }

  /// Removes random members, and saves the table.
  func popSample(_ amount: Int) throws(CommandError) -> [Entry] {
    let entries = try sample(amount)
    guard !entries.isEmpty else { return [] }
    if entries.count == count {
      try dataset.delete(key)
    } else {
      for entry in entries { try remove(entry.member) }
      try save()
    }
    return entries
  }

  // MARK: Score order

  /// The number of members that sort before this encoded score and member.
  func rank(score: Bytes, member: Bytes) throws(CommandError) -> Int {
    try stored.order.rank(of: Self.orderKey(score, member)).rank
  }

  /// The number of members that are smaller than this one, provided that the order of the scores is
  /// also that of the members.
  func rank(ignoringScores member: Bytes) throws(CommandError) -> Int {
    guard count > 0 else { return 0 }
    let score = try entry(at: 0).value
    if try entry(at: count - 1).value == score { return try rank(score: score, member: member) }
    // The keys of inner nodes may be those of removed members, so only the leaves are compared.
    var candidates = 0..<count
    while !candidates.isEmpty {
      let middle = candidates.lowerBound + candidates.count / 2
      let isSmaller = try entry(at: middle).member < member
      candidates = isSmaller ? middle + 1..<candidates.upperBound : candidates.lowerBound..<middle
    }
    return candidates.lowerBound
  }

  private func entry(at rank: Int) throws(CommandError) -> Entry {
    try Self.entry(inScoreOrder: stored.order.element(at: rank))
  }

  func entries(ranks: Range<Int>, descending: Bool = false) throws(CommandError) -> [Entry] {
    try stored.order.collect(ranks, descending: descending) { element, entries in
      entries.append(Self.entry(inScoreOrder: element))
    }
  }

  /// Removes the members, and saves the table.
  func remove(ranks: Range<Int>) throws(CommandError) {
    guard !ranks.isEmpty else { return }
    guard ranks.count < count else {
      try dataset.delete(key)
      return
    }
    if ranks.count > dataset.limits.eagerMembers {
      try dataset.requireBlockingThread()
      if try replaceByCopy(without: ranks) { return }
      stored.sweepRank = stored.sweepRank ?? 0
    } else {
      try stored.order.visit(ranks) { element throws(CommandError) in
        try stored.tree.remove(Self.hashed(Self.entry(inScoreOrder: element).member))
        return true
      }
    }
    try stored.order.remove(ranks: ranks)
    try save()
  }

  // MARK: Keys of the trees

  private func chargeMemory(_ entry: Entry) throws(CommandError) {
    try dataset.chargeMemory(Self.size(of: entry))
  }

  private static func size(of entry: Entry) -> Int {
    entryOverhead + entry.member.count + entry.value.count
  }

  private static func entry(_ element: Tree.Element) -> Entry {
    Entry(member: element.key[hashBytes..<element.key.count], value: element.value)
  }

  private static func entry(inScoreOrder element: Tree.Element) -> Entry {
    let key = element.key
    return Entry(member: key[Score.bytes..<key.count], value: key[0..<Score.bytes])
  }

  private static func position(of member: Bytes) -> UInt64 {
    XXH3.hash(member) >> (64 - 8 * hashBytes)
  }

  private static func hashed(_ member: Bytes, position: UInt64? = nil) -> Bytes {
    var writer = ByteWriter(capacity: 8 + member.count)
    writer.append((position ?? Self.position(of: member)) << (64 - 8 * hashBytes))
    writer.truncate(to: hashBytes)
    writer.append(raw: member)
    return writer.take()
  }

  private static func orderKey(_ score: Bytes, _ member: Bytes) -> Bytes {
    var writer = ByteWriter(capacity: score.count + member.count)
    writer.append(raw: score)
    writer.append(raw: member)
    return writer.take()
  }
}

extension Dataset {
  func chargeSorting(_ members: some Collection<Bytes>) throws(CommandError) {
    let depth = Int.bitWidth - members.count.leadingZeroBitCount
    try charge(depth * members.reduce(0) { $0 + 64 + $1.count })
  }
}
