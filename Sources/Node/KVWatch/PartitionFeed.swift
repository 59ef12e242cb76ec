internal import KVBase
internal import KVCommand
internal import KVWire

/// Consecutive whole entries of one partition. Keys and values are copied into one buffer, because
/// a `Change` can keep a much larger frame or log batch alive.
struct FeedChunk: Sendable {
  struct Header: Sendable {
    let index: LogIndex
    let version: LogIndex
    let keyspace: KeyspaceID
    let offset: UInt32
    let valueCount: UInt32
    let keyCount: UInt16
    let kind: Change.Kind
    /// Whether `Change.event` follows the value.
    let hasEvent: Bool

    func key(in data: Bytes) -> Bytes { data[Int(offset)..<Int(offset) + Int(keyCount)] }

    func change(in data: Bytes) -> Change {
      let start = Int(offset) + Int(keyCount)
      return Change(
        kind, index: index, version: version, keyspace: keyspace, key: key(in: data),
        value: data[start..<start + Int(valueCount)])
    }

    func event(in data: Bytes) -> RevisionEvent? {
      guard hasEvent else { return nil }
      let start = Int(offset) + Int(keyCount)
      var reader = ByteReader(data[start + Int(valueCount)..<data.count])
      var event = try? RevisionEvent(from: &reader)
      event?.record.value = data[start..<start + Int(valueCount)]
      return event
    }
  }

  /// The memory of a chunk apart from its changes: two allocations and its places in queues.
  static var overhead: Int { 160 }

  /// The number of the feed's segment to which the chunk belongs.
  var segment: UInt64 = 0
  private(set) var headers: [Header] = []
  private var buffer = ByteWriter()

  var data: Bytes { Bytes(buffer.bytes) }
  var lastIndex: LogIndex { headers.last?.index ?? .zero }
  /// Excludes spare capacity, which only the chunks of the open segment have.
  var bytes: Int {
    headers.isEmpty ? 0 : Self.overhead + headers.count * MemoryLayout<Header>.stride + buffer.count
  }

  /// Returns the growth of `bytes`, apart from `overhead`.
  mutating func append(_ change: borrowing Change) -> Int {
    let offset = buffer.count
    let event = change.event
    headers.append(
      Header(
        index: change.index, version: change.version, keyspace: change.keyspace,
        offset: UInt32(offset), valueCount: UInt32(change.value.count),
        keyCount: UInt16(change.key.count), kind: change.kind, hasEvent: event != nil))
    buffer.append(raw: change.key)
    buffer.append(raw: change.value)
    if let event { buffer.append(raw: event) }
    return MemoryLayout<Header>.stride + buffer.count - offset
  }

  /// Returns a copy with almost no spare capacity. The buffer of a large value has little anyway.
  func compacted() -> FeedChunk {
    var copy = FeedChunk()
    copy.segment = segment
    copy.headers.reserveCapacity(headers.count)
    copy.headers.append(contentsOf: headers)
    copy.buffer = buffer
    if buffer.bytes.capacity - buffer.count <= buffer.count / 32 { return copy }
    copy.buffer = ByteWriter(capacity: buffer.count)
    copy.buffer.append(raw: buffer.bytes)
    return copy
  }

  /// Returns the position of the first change after `index`.
  func position(after index: LogIndex) -> Int {
    firstPosition(below: headers.count) { headers[$0].index > index }
  }
}

/// The recent changes of one partition: all those after `horizon`, up to and including `applied`.
struct PartitionFeed: Sendable {
  var horizon = LogIndex.zero
  var applied = LogIndex.zero
  /// The term of the entry at `applied`. It is meaningful only if `horizon < applied`, or at
  /// startup.
  var term = Term.zero
  /// The marks from `horizon` to `applied`.
  var marks = LineageMarks()
  /// The chunks of sealed segments, oldest first. The feed's byte budget bounds the queue.
  var sealed = RingQueue<FeedChunk>(limit: .max)
  var open = FeedChunk()
  var revisions = FeedRevisions()
  /// The highest keyspace of which a message has been evicted.
  var evictedPublisher: KeyspaceID?

  var chunkCount: Int { sealed.count + (open.headers.isEmpty ? 0 : 1) }

  /// Whether changes after the cursor are missing. A poll for messages with the cursor 0 asks for
  /// all that the feed has of a new keyspace, whose first log index the client cannot know.
  func hasGap(after cursor: LogIndex, for request: WatchRequest) -> Bool {
    guard cursor == .zero, request.content == .messages else { return cursor < horizon }
    return evictedPublisher.map { $0 >= request.keyspace } ?? false
  }

  func chunk(_ position: Int) -> FeedChunk { position < sealed.count ? sealed[position] : open }

  /// Returns the position of the first chunk with a change after `index`, or `chunkCount`.
  func chunkPosition(after index: LogIndex) -> Int {
    firstPosition(below: chunkCount) { chunk($0).lastIndex > index }
  }
}
