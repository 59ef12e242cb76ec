internal import KVBase
internal import KVState

/// A position in a snapshot, at a chunk boundary: the sequence number of the next chunk, and a
/// running digest of all earlier chunks.
package struct SnapshotPosition: Hashable, Sendable {
  package var sequence: UInt64
  package var digest: UInt64

  package init(sequence: UInt64, digest: UInt64) {
    self.sequence = sequence
    self.digest = digest
  }

  package static let start = SnapshotPosition(sequence: 0, digest: 0)

  /// Returns the position after `chunk`, which starts at this position.
  func after(_ chunk: Bytes) -> SnapshotPosition {
    SnapshotPosition(sequence: sequence + 1, digest: SnapshotFormat.digest(ofChunk: chunk))
  }
}

/// Tracks how far the sender has read the snapshot of one transfer, and which chunk the follower
/// wants.
///
/// The follower may hold a prefix of the snapshot from an earlier transfer, either from this node
/// in an earlier term or from another node whose snapshot ended at the same entry. It then reports
/// the position at which the prefix ends. The sender reads up to that position without sending
/// anything. If its own digest there is the same, the prefixes are identical and the transfer
/// resumes from that position. Otherwise the transfer starts from the beginning.
///
/// On a long link, the sender continues ahead of the requests, which then acknowledge the earlier
/// chunks. It keeps their cursors, and goes back to the first one if the follower has missed it.
struct SnapshotChunkReader: Sendable {
  struct Chunk: Sendable {
    let position: SnapshotPosition
    let bytes: Bytes
    let isLast: Bool
  }

  enum Step: Sendable {
    /// Nothing to do: a chunk is already being read, or the request is stale.
    case none
    case read(cursor: Bytes)
    case send(Chunk)
  }

  private struct Next: Sendable {
    var position: SnapshotPosition
    var cursor: Bytes

    static let start = Next(position: .start, cursor: Bytes())
  }

  private var chunk: Chunk?
  /// Where the read in progress or the next read starts; `nil` if the current chunk is the last one
  /// and no read is in progress.
  private var next: Next? = .start
  private var wanted = SnapshotPosition.start
  private var isReading = false
  /// The start of `chunk`, and those of the chunks that are sent but not acknowledged.
  private var current: Next = .start
  private var unacknowledged: [Next] = []
  /// Whether the follower is receiving the chunks in order.
  private var mayReadAhead: Bool = false

  /// The chunk that the follower requested, if it has been read.
  var wantedChunk: Chunk? { chunk.flatMap { $0.position == wanted ? $0 : nil } }

  /// Moves to any requested position. The follower's first request after an offer is handled here.
  mutating func begin(at position: SnapshotPosition, ahead: Int = 0) -> Step {
    if let at = unacknowledged.firstIndex(where: { $0.position == position }), at > 0 {
      unacknowledged.removeFirst(at)
      return readAhead(ahead)
    }
    unacknowledged.removeAll { $0.position != position }
    mayReadAhead = unacknowledged.isEmpty
    wanted = position
    return isReading ? .none : advance()
  }

  /// Handles a request for the next chunk, an acknowledgement of chunks that were sent ahead, or a
  /// repeated request for the current chunk. A request for any other position is stale.
  mutating func request(_ position: SnapshotPosition, ahead: Int = 0) -> Step {
    let isKnown: Bool =
      position == chunk?.position || position == next?.position
      || unacknowledged.dropFirst().contains { $0.position == position }
    return isKnown ? begin(at: position, ahead: ahead) : .none
  }

  /// Records that `wantedChunk` was sent. `ahead` further chunks may follow without a request.
  mutating func sent(ahead: Int) -> Step {
    if unacknowledged.last?.position != current.position { unacknowledged.append(current) }
    return readAhead(ahead)
  }

  private mutating func readAhead(_ limit: Int) -> Step {
    guard mayReadAhead, !isReading, unacknowledged.last?.position == wanted,
      unacknowledged.count <= limit, let next
    else { return .none }
    wanted = next.position
    return read(next)
  }

  /// Handles a chunk that the driver has read. `cursor` is `nil` after the last chunk.
  mutating func read(_ bytes: Bytes, next cursor: Bytes?) -> Step {
    guard isReading, let read = next else { return .none }
    isReading = false
    current = read
    chunk = Chunk(position: read.position, bytes: bytes, isLast: cursor == nil)
    next = cursor.map { Next(position: read.position.after(bytes), cursor: $0) }
    return advance()
  }

  private mutating func advance() -> Step {
    if let wantedChunk { return .send(wantedChunk) }
    if let missed = unacknowledged.first, missed.position == wanted { return read(missed) }
    if StateFault.snapshotsMixed.isPlanted, next?.position.sequence == wanted.sequence {
      next?.position = wanted
    }
    if let next, next.position == wanted || next.position.sequence < wanted.sequence {
      return read(next)
    }
    // Start over if the digest at the requested position differs or the snapshot ends before it.
    let end = next?.position.sequence ?? (chunk?.position.sequence ?? 0) + 1
    if wanted.sequence >= end {
      wanted = .start
      mayReadAhead = false
      if let wantedChunk { return .send(wantedChunk) }
    }
    return read(.start)
  }

  private mutating func read(_ from: Next) -> Step {
    next = from
    isReading = true
    return .read(cursor: from.cursor)
  }
}
