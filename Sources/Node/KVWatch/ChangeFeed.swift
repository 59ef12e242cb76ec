internal import KVBase
internal import KVCommand

/// The recent changes of all of a node's partitions, under one byte budget.
///
/// The feed is a sequence of segments, and a segment has one chunk for each partition that changed
/// while it was open. Eviction removes the oldest segment, so all partitions keep about the same
/// span of time. An entry never spans two segments.
///
/// Changes are facts about a group's committed log. They stay valid if the replica that applied
/// them is removed or replaced.
struct ChangeFeed: Sendable {
  private let budget: Int
  private let segmentBytes: Int
  /// Indexed by partition.
  private(set) var partitions: [PartitionFeed] = []
  /// The partitions with a chunk in each sealed segment, oldest first.
  private var sealed = RingQueue<[Int]>(limit: .max)
  private var open: [Int] = []
  private var openBytes = 0
  private var openSegment: UInt64 = 0
  private(set) var bytes = 0

  init(budget: Int) {
    self.budget = budget
    segmentBytes = min(budget / 16, 1 << 20)
  }

  /// Must precede any other use of the partition.
  mutating func include(_ partition: Int) {
    while partitions.count <= partition { partitions.append(PartitionFeed()) }
  }

  /// Discards the partition's changes, and continues after `index`.
  mutating func restart(_ partition: Int, at index: LogIndex, term: Term = .zero, lineage: UInt32) {
    while let chunk = partitions[partition].sealed.popFirst() { bytes -= chunk.bytes }
    bytes -= partitions[partition].open.bytes
    partitions[partition] = PartitionFeed(horizon: index, applied: index, term: term)
    partitions[partition].marks.append(LineageMark(lineage, at: index))
  }

  /// Adds the marks after the partition's applied index. It must precede `append`.
  mutating func add(_ marks: LineageMarks, to partition: Int) {
    for mark in marks.all where mark.index > partitions[partition].applied {
      partitions[partition].marks.append(mark)
    }
  }

  mutating func replaceMarks(of partition: Int, by marks: LineageMarks) {
    partitions[partition].marks = marks
  }

  subscript(revisionsOf partition: Int) -> FeedRevisions {
    get { partitions[partition].revisions }
    _modify { yield &partitions[partition].revisions }
  }

  /// Raises the horizon if the partition has too many marks.
  mutating func limitMarks(of partition: Int) {
    let all = partitions[partition].marks.all
    guard all.count > LineageMarks.limit else { return }
    raiseHorizon(of: partition, to: all[all.count - LineageMarks.limit].index)
  }

  private mutating func raiseHorizon(of partition: Int, to index: LogIndex) {
    let horizon = max(partitions[partition].horizon, index)
    partitions[partition].horizon = horizon
    partitions[partition].marks.remove(before: horizon)
  }

  /// Adds all changes after the partition's applied index, up to and including `index`. Earlier
  /// changes are ignored, because a new replica may apply them again.
  mutating func append(_ changes: [Change], to partition: Int, through index: LogIndex, term: Term)
  {
    let known = partitions[partition].applied
    guard index > known else { return }
    var last = known
    for at in changes.indices where changes[at].index > known {
      if changes[at].index != last {
        last = changes[at].index
        beginEntry(in: partition)
      }
      let added = partitions[partition].open.append(changes[at])
      openBytes += added
      bytes += added
      guard let event = changes[at].event else { continue }
      let keyspace = changes[at].keyspace
      if at + 1 == changes.count || changes[at + 1].keyspace != keyspace {
        partitions[partition].revisions.add(event, of: keyspace, at: last)
      }
    }
    partitions[partition].applied = index
    partitions[partition].term = term
  }

  private mutating func beginEntry(in partition: Int) {
    if openBytes > segmentBytes { seal() }
    guard partitions[partition].open.headers.isEmpty else { return }
    partitions[partition].open.segment = openSegment
    open.append(partition)
    openBytes += FeedChunk.overhead
    bytes += FeedChunk.overhead
  }

  @inline(never) private mutating func seal() {
    for partition in open where !partitions[partition].open.headers.isEmpty {
      let chunk = partitions[partition].open.compacted()
      partitions[partition].sealed.append(chunk)
      partitions[partition].open = FeedChunk()
    }
    sealed.append(open)
    open = []
    openBytes = 0
    openSegment += 1
  }

  /// Removes the oldest segments until the feed is within its budget.
  mutating func evict() {
    while bytes > budget {
      if sealed.isEmpty { seal() }
      let oldest = openSegment - UInt64(sealed.count)
      for partition in sealed.popFirst() ?? [] {
        // The chunk is gone if the partition has restarted.
        guard let chunk = partitions[partition].sealed.first, chunk.segment == oldest else {
          continue
        }
        _ = partitions[partition].sealed.popFirst()
        raiseHorizon(of: partition, to: chunk.lastIndex)
        bytes -= chunk.bytes
        for header in chunk.headers where header.kind == .message {
          let highest = partitions[partition].evictedPublisher ?? header.keyspace
          partitions[partition].evictedPublisher = max(highest, header.keyspace)
        }
      }
    }
  }
}
