internal import KVBase

/// The place and size of one record in the log, which allow reading it without its batch.
protocol RecordLocation: Sendable {
  var position: LogPosition { get }
  var length: UInt32 { get }
}

/// The location of a log record that holds Raft entries.
struct EntriesLocation: RecordLocation, Hashable {
  var firstIndex: LogIndex
  var position: LogPosition
  var length: UInt32
}

/// The location of a log record that holds an ap replica's data.
struct DataLocation: RecordLocation, Hashable {
  var position: LogPosition
  var length: UInt32
}

/// Searches in a queue of locations sorted by position. Locations are appended at the back and
/// released from the front.
extension RingQueue where Element: RecordLocation {
  /// Binary search: returns the queue index of the first element for which `isBefore` is false.
  /// `isBefore` must be true for a prefix of the queue and false for the rest.
  fileprivate func slot(_ isBefore: (Element) -> Bool) -> Int {
    firstPosition(below: count) { !isBefore(self[$0]) }
  }

  /// Returns the queue indexes of the records at or after `position`. The range is limited to
  /// `maxBytes` and to `LogLimits.readRecords` records, but the first record is included even if
  /// it exceeds `maxBytes`.
  fileprivate func slots(at position: LogPosition, maxBytes: Int) -> Range<Int> {
    let first = slot { $0.position < position }
    var end = first
    var bytes = 0
    while end < count, end - first < LogLimits.readRecords {
      bytes += Int(self[end].length)
      if end > first && bytes > maxBytes { break }
      end += 1
    }
    return first..<end
  }

  fileprivate func position(at slot: Int) -> LogPosition? {
    slot < count ? self[slot].position : nil
  }
}

/// The locations of the log records that hold a group's Raft entries, in log order. Later entries
/// replace earlier ones, so a record is valid only up to the first index of the next record. A
/// location takes 24 bytes, less than the record itself, so memory use is bounded by the retained
/// size of the log.
struct EntriesLocations: Sendable {
  /// A record and the range of its entries that have been neither replaced nor compacted.
  struct Found: Sendable {
    var location: EntriesLocation
    var first: LogIndex
    var last: LogIndex
  }

  private(set) var baseIndex: LogIndex
  private(set) var lastIndex: LogIndex
  /// The log position from which the group's records can still be read.
  private(set) var keptFrom: LogPosition
  /// Total size of the retained records.
  private(set) var bytes = 0
  private var locations = RingQueue<EntriesLocation>(limit: .max)
  private var peakCount: Int = 0

  init(baseIndex: LogIndex, lastIndex: LogIndex, keptFrom: LogPosition) {
    self.baseIndex = baseIndex
    self.lastIndex = lastIndex
    self.keptFrom = keptFrom
  }

  var neededFrom: LogPosition? { locations.first?.position }
  var count: Int { locations.count }

  /// Whether every retained entry has a location.
  var isComplete: Bool {
    lastIndex == baseIndex || locations.first.map { $0.firstIndex <= baseIndex.next } ?? false
  }

  /// Adds a record's location. Returns true if `neededFrom` may have changed.
  mutating func append(_ location: EntriesLocation, through last: LogIndex) -> Bool {
    let mayChange = location.firstIndex <= lastIndex || locations.isEmpty
    while let replaced = locations.last, replaced.firstIndex >= location.firstIndex {
      _ = locations.popLast()
      bytes -= Int(replaced.length)
    }
    locations.append(location)
    bytes += Int(location.length)
    lastIndex = last
    // The new entries may have replaced all uncompacted entries of an earlier record.
    removeCompacted()
    return mayChange
  }

  /// Drops the entries up to and including `index`. `end` is the end of the log, which becomes
  /// `keptFrom` if no entries remain.
  mutating func compact(through index: LogIndex, end: LogPosition) {
    guard index > baseIndex else { return }
    baseIndex = index
    peakCount = max(peakCount, count)
    removeCompacted()
    if peakCount > LogLimits.readRecords, count < peakCount / 8 { shrink() }
    keptFrom = neededFrom ?? end
  }

