internal import KVBase

/// One end of a proxied connection.
final class Socket {
  /// -1 while the socket is not open.
  private(set) var descriptor: Int32
  let token: UInt64
  /// The epoll events for which the socket is registered; 0 if it is not registered.
  var polledEvents: UInt32 = 0
  /// True while the socket's send buffer is full.
  var isFull = false

  init(_ descriptor: Int32, token: UInt64) {
    self.descriptor = descriptor
    self.token = token
  }

  var isOpen: Bool { descriptor >= 0 }

  func open(_ descriptor: Int32) {
    precondition(
      !isOpen,
      "can't assign descriptor \(descriptor): the socket already has descriptor \(self.descriptor)")
    self.descriptor = descriptor
  }

  /// Transfers ownership of the descriptor to the caller, which must close it.
  func release() -> Int32 {
    defer { descriptor = -1 }
    return descriptor
  }
}

/// A chunk of bytes waiting to be forwarded, or an end-of-stream marker.
struct BufferedChunk {
  var bytes: [UInt8]
  /// Number of leading bytes already sent.
  var sent = 0
  var arrival: UInt64
  var release: UInt64
  var isEnd = false
  /// Whether the chunk has already been added to the link's `blockedBytes` and `delayedBytes`
  /// counters, respectively.
  var isBlocked = false
  var isDelayed = false

  var left: Int { bytes.count - sent }
}

/// One direction of a proxied connection. Reads from the `source` socket, buffers bytes as the
/// link's fault rule requires, and writes them to the `sink` socket.
final class Pipe {
  let link: Link
  let source: Socket
  let sink: Socket
  var chunks = RingQueue<BufferedChunk>(limit: NetworkLimits.waitingChunks + 4)
  private(set) var waiting = 0
  private var lastRelease: UInt64 = 0
  var shuffler = FrameShuffler()
  /// Whether the source socket has reached end of stream, or a send to `sink` has failed.
  var hasEnded = false
  /// Whether the end of stream has been forwarded to `sink`, or a send to `sink` has failed.
  var isFinished = false
  /// The time at which the proxy next tries to forward this pipe's delayed bytes; `UInt64.max` if
  /// no alarm is set.
  var alarm = UInt64.max

  init(link: Link, from source: Socket, to sink: Socket) {
    self.link = link
    self.source = source
    self.sink = sink
  }

  /// Number of additional bytes that can be buffered.
  var room: Int {
    chunks.count < NetworkLimits.waitingChunks ? max(0, link.waitingBytes - waiting) : 0
  }

  /// Whether nothing is buffered, so that new bytes can be forwarded directly.
  var isIdle: Bool { chunks.isEmpty && shuffler.isEmpty }

  func append(_ bytes: [UInt8], isEnd: Bool = false, now: UInt64, _ random: inout SeededRandom) {
    guard !bytes.isEmpty || isEnd else { return }
    let release = link.release(of: now, after: lastRelease, &random)
    lastRelease = release
    var piece = BufferedChunk(bytes: bytes, arrival: now, release: release, isEnd: isEnd)
    if link.rule.isCut {
      piece.isBlocked = true
      link.counters.blockedBytes += UInt64(bytes.count)
    }
    let fits = chunks.append(piece)
    precondition(fits, "pipe queue is full: \(chunks.count) chunks, limit \(chunks.limit)")
    waiting += bytes.count
  }

  /// Records that `count` bytes of the first chunk were sent.
  func sent(_ count: Int) {
    chunks[0].sent += count
    waiting -= count
    link.counters.forwardedBytes += UInt64(count)
    if chunks[0].left == 0 { _ = chunks.popFirst() }
  }

  /// Adds the first chunk to the link's `delayedBytes` counter, unless it has already been counted.
  func delayFront() {
    guard !chunks[0].isDelayed else { return }
    chunks[0].isDelayed = true
    link.counters.delayedBytes += UInt64(chunks[0].left)
  }

  /// Recomputes when each buffered chunk may be forwarded, and updates the counters. Called after
  /// the link's rule has changed.
  func ruleChanged(_ random: inout SeededRandom) {
    lastRelease = 0
    for at in 0..<chunks.count {
      let release = link.release(of: chunks[at].arrival, after: lastRelease, &random)
      chunks[at].release = release
      lastRelease = release
      if link.rule.isCut, !chunks[at].isBlocked {
        chunks[at].isBlocked = true
        link.counters.blockedBytes += UInt64(chunks[at].left)
      }
    }
  }

  /// Discards all buffered bytes and counts them as blocked.
  func discardAll() {
    while let piece = chunks.popFirst() {
      if !piece.isBlocked { link.counters.blockedBytes += UInt64(piece.left) }
    }
    var remaining: [UInt8] = []
    shuffler.flush(into: &remaining)
    link.counters.blockedBytes += UInt64(remaining.count)
    waiting = 0
  }
}
