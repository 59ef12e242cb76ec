internal import KVBase
internal import KVLeaderless

/// In-memory table of a replica's recently written keys: those with versions above the stable time,
/// up to which all replicas agree. Replicas can differ only in these keys. The keys are grouped
/// into buckets (`RecentSlot`) with one checksum each, so an anti-entropy round compares the
/// checksums and then only a few keys.
///
/// **Completeness.** The table has every recent key that changed since the table was last emptied.
/// Versions that were written before then are at or below `unknownThrough`. The table is therefore
/// complete once the stable time reaches `unknownThrough`, or once `JournalLoad` has added the
/// rest. Even while the table is incomplete, a key that is not in it has no version above both the
/// stable time and `unknownThrough`.
///
/// When the table is full, it is emptied and becomes incomplete.
struct RecentKeys {
  private struct Element {
    var name: KeyName
    var hash: UInt64
    var record: RecentRecord
    /// Indexes of the neighbors in the bucket's doubly linked list, or -1 at either end.
    var previous: Int32 = -1
    var next: Int32 = -1

    /// An empty key marks a removed element, because real keys are never empty.
    var isFree: Bool { name.key.isEmpty }
  }

  private struct Slot {
    var id: RecentSlot
    var sum = RecordSum()
    var first: Int32 = -1
  }

  /// Upper bounds on the encoded sizes of a `KeyDigest` without its key, and of a `SlotSum`.
  private static let outlineBytes = 24
  private static let sumBytes = 33
  /// The number of checksums that fit in one message.
  static let maxSums: Int = Limits.pageBytes / sumBytes

  private var index = NameIndex()
  private var nameBytes = 0
  private var elements: [Element] = []
  private var free: [Int32] = []
  /// The buckets, sorted by ID. Empty buckets are removed once there are many of them.
  private var slots: [Slot] = []
  private var emptySlots = 0

  /// Upper bound for the timestamps of the recent keys that are missing from the table.
  private(set) var unknownThrough: HybridTime
  /// Number of times that the table has been emptied.
  private(set) var emptied = 0

  init(unknownThrough: HybridTime) { self.unknownThrough = unknownThrough }

  var count: Int { index.count }
  /// The size that is checked against the table's limit. A long key counts as several keys.
  var weight: Int { count + nameBytes / 128 }

  func position(of name: KeyName, hash: UInt64) -> Int? {
    index.find(hash) { elements[$0].name == name }
  }

  func version(at position: Int) -> Version { elements[position].record.version }
  func due(at position: Int) -> PurgeTime? { elements[position].record.due }
  func bytes(at position: Int) -> UInt32 { elements[position].record.bytes }

  /// Planted fault: lists the tombstones that are older than `time`.
  func deletions(
    before time: HybridTime
  ) -> [(name: KeyName, policy: ConflictPolicy, due: PurgeTime)] {
    elements.compactMap { element in
      guard !element.isFree, let due = element.record.due, due.isDeletion, due.time < time else {
        return nil
      }
      return (element.name, element.record.outline?.policy ?? .lastWriteWins, due)
    }
  }

  /// Marks the table as complete: it now has every recently written key.
  mutating func complete() { unknownThrough = .zero }

  /// Empties the table. `latest` is an upper bound for the versions of all removed keys.
  mutating func removeAll(latest: HybridTime) {
    let next = emptied + 1
    self = RecentKeys(unknownThrough: latest)
    emptied = next
  }

  // MARK: Updates

  /// Sets the summary of a key's record, or removes the key if `record` is `nil` (the key has no
  /// recent versions). `position` is the key's current index in the table, or `nil` if it is
  /// absent.
  mutating func set(
    _ name: KeyName, hash: UInt64, at position: Int?, to record: RecentRecord?
  ) {
    if let position {
      unlink(position)
      guard let record else { return remove(position) }
      elements[position].record = record
      link(position)
    } else if let record {
      // Copy the key, because it outlives the message buffer that it was decoded from.
      let element = Element(name: name.detached(), hash: hash, record: record)
      let position: Int
      if let reused = free.popLast() {
        position = Int(reused)
        elements[position] = element
      } else {
        position = elements.count
        elements.append(element)
      }
      index.insert(hash, position)
      nameBytes += name.key.count
      link(position)
    }
  }

