internal import KVBase

/// Duplicates or reorders the protocol frames in one direction of a connection, according to the
/// link's fault rule. The first frame is never touched, so that the connection's handshake can
/// succeed. After an invalid length field, the rest of the stream passes unchanged.
struct FrameShuffler {
  private(set) var tracker = FrameTracker()
  /// The bytes received so far of the frame being buffered.
  private var frame: [UInt8] = []
  private var isGathering = false
  /// A frame held back to be sent after the next frame.
  private var late: [UInt8] = []
  private(set) var reorderDeadline: UInt64?

  /// Whether no bytes are being held back.
  var isEmpty: Bool { frame.isEmpty && late.isEmpty }
  var count: Int { frame.count + late.count }

  /// Tracks the frame boundaries in bytes that are forwarded unchanged.
  mutating func pass(_ bytes: UnsafeRawBufferPointer) { unsafe tracker.pass(bytes) }

  /// Consumes `bytes` and returns the bytes to forward now, which may include frames held back
  /// earlier.
  mutating func shuffle(
    _ bytes: UnsafeRawBufferPointer, _ link: Link, now: UInt64, _ random: inout SeededRandom
  ) -> [UInt8] {
    var out: [UInt8] = []
    out.reserveCapacity(bytes.count + count)
    let moves = link.rule.movesFrames
    if !moves { flush(into: &out) }
    var at = 0
    while at < bytes.count {
      if moves, tracker.isAtBoundary, tracker.completed > 0, !tracker.isDesynchronized {
        isGathering = true
      }
      let step = unsafe tracker.step(bytes, from: at)
      let part = unsafe UnsafeRawBufferPointer(rebasing: bytes[at..<at + step.count])
      at += step.count
      guard isGathering else {
        unsafe out.append(contentsOf: part)
        continue
      }
      unsafe frame.append(contentsOf: part)
      if step.ends {
        isGathering = false
        schedule(link, now: now, &random, into: &out)
      } else if tracker.isDesynchronized
        || (tracker.frameLength ?? 0) > NetworkLimits.movedFrameBytes
      {
        flush(into: &out)
      }
    }
    return out
  }

  /// Decides whether to duplicate the buffered frame, and whether to emit it or hold it back.
  private mutating func schedule(
    _ link: Link, now: UInt64, _ random: inout SeededRandom, into out: inout [UInt8]
  ) {
    let isTwice = random.chance(UInt64(max(0, link.rule.duplicatePerThousand)), in: 1000)
    if isTwice {
      link.counters.duplicatedFrames += 1
      frame += frame
    }
    if !late.isEmpty {
      out += frame
      out += late
      late.removeAll()
      reorderDeadline = nil
      link.counters.reorderedFrames += 1
    } else if random.chance(UInt64(max(0, link.rule.reorderPerThousand)), in: 1000) {
      late = frame
      reorderDeadline = now + NetworkLimits.reorderTimeoutNanoseconds
    } else {
      out += frame
    }
    frame.removeAll(keepingCapacity: frame.capacity <= 1 << 16)
  }

  /// Moves all held bytes to `out`, in their original order.
  mutating func flush(into out: inout [UInt8]) {
    out += late
    out += frame
    late.removeAll()
    frame.removeAll()
    reorderDeadline = nil
    isGathering = false
  }

  /// Releases and returns the frame held back for reordering, if its deadline has passed without a
  /// later frame to swap with. Otherwise returns no bytes.
  mutating func overdue(now: UInt64) -> [UInt8] {
    guard let end = reorderDeadline, end <= now else { return [] }
    reorderDeadline = nil
    defer { late.removeAll() }
    return late
  }
}
