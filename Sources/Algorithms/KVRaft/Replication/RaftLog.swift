internal import KVBase

/// A replica's log: an outline (index range, terms and configurations) and an in-memory tail of
/// recent entries.
///
/// Entries before the tail exist only in the log store. The owner must not evict an entry that is
/// not yet durable, because there is no other copy to read it back from.
///
/// Invariant: the tail is a suffix of the log, and its terms agree with the outline.
struct RaftLog: Sendable {
  private(set) var outline: LogOutline
  /// Storage for the in-memory entries, which are `slots[head...]`. The elements before `head` have
  /// been evicted. They are removed from the array in batches.
  private var slots: [LogEntry] = []
  private var head = 0
  /// Encoded size of the entries in memory, in bytes.
  private(set) var tailBytes = 0

  /// Creates a log from its metadata, with no entries in memory: all are only in the log store.
  init(_ outline: LogOutline) { self.outline = outline }

  /// Index immediately before the first entry that the log retains.
  var baseIndex: LogIndex { outline.baseIndex }
  var lastIndex: LogIndex { outline.lastIndex }
  var lastTerm: Term { outline.lastTerm }
  var tailCount: Int { slots.count - head }
  var tail: ArraySlice<LogEntry> { slots[head...] }
  /// Index of the first entry in memory, or `lastIndex + 1` if the tail is empty.
  var tailFirst: LogIndex { LogIndex(lastIndex.rawValue + 1 - UInt64(tailCount)) }

  /// Returns the term of the entry at `index`, or `nil` if `index` is before the base or after the
  /// last entry.
  func term(at index: LogIndex) -> Term? { outline.term(at: index) }

  /// Returns the highest index up to `index` whose term is at most `term`. This is the last point
  /// at which two logs may agree.
  func highestIndex(upTo index: LogIndex, termAtMost term: Term) -> LogIndex {
    outline.highestIndex(upTo: index, termAtMost: term)
  }

  /// Appends an entry. For a configuration entry, `configuration` is its decoded payload.
  mutating func append(_ entry: consuming LogEntry, configuration: GroupConfiguration? = nil) {
    outline.append(index: entry.index, term: entry.term, configuration: configuration)
    tailBytes += entry.encodedSize
    slots.append(entry)
  }

  /// Removes all entries after `index`. Returns true if that rolled back a configuration.
  @discardableResult
  mutating func truncate(after index: LogIndex) -> Bool {
    let remaining = max(0, tailCount - max(0, lastIndex - index))
    let rollsBack = outline.truncate(after: index)
    while tailCount > remaining { tailBytes -= slots.removeLast().encodedSize }
    if tailCount == 0 { evictAll() }
    return rollsBack
  }

  /// Records that the log store has discarded the entries up to and including `index`.
  mutating func compact(through index: LogIndex) {
    guard index > baseIndex else { return }
    while tailCount > 0 && tailFirst <= index { evictFirst() }
    outline.compact(through: index)
  }

  /// Empties the log so that it starts after a snapshot.
  mutating func reset(index: LogIndex, term: Term, configuration: GroupConfiguration) {
    evictAll()
    outline = LogOutline(baseIndex: index, baseTerm: term, configuration: configuration)
  }

  /// Returns the entries `from...through`, which must be in the tail. The result is limited to
  /// `maxBytes` but always has at least one entry.
  func entries(from: LogIndex, through: LogIndex, maxBytes: Int) -> [LogEntry] {
    precondition(
      from >= tailFirst && through <= lastIndex && from <= through,
      "requested entries \(from)...\(through) are not all in memory, which holds entries "
        + "\(tailFirst)...\(lastIndex)")
    let start = head + (from - tailFirst)
    let limit = head + (through - tailFirst)
    // Fast path for the common case: the whole tail is requested and fits within `maxBytes`.
    if start == head && limit == slots.count - 1 && tailBytes <= maxBytes {
      return Array(slots[start...limit])
    }
    var bytes = slots[start].encodedSize
    var end = start
    while end < limit {
      bytes += slots[end + 1].encodedSize
      if bytes > maxBytes { break }
      end += 1
    }
    return Array(slots[start...end])
  }