  /// Frees the memory of a log that was long.
  private mutating func shrink() {
    var old = exchange(&locations, with: RingQueue(limit: .max))
    while let location = old.popFirst() { locations.append(location) }
    peakCount = count
  }

  private mutating func removeCompacted() {
    while let first = locations.first, lastIndex(at: 0) <= baseIndex {
      _ = locations.popFirst()
      bytes -= Int(first.length)
    }
  }

  private func lastIndex(at slot: Int) -> LogIndex {
    slot + 1 < locations.count ? locations[slot + 1].firstIndex.previous : lastIndex
  }

  private func found(at slot: Int) -> Found {
    let location = locations[slot]
    return Found(
      location: location, first: max(location.firstIndex, baseIndex.next),
      last: lastIndex(at: slot))
  }

  func position(of index: LogIndex) -> LogPosition? {
    guard index > baseIndex, index <= lastIndex else { return nil }
    let after = locations.slot { $0.firstIndex <= index }
    return after > 0 ? locations[after - 1].position : nil
  }

  func firstIndex(at position: LogPosition) -> LogIndex? {
    let slot = locations.slot { $0.position < position }
    return slot < locations.count ? found(at: slot).first : nil
  }

  /// Whether the record at `position` still holds entries that are neither replaced nor compacted.
  func contains(_ position: LogPosition) -> Bool {
    locations.position(at: locations.slot { $0.position < position }) == position
  }

  /// Returns the records that hold the entries from `from` to `through`. Returns enough records to
  /// fill `maxBytes`: at least one, and at most `LogLimits.readRecords`.
  func find(from: LogIndex, through: LogIndex, maxBytes: Int) -> [Found] {
    var result: [Found] = []
    var bytes = 0
    var slot = max(locations.slot { $0.firstIndex <= from } - 1, 0)
    while slot < locations.count, locations[slot].firstIndex <= through,
      result.isEmpty || bytes < maxBytes, result.count < LogLimits.readRecords
    {
      result.append(found(at: slot))
      // Do not count the first record against `maxBytes`, because many of its entries may precede
      // `from`.
      if result.count > 1 { bytes += Int(locations[slot].length) }
      slot += 1
    }
    return result
  }

  /// Returns the records at or after `position`, and the position at which to continue. The result
  /// is limited to `LogLimits.readRecords` records and to `maxBytes`, which the first record may
  /// exceed.
  func find(at position: LogPosition, maxBytes: Int) -> (found: [Found], next: LogPosition?) {
    let slots = locations.slots(at: position, maxBytes: maxBytes)
    return (slots.map(found), locations.position(at: slots.upperBound))
  }
}

/// The locations of an ap replica's data records, sorted by position. Takes 16 bytes per record.
struct DataLocations: Sendable {
  /// The replica no longer needs the records before this position.
  private(set) var releasedBefore: LogPosition
  /// Total size of the retained records.
  private(set) var bytes = 0
  private var locations = RingQueue<DataLocation>(limit: .max)

  init(releasedBefore: LogPosition) { self.releasedBefore = releasedBefore }

  var neededFrom: LogPosition? { locations.first?.position }

  mutating func append(_ location: DataLocation) {
    locations.append(location)
    bytes += Int(location.length)
  }

  mutating func release(before position: LogPosition) {
    releasedBefore = max(releasedBefore, position)
    while let first = locations.first, first.position < releasedBefore {
      _ = locations.popFirst()
      bytes -= Int(first.length)
    }
  }

  /// Returns the records at or after `position`, and the position at which to continue. The result
  /// is limited to `LogLimits.readRecords` records and to `maxBytes`, which the first record may
  /// exceed.
  func find(
    at position: LogPosition, maxBytes: Int
  ) -> (found: [DataLocation], next: LogPosition?) {
    let slots = locations.slots(at: position, maxBytes: maxBytes)
    return (slots.map { locations[$0] }, locations.position(at: slots.upperBound))
  }
}
