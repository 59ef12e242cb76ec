internal import KVBase
internal import KVQuorum

/// The keys of a replica whose records know anything above its stable time, with a sum of their
/// digests for each slot: only there can replicas differ, so a round compares sums and then few
/// keys.
///
/// **What may be missing.** The table has every key that was changed since it was last emptied.
/// What a record knew before that is not later than `unknownThrough`. So the table is complete once
/// the replica is stable through that time, or once a scan has added what was missing; and in any
/// case a key that is not in it holds no version above both times.
///
/// When it is full it is emptied, and what it knew is unknown.
struct RecentKeys {
  private struct Element {
    var name: KeyName
    var hash: UInt64
    var record: RecentRecord
    /// The others of the same slot; -1: none.
    var previous: Int32 = -1
    var next: Int32 = -1

    /// No key is empty: this stands where an element was removed.
    var isFree: Bool { name.key.isEmpty }
  }

  private struct Slot {
    var id: RecentSlot
    var sum = RecordSum()
    var first: Int32 = -1
  }

  /// An outline on the wire, but for its key; a sum of a slot.
  private static let outlineBytes = 24
  private static let sumBytes = 33

  private var index = NameIndex()
  private var nameBytes = 0
  private var elements: [Element] = []
  private var free: [Int32] = []
  /// By id; those that have become empty are removed when they are many.
  private var slots: [Slot] = []
  private var emptySlots = 0

  /// No key that is missing knows anything later.
  private(set) var unknownThrough: HybridTime
  /// Rises when the table is emptied.
  private(set) var emptied = 0

  init(unknownThrough: HybridTime) { self.unknownThrough = unknownThrough }

  var count: Int { index.count }
  /// What is held against the limit: a long key counts as several.
  var weight: Int { count + nameBytes / 128 }

  func position(of name: KeyName, hash: UInt64) -> Int? {
    index.find(hash) { elements[$0].name == name }
  }

  func version(at position: Int) -> Version { elements[position].record.version }
  func due(at position: Int) -> DueTime? { elements[position].record.due }
  func bytes(at position: Int) -> UInt32 { elements[position].record.bytes }

  #if PlantedFaults
    func deletions(
      before time: HybridTime
    ) -> [(name: KeyName, policy: ConflictPolicy, due: DueTime)] {
      elements.compactMap { element in
        guard !element.isFree, let due = element.record.due, due.isDeletion, due.time < time else {
          return nil
        }
        return (element.name, element.record.outline == nil ? .lastWriteWins : .siblings, due)
      }
    }
  #endif

  /// Everything is known from now on.
  mutating func complete() { unknownThrough = .zero }

  /// Forgets all keys, none of which knows anything after `latest`.
  mutating func removeAll(latest: HybridTime) {
    let next = emptied + 1
    self = RecentKeys(unknownThrough: latest)
    emptied = next
  }

  // MARK: Changes

  /// Notes what a record is now, `nil`: it knows nothing above the stable time. `position` is where
  /// the key was found.
  mutating func set(
    _ name: KeyName, hash: UInt64, at position: Int?, to record: RecentRecord?
  ) {
    if let position {
      unlink(position)
      guard let record else { return remove(position) }
      elements[position].record = record
      link(position)
    } else if let record {
      // The name outlives the buffer that it came in.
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

  // MARK: Slots

  /// Most changes are of the last second, so the search goes from the end.
  private func firstSlot(from id: RecentSlot) -> Int {
    var high = slots.count
    var width = 16
    while high > width, slots[high - width].id >= id {
      high -= width
      width *= 2
    }
    var low = max(0, high - width)
    while low < high {
      let middle = (low + high) / 2
      if slots[middle].id < id { low = middle + 1 } else { high = middle }
    }
    return low
  }

  /// The slot's place; where there was none, it is added as an empty one.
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

  /// The replica is stable through `floor`: keys that know nothing later go, and those that do are
  /// filed anew.
  mutating func raise(to floor: HybridTime, _ digests: inout QuorumDigests) {
    let after = RecentSlot(second: floor.seconds + 1, bucket: 0)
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
        to: floor, element.name, hash: element.hash, &digests)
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

  // MARK: Answers

  /// Of the slots up to that of `through`; `nil`: they are more than one message may have.
  func sums(through: HybridTime) -> [SlotSum]? {
    let sums = slots.prefix { $0.id.second <= through.seconds }.filter { $0.first >= 0 }.map {
      SlotSum($0.id, $0.sum)
    }
    return sums.count * Self.sumBytes <= Limits.pageBytes ? sums : nil
  }

  /// `nil`: they are more than one message may have.
  func outlines(_ ids: [RecentSlot]) -> [KeyOutline]? {
    var outlines: [KeyOutline] = []
    var bytes = 0
    for id in ids {
      let at = firstSlot(from: id)
      guard at < slots.count, slots[at].id == id else { continue }
      var next = slots[at].first
      while next >= 0 {
        let element = elements[Int(next)]
        bytes += element.name.key.count + Self.outlineBytes
        guard bytes <= Limits.pageBytes else { return nil }
        outlines.append(KeyOutline(element.name, element.record.digest))
        next = element.next
      }
    }
    return outlines.sorted { $0.name < $1.name }
  }
}