  private mutating func remove(_ position: Int) {
    index.remove(elements[position].hash, position)
    nameBytes -= elements[position].name.key.count
    elements[position].name = KeyName(KeyspaceID(0), Bytes())
    elements[position].record.outline = nil
    free.append(Int32(position))
  }

  private mutating func link(_ position: Int) {
    let at = slotForInsertion(elements[position].record.slot)
    let next = slots[at].first
    if next < 0 { emptySlots -= 1 }
    slots[at].sum.add(elements[position].record.digest)
    slots[at].first = Int32(position)
    elements[position].previous = -1
    elements[position].next = next
    if next >= 0 { elements[Int(next)].previous = Int32(position) }
  }

  private mutating func unlink(_ position: Int) {
    let at = firstSlot(from: elements[position].record.slot)
    slots[at].sum.remove(elements[position].record.digest)
    let previous = elements[position].previous
    let next = elements[position].next
    if previous >= 0 { elements[Int(previous)].next = next } else { slots[at].first = next }
    if next >= 0 { elements[Int(next)].previous = previous }
    if slots[at].first < 0 { emptySlots += 1 }
  }

  // MARK: Buckets

  /// Returns the index of the first bucket at or after `id`. Searches from the end, because buckets
  /// are sorted by time and most changes are in the latest second.
  @inline(__always)
  private func firstSlot(from id: RecentSlot) -> Int {
    var high = slots.count
    var width = 16
    while high > width, slots[high - width].id >= id {
      high -= width
      width *= 2
    }
    let low: Int = max(0, high - width)
    return low + firstPosition(below: high - low) { slots[low + $0].id >= id }
  }

  /// Returns the index of the bucket `id`, inserting an empty bucket if it does not exist.
  private mutating func slotForInsertion(_ id: RecentSlot) -> Int {
    var at = firstSlot(from: id)
    if at < slots.count, slots[at].id == id { return at }
    if emptySlots > 64, emptySlots * 2 > slots.count {
      slots.removeAll { $0.first < 0 }
      emptySlots = 0
      at = firstSlot(from: id)
    }
    slots.insert(Slot(id: id), at: at)
    emptySlots += 1
    return at
  }

  /// Called when anti-entropy has confirmed all writes up to `stableTime`. Removes the keys that
  /// have no later version. For the other keys with versions up to `stableTime`, recomputes the
  /// bucket and digest.
  mutating func raise(to stableTime: HybridTime, _ digests: inout APDigests) {
    let after = RecentSlot(second: stableTime.seconds + 1, bucket: 0)
    var changed: [Int] = []
    for slot in slots[..<firstSlot(from: after)] {
      var next = slot.first
      while next >= 0 {
        changed.append(Int(next))
        next = elements[Int(next)].next
      }
    }
    for position in changed {
      let element = elements[position]
      let raised = element.record.raised(
        to: stableTime, element.name, hash: element.hash, &digests)
      set(element.name, hash: element.hash, at: position, to: raised)
    }
    let end = firstSlot(from: after)
    let kept = slots[..<end].filter { $0.first >= 0 }
    emptySlots -= end - kept.count
    slots.replaceSubrange(..<end, with: kept)
  }

  mutating func drop(_ keyspace: KeyspaceID) {
    for position in elements.indices {
      let element = elements[position]
      guard !element.isFree, element.name.keyspace == keyspace else { continue }
      set(element.name, hash: element.hash, at: position, to: nil)
    }
  }

  // MARK: Queries

  /// Returns the checksum of each nonempty bucket up to the second that contains `through`.
  func sums(through: HybridTime) -> [SlotSum] {
    slots.prefix { $0.id.second <= through.seconds }.filter { $0.first >= 0 }.map {
      SlotSum($0.id, $0.sum)
    }
  }

  /// Returns the keys in the buckets `ids` with their digests, or `nil` if they do not fit in one
  /// message.
  func outlines(_ ids: [RecentSlot]) -> [KeyDigest]? {
    var outlines: [KeyDigest] = []
    var bytes = 0
    for id in ids {
      let at = firstSlot(from: id)
      guard at < slots.count, slots[at].id == id else { continue }
      var next = slots[at].first
      while next >= 0 {
        let element = elements[Int(next)]
        bytes += element.name.key.count + Self.outlineBytes
        guard bytes <= Limits.pageBytes else { return nil }
        outlines.append(KeyDigest(element.name, element.record.digest))
        next = element.next
      }
    }
    return outlines.sorted { $0.name < $1.name }
  }
}
