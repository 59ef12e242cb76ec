package import KVBase
internal import KVCommand
internal import KVWire

/// An event of a watch.
package struct WatchItem: Sendable {
  package enum Kind: Sendable {
    case put, delete, expire
    /// A record of the initial listing, as of the log index `index`.
    case existing
    /// The initial listing is complete in all partitions.
    case listed
    /// All changes of the partition through `index` have been delivered.
    case progress
  }

  package var kind: Kind
  package var partition = PartitionID(0)
  package var index = LogIndex.zero
  package var version = LogIndex.zero
  package var key = Bytes()
  package var value = Bytes()
  /// A watch that resumes from this cursor delivers exactly the later events.
  package var cursor = WatchCursor()

  /// The event's approximate size in memory.
  package var bytes: Int { MemoryLayout<Self>.stride + key.count + value.count }
}

/// The events that the consumer has not taken yet, and the positions that follow them.
struct WatchQueue: Sendable {
  /// The position after everything that has been added.
  private(set) var cursor: WatchCursor
  private(set) var positions: [WatchPosition]
  private var items: [WatchItem] = []

  init(_ cursor: WatchCursor = WatchCursor()) {
    self.cursor = cursor
    positions = cursor.positions
  }

  var isEmpty: Bool { items.isEmpty }
  var bytes: Int { items.reduce(0) { $0 + $1.bytes } }

  mutating func take() -> [WatchItem] {
    defer { items = [] }
    return items
  }

  mutating func move(_ slot: Int, to position: WatchPosition, with item: WatchItem? = nil) {
    positions[slot] = position
    cursor.move(slot, to: position)
    guard var item else { return }
    item.cursor = cursor
    items.append(item)
  }

  /// Adds the changes that follow the position of a partition.
  mutating func add(_ part: WatchProgress, slot: Int, sortsEntries: Bool = true) {
    let changes = part.changes
    let through = part.through
    let partition = part.partition
    var position = positions[slot]
    guard through > position.after else {
      guard through == position.after, position.partial == 0, position.lineage == 0 else { return }
      position.lineage = part.marks.value(at: through)
      return move(slot, to: position)
    }
    // Sorting gives the changes of one entry the same order on every replica.
    var ordered = changes.filter { position.delivers($0.key) }
    if sortsEntries { ordered.sort { ($0.index, $0.key) < ($1.index, $1.key) } }
    let started = position.after.next
    let delivered = position.partial
    var count: UInt32 = 0
    for (offset, change) in ordered.enumerated() {
      count += 1
      let isRepeat = change.index == started && count <= delivered
      if offset + 1 == ordered.count || ordered[offset + 1].index != change.index { count = 0 }
      if isRepeat { continue }
      position.after = count == 0 ? change.index : change.index.previous
      position.partial = count
      position.lineage = part.marks.value(at: change.index)
      let kind: WatchItem.Kind =
        switch change.kind {
        case .put, .message: .put
        case .delete, .flush: .delete
        case .expire: .expire
        }
      let item = WatchItem(
        kind: kind, partition: partition, index: change.index, version: change.version,
        key: change.key, value: change.value)
      move(slot, to: position, with: item)
    }
    position.after = through
    position.partial = 0
    position.lineage = part.marks.value(at: through)
    move(slot, to: position)
  }

  /// Adds a page of the initial listing, which is current at the position of its partition.
  mutating func add(_ page: ListingPage, partition: PartitionID) {
    var position = positions[page.slot]
    for scanned in page.records {
      position.listedThrough = scanned.key
      let item = WatchItem(
        kind: .existing, partition: partition, index: position.after,
        version: scanned.record.version, key: scanned.key, value: scanned.record.value)
      move(page.slot, to: position, with: item)
    }
    position.listedThrough = page.lastKey?.detached()
    move(page.slot, to: position)
  }

  mutating func endListing() {
    cursor.isListing = false
    items.append(WatchItem(kind: .listed, cursor: cursor))
  }
}

/// A page of the initial listing that waits for the watch to catch up with it.
///
/// The receipt of a read is only a lower bound of the log index that it has seen. A second read
/// gives an upper bound, `index`. The watch polls through that index, delivers the changes of keys
/// that it has already listed, and applies the others to the page. The consumer thus always has
/// the listed keys of a partition as of one log index.
struct ListingPage: Sendable {
  let slot: Int
  private(set) var records: [ScannedRecord]
  /// The end of the page's key range, or `nil` for the last page.
  let lastKey: Bytes?
  /// The lineage mark under which the records were read, or 0 if it is unknown.
  let lineage: UInt32
  var index: LogIndex?

  var bytes: Int {
    records.reduce(0) {
      $0 + MemoryLayout<ScannedRecord>.stride + $1.key.count + $1.record.value.count
    }
  }

  /// Another mark may mean that a restore has discarded the records, so they must be read again.
  func conflicts(with mark: UInt32) -> Bool { lineage != 0 && mark != 0 && mark != lineage }

  /// Applies a change, unless its key is beyond the page.
  mutating func apply(_ change: Change) {
    guard lastKey.map({ change.key <= $0 }) ?? true else { return }
    let at = records.firstIndex { $0.key >= change.key } ?? records.count
    if at < records.count, records[at].key == change.key { records.remove(at: at) }
    guard change.kind == .put else { return }
    let record = Record(version: change.version, value: change.value.detached())
    records.insert(ScannedRecord(key: change.key.detached(), record: record), at: at)
  }
}