  /// Copies small payloads out of the network read buffers that they point into. Otherwise the
  /// in-memory log would retain those buffers, which may be a hundred times larger than the
  /// payloads. `entries` are the in-memory entries starting at index `from`. All copies share one
  /// new buffer.
  mutating func detach(_ entries: inout [LogEntry], from: LogIndex) {
    var bytes = 0
    var count = 0
    for position in entries.indices where entries[position].payload.isSmallPart {
      bytes += entries[position].payload.count
      count += 1
    }
    guard count > 0 else { return }
    var writer = ByteWriter(capacity: bytes)
    for position in entries.indices where entries[position].payload.isSmallPart {
      writer.append(raw: entries[position].payload)
    }
    let buffer = writer.take()
    var offset = 0
    let first = head + (from - tailFirst)
    for position in entries.indices where entries[position].payload.isSmallPart {
      let count = entries[position].payload.count
      entries[position].payload = buffer[offset..<offset + count]
      slots[first + position].payload = entries[position].payload
      offset += count
    }
  }

  /// For tests of the memory bound: the total size of the buffers that the in-memory entries
  /// retain. Consecutive entries that share a buffer count it once.
  var retainedBytes: Int {
    var bytes = 0
    for position in head..<slots.count {
      let payload = slots[position].payload
      guard position == head || !payload.sharesBuffer(with: slots[position - 1].payload) else {
        continue
      }
      bytes += payload.bufferCount
    }
    return bytes
  }

  /// Evicts the oldest entries from memory until at most `maxBytes` remain. Entries after `through`
  /// are never evicted.
  mutating func evict(through: LogIndex, maxBytes: Int) {
    while tailBytes > maxBytes && tailCount > 0 && tailFirst <= through { evictFirst() }
  }

  private mutating func evictFirst() {
    tailBytes -= slots[head].encodedSize
    slots[head].payload = Bytes()
    head += 1
    if head == slots.count {
      slots.removeAll(keepingCapacity: true)
      head = 0
    } else if head >= 64 && head * 2 >= slots.count {
      slots.removeFirst(head)
      head = 0
    }
  }

  private mutating func evictAll() {
    slots.removeAll(keepingCapacity: true)
    head = 0
    tailBytes = 0
  }

  /// Describes the first violated invariant, or is `nil` if all invariants hold.
  var brokenInvariant: String? {
    if let broken = outline.brokenInvariant { return broken }
    var bytes = 0
    for position in head..<slots.count {
      let index = tailFirst + (position - head)
      if slots[position].index != index {
        return "in-memory log has entry \(slots[position].index) where entry \(index) should be"
      }
      if term(at: index) != slots[position].term {
        return "in-memory entry \(index) has term \(slots[position].term), but the log metadata "
          + "records a different term"
      }
      bytes += slots[position].encodedSize
    }
    return bytes == tailBytes
      ? nil : "in-memory log entries total \(bytes) bytes, but the cached total is \(tailBytes)"
  }
}

/// Entries that are copied from the log and then shared within an event loop iteration, because the
/// persist request and most followers need the same entries.
struct EntryBatch: Sendable {
  let entries: [LogEntry]
  let bytes: Int

  init() {
    entries = []
    bytes = 0
  }

  init(_ entries: [LogEntry]) {
    self.entries = entries
    var bytes = 0
    for position in entries.indices { bytes += entries[position].encodedSize }
    self.bytes = bytes
  }

  /// Returns true if this batch can be sent as one append that starts at index `first`.
  func isReusable(from first: LogIndex, maxBytes: Int) -> Bool {
    guard !entries.isEmpty, entries[0].index == first else { return false }
    return bytes <= maxBytes || entries.count == 1
  }
}
