internal import KVBase

/// Tracks frame boundaries in a byte stream. A frame is a big-endian `u32` length followed by that
/// many bytes.
struct FrameTracker {
  private var header: UInt32 = 0
  private var headerBytes = 0
  private var left = 0
  /// Number of complete frames seen.
  private(set) var completed = 0
  /// True once a frame's length has exceeded `Limits.frameBytes`, which suggests that the stream is
  /// unframed or corrupt. Tracking then stops.
  private(set) var isDesynchronized = false

  /// Whether the stream is between two frames.
  var isAtBoundary: Bool { headerBytes == 0 }
  /// Length of the current frame including its length field, or `nil` until that field is complete.
  var frameLength: Int? { headerBytes == 4 ? Int(header) + 4 : nil }

  /// Consumes as much of the current frame as `bytes` contains.
  /// - Returns: The number of bytes consumed, and whether they completed the frame.
  mutating func step(_ bytes: UnsafeRawBufferPointer, from start: Int) -> (count: Int, ends: Bool) {
    precondition(start < bytes.count, "offset \(start) is outside the \(bytes.count)-byte buffer")
    guard !isDesynchronized else { return (bytes.count - start, false) }
    var at = start
    while headerBytes < 4 {
      guard at < bytes.count else { return (at - start, false) }
      header = header << 8 | UInt32(unsafe bytes[at])
      headerBytes += 1
      at += 1
      if headerBytes == 4 {
        guard Int(header) + 4 <= Limits.frameBytes else {
          isDesynchronized = true
          return (bytes.count - start, false)
        }
        left = Int(header)
      }
    }
    let taken = min(left, bytes.count - at)
    left -= taken
    at += taken
    guard left == 0 else { return (at - start, false) }
    headerBytes = 0
    header = 0
    completed += 1
    return (at - start, true)
  }

  mutating func pass(_ bytes: UnsafeRawBufferPointer) {
    var at = 0
    while at < bytes.count { unsafe at += step(bytes, from: at).count }
  }
}
