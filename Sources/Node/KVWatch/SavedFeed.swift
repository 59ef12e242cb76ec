internal import KVBase
internal import KVCommand

/// A copy of the change feed, which a node saves at a clean shutdown. It omits `Change.event`,
/// because the state store has the events too.
///
/// Encoding:
/// - u32 format, u64 cluster ID, u64 data directory ID.
/// - u32 count; then for each partition, starting at 0, u64 horizon, u64 applied index, u64 term.
/// - u32 count; then for each chunk, oldest first, u16 partition, u32 count, changes.
/// - In format 2, which only a feed with lineage marks has: each partition's `LineageMarks`.
/// - u64 XXH3-64 of the preceding bytes.
package struct SavedFeed: Sendable {
  /// Identifies the data directory to which a saved feed belongs.
  package struct Owner: Sendable {
    let cluster: UInt64
    let directory: UInt64

    package init(cluster: UInt64, directory: UInt64) {
      self.cluster = cluster
      self.directory = directory
    }
  }

  /// An upper bound on the amount by which the encoding can exceed the feed's budget.
  package static var overhead: Int {
    64 + (28 + LineageMarks.limit * LineageMark.encodedSize) * Limits.partitions
  }

  let feed: ChangeFeed
  let owner: Owner

  /// Copies the whole feed, so it must not run on the event loop.
  package func encoded() -> [UInt8] {
    var writer = ByteWriter(capacity: feed.bytes + 64 * (feed.partitions.count + 1))
    let hasMarks = feed.partitions.contains { $0.marks.value(at: $0.applied) != 0 }
    writer.append(UInt32(hasMarks ? 2 : 1))
    writer.append(owner.cluster)
    writer.append(owner.directory)
    writer.append(UInt32(feed.partitions.count))
    var chunks: [(partition: Int, chunk: FeedChunk)] = []
    for (number, partition) in feed.partitions.enumerated() {
      writer.append(partition.horizon.rawValue)
      writer.append(partition.applied.rawValue)
      writer.append(partition.term.rawValue)
      chunks += (0..<partition.chunkCount).map { (number, partition.chunk($0)) }
    }
    chunks.sort { ($0.chunk.segment, $0.partition) < ($1.chunk.segment, $1.partition) }
    writer.append(UInt32(chunks.count))
    for (partition, chunk) in chunks {
      writer.append(UInt16(partition))
      writer.append(UInt32(chunk.headers.count))
      let data = chunk.data
      for header in chunk.headers { header.change(in: data).encode(into: &writer) }
    }
    for partition in feed.partitions where hasMarks { partition.marks.encode(into: &writer) }
    writer.append(writer.checksum(from: 0))
    return writer.bytes
  }

  /// Returns `empty` with the saved changes of each partition that has the same applied index and
  /// term in both feeds.
  static func load(_ file: Bytes, of owner: Owner, into empty: ChangeFeed) throws(WireError)
    -> ChangeFeed
  {
    let end = file.count - 8
    guard end >= 0, file.load(UInt64.self, at: end) == XXH3.hash(file[0..<end]) else {
      throw .invalid("saved feed: the checksum does not match")
    }
    var reader = ByteReader(file[0..<end])
    let format = try reader.read(UInt32.self)
    guard format == 1 || format == 2, try reader.read(UInt64.self) == owner.cluster,
      try reader.read(UInt64.self) == owner.directory
    else { throw .invalid("saved feed: it has another format or belongs to another directory") }
    var feed = empty
    let count = try reader.readCount(limit: Limits.partitions, minimumSize: 24, what: "partitions")
    var matches: [Bool] = []
    for at in 0..<count {
      let horizon = LogIndex(try reader.read(UInt64.self))
      let applied = LogIndex(try reader.read(UInt64.self))
      let term = Term(try reader.read(UInt64.self))
      matches.append(
        at < empty.partitions.count && horizon < applied && empty.partitions[at].applied == applied
          && empty.partitions[at].term == term)
      if matches[at] { feed.restart(at, at: horizon, lineage: 0) }
    }
    for _ in 0..<(try reader.readCount(limit: file.count, minimumSize: 6, what: "chunks")) {
      let at = Int(try reader.read(UInt16.self))
      var changes: [Change] = []
      let size = Change.headerSize
      for _ in 0..<(try reader.readCount(limit: file.count, minimumSize: size, what: "changes")) {
        changes.append(try Change(from: &reader))
      }
      guard at < count, matches[at], let last = changes.last else { continue }
      feed.append(changes, to: at, through: last.index, term: empty.partitions[at].term)
    }
    for at in 0..<count where format == 2 {
      let marks = try LineageMarks(from: &reader)
      if matches[at] { feed.replaceMarks(of: at, by: marks) }
    }
    try reader.finish()
    for at in matches.indices where matches[at] {
      feed.append(
        [], to: at, through: empty.partitions[at].applied, term: empty.partitions[at].term)
      feed[revisionsOf: at].horizon = empty.partitions[at].applied
    }
    feed.evict()
    return feed
  }
}
