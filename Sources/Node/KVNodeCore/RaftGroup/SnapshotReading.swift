internal import KVBase
internal import KVState

/// A place in an image: the number of the chunk that begins there, and the chained digest of those
/// before it.
package struct SnapshotPlace: Hashable, Sendable {
  package var sequence: UInt64
  package var digest: UInt64

  package init(sequence: UInt64, digest: UInt64) {
    self.sequence = sequence
    self.digest = digest
  }

  package static let start = SnapshotPlace(sequence: 0, digest: 0)

  /// Where the chunk that begins here ends.
  func after(_ chunk: Bytes) -> SnapshotPlace {
    SnapshotPlace(sequence: sequence + 1, digest: SnapshotFormat.digest(ofChunk: chunk))
  }
}

/// How far the image of one transfer was read, and which chunk the follower wants.
///
/// A follower may hold a part of an image from an earlier transfer: of this node in an earlier
/// term, or of another node whose image ended at the same entry. It names the place where that part
/// ends. The image is then read up to there without being sent, and sent from there on where its
/// own digest at that place is the same: both began with the same bytes. Otherwise it is sent from
/// its begin.
struct SnapshotReading: Sendable {
  struct Chunk: Sendable {
    let place: SnapshotPlace
    let bytes: Bytes
    let isLast: Bool
  }

  enum Step: Sendable {
    /// A chunk is being read already, or what was asked for is out of date.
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
  /// What comes after `chunk`; `nil`: that is the last.
  private var next: Next? = .start
  private var wanted = SnapshotPlace.start
  private var isReading = false
  #if PlantedFaults
    var ignoresDigest = false
  #endif

  /// The chunk that was asked for, where it has been read.
  var wantedChunk: Chunk? { chunk.flatMap { $0.place == wanted ? $0 : nil } }

  /// The follower says for the first time in a transfer where to go on.
  mutating func begin(at place: SnapshotPlace) -> Step {
    wanted = place
    return isReading ? .none : advance()
  }

  /// It asks for the next chunk, or again for the last one. Whatever else it names it has asked for
  /// earlier.
  mutating func request(_ place: SnapshotPlace) -> Step {
    guard place == chunk?.place || place == next?.place else { return .none }
    return begin(at: place)
  }

  /// The chunk at the cursor was read.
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
    // What was read ends there, and with another digest, or the image has no such place.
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
