internal import KVBase

/// The unsent output of a connection that refers to shared bytes. It precedes `Connection.output`.
final class OutputBacklog {
  private struct Segment {
    /// The connection's own bytes, which precede the shared ones.
    let head: Bytes
    let body: PortBuffers.SharedBytes?
  }

  /// `Connection.outputLimit` bounds this queue.
  private var segments = RingQueue<Segment>(limit: .max)
  /// The number of bytes of the first segment that have been moved.
  private var offset = 0
  /// The number of unsent bytes.
  private(set) var count = 0
  /// The part of `count` that is shared.
  private(set) var sharedCount = 0

  /// The memory that only this connection uses.
  var ownBytes: Int { count - sharedCount + segments.count * MemoryLayout<Segment>.stride }

  func append(_ head: Bytes, _ body: PortBuffers.SharedBytes? = nil) {
    let shared = body?.bytes.count ?? 0
    segments.append(Segment(head: head, body: body))
    count += head.count + shared
    sharedCount += shared
  }

  /// Moves the first bytes to `output`, until that has `limit` bytes.
  func move(to output: inout ByteWriter, limit: Int) {
    while output.count < limit, let segment = segments.first {
      let head = segment.head
      let body = segment.body?.bytes ?? Bytes()
      let isShared = offset >= head.count
      let rest = isShared ? body[offset - head.count..<body.count] : head[offset..<head.count]
      let size = min(rest.count, limit - output.count)
      output.append(raw: rest[0..<size])
      offset += size
      count -= size
      if isShared { sharedCount -= size }
      guard offset == head.count + body.count else { continue }
      _ = segments.popFirst()
      offset = 0
    }
  }
}
