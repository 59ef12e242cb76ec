internal import KVBase
internal import KVState

/// A position in a snapshot: the sequence number of the chunk that starts there, and the chained
/// digest of all earlier chunks.
package struct SnapshotPlace: Hashable, Sendable {
  package var sequence: UInt64
  package var digest: UInt64

  package init(sequence: UInt64, digest: UInt64) {
    self.sequence = sequence
    self.digest = digest
  }

  package static let start = SnapshotPlace(sequence: 0, digest: 0)

  /// Returns the position after `chunk`, which starts at this position.
  func after(_ chunk: Bytes) -> SnapshotPlace {
    SnapshotPlace(sequence: sequence + 1, digest: SnapshotFormat.digest(ofChunk: chunk))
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
struct SnapshotReading: Sendable {
  struct Chunk: Sendable {
    let place: SnapshotPlace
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
    var place: SnapshotPlace
    var cursor: Bytes

    static let start = Next(place: .start, cursor: Bytes())
  }

  private var chunk: Chunk?
  /// The position and cursor after `chunk`; `nil` if `chunk` is the last one.
  private var next: Next? = .start
  private var wanted = SnapshotPlace.start
  private var isReading = false
  #if PlantedFaults
    var ignoresDigest = false
  #endif

  /// The chunk that the follower requested, if it has been read.
  var wantedChunk: Chunk? { chunk.flatMap { $0.place == wanted ? $0 : nil } }

  /// Handles the follower's first request in a transfer, which gives the position to start from.
  mutating func begin(at place: SnapshotPlace) -> Step {
    wanted = place
    return isReading ? .none : advance()
  }

  /// Handles a request for the next chunk or a repeated request for the current one. A request for
  /// any other position is stale.
  mutating func request(_ place: SnapshotPlace) -> Step {
    guard place == chunk?.place || place == next?.place else { return .none }
    return begin(at: place)
  }

  /// Handles a chunk that the driver has read. `cursor` is `nil` after the last chunk.
  mutating func read(_ bytes: Bytes, next cursor: Bytes?) -> Step {
    guard isReading, let read = next else { return .none }
    isReading = false
    chunk = Chunk(place: read.place, bytes: bytes, isLast: cursor == nil)
    next = cursor.map { Next(place: read.place.after(bytes), cursor: $0) }
    return advance()
  }

  private mutating func advance() -> Step {
    if let wantedChunk { return .send(wantedChunk) }
    #if PlantedFaults
      if ignoresDigest, next?.place.sequence == wanted.sequence {
        next?.place = wanted
      }
    #endif
    if let next, next.place == wanted || next.place.sequence < wanted.sequence {
      return read(next)
    }
    // Start over if the digest at the requested position differs or the snapshot ends before it.
    let end = next?.place.sequence ?? (chunk?.place.sequence ?? 0) + 1
    if wanted.sequence >= end {
      wanted = .start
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
