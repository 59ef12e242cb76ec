package import KVBase
package import KVWire

/// The flow control of one connection to a peer. It keeps the payloads that exceed the `SendWindow`
/// in this process, where later messages of a higher priority can overtake them.
///
/// The owner sends a frame itself if `admit` permits that, and otherwise calls `append`. It then
/// sends the frames that `next` returns, and does so again after each PONG.
package struct SendQueue: Sendable {
  private struct Waiting: Sendable {
    let payload: Bytes
    let since: Instant
  }

  private struct Lane: Sendable {
    /// `LinkLimits.queuedBytes` bounds this queue.
    var payloads: RingQueue<Waiting> = RingQueue(limit: .max)
    /// The bytes of the first payload that have been sent.
    var offset: Int = 0
    var unsentBytes: Int = 0
    var parts: UInt32 = 0
  }

  package private(set) var window: SendWindow
  /// Whether a payload of priority `data` was lost. The owner must then close the connection,
  /// because the front ends assume that only a disconnection loses their messages.
  package private(set) var hasOverflowed: Bool = false
  private var lanes: [Lane] = PeerPriority.allCases.map { _ in Lane() }
  /// The sum over the lanes, which `admit` needs for every frame.
  private var unsentBytes: Int = 0
  /// The bytes of priority `data` that have gone ahead of a waiting transfer.
  private var overtakingBytes: Int = 0

  package init(handshake: TimeAmount, now: Instant) {
    window = SendWindow(handshake: handshake, now: now)
  }

  /// Whether `next` may return a frame.
  package var hasWork: Bool { unsentBytes > 0 || window.needsPing }

  /// How long the oldest payloads have waited here, plus the delay that the window has not
  /// prevented. The delays stop growing while the peer is silent, because it may be dead.
  package func delays(now: Instant) -> QueueDelays {
    let end: Instant = min(now, window.responsiveUntil)
    func wait(_ priority: PeerPriority) -> TimeAmount {
      let since: Instant = lanes[Int(priority.rawValue)].payloads.first?.since ?? end
      return (end - since) + window.excessDelay(now: end)
    }
    let data: TimeAmount = wait(.data)
    return QueueDelays(data: data, transfer: max(data, wait(.transfer)))
  }

  /// How long a further payload of priority `data` would wait. It is zero until the queue has
  /// lasted for a while, because the window of an idle link does not show its rate.
  package func expectedWait(now: Instant) -> TimeAmount {
    let at = Int(PeerPriority.data.rawValue)
    guard let oldest = lanes[at].payloads.first, now - oldest.since >= LinkLimits.queueDelay else {
      return .zero
    }
    return window.time(toSend: lanes[at].unsentBytes) + window.excessDelay(now: now)
  }

  /// Returns whether a frame may be sent at once, and counts it as sent if so.
  package mutating func admit(bytes: Int) -> Bool {
    let fits: Bool = unsentBytes == 0 && window.inFlight + bytes <= window.limit && !hasOverflowed
    guard fits || LinkFault.bulkDataNotPaced.isPlanted else { return false }
    window.sent(bytes)
    return true
  }

  /// A transfer that finds no room is dropped, and its sender repeats it later.
  package mutating func append(_ payload: Bytes, _ priority: PeerPriority, now: Instant) {
    let at = Int(priority.rawValue)
    guard !hasOverflowed else { return }
    guard lanes[at].unsentBytes + payload.count <= LinkLimits.queuedBytes else {
      hasOverflowed = priority != .transfer
      return
    }
    lanes[at].payloads.append(Waiting(payload: payload, since: now))
    lanes[at].unsentBytes += payload.count
    unsentBytes += payload.count
  }

  /// Returns a PING, which tells the peer the `delays`.
  package mutating func ping(now: Instant) -> Frame {
    let payload: Bytes = delays(now: now).pingPayload
    return Frame(type: .ping, stream: window.beginPing(now: now), payload: payload)
  }

  package mutating func receivePong(_ number: UInt32, now: Instant) {
    window.receivePong(number, now: now)
  }

  /// Returns the next frame to send, or `nil` if the rest must wait for a PONG.
  package mutating func next(now: Instant) -> Frame? {
    if window.needsPing { return ping(now: now) }
    guard unsentBytes > 0 else { return nil }
    if remainingBytes(of: .control) > 0 { return take(.control, upTo: .max) }
    let room: Int = window.limit - window.inFlight
    let data: Int = remainingBytes(of: .data)
    let hasTransfer: Bool = remainingBytes(of: .transfer) > 0
    // Transfers get a quarter of a saturated link, so that a catch-up always ends.
    if hasTransfer, data == 0 || overtakingBytes >= 3 * LinkLimits.partBytes, room > 0 {
      overtakingBytes = 0
      return take(.transfer, upTo: data == 0 ? room : 0)
    }
    // Small writes have a second window, because a transfer keeps the first one full.
    let isSmall: Bool =
      data < LinkLimits.partBytes && (!hasTransfer || overtakingBytes < window.limit)
    guard data > 0, room > (isSmall ? -window.limit : 0) else { return nil }
    let frame: Frame? = take(.data, upTo: hasTransfer ? 0 : room)
    if hasTransfer { overtakingBytes += frame?.payload.count ?? 0 }
    return frame
  }

  /// The unsent bytes of the lane's first payload.
  private func remainingBytes(of priority: PeerPriority) -> Int {
    let at = Int(priority.rawValue)
    return (lanes[at].payloads.first?.payload.count ?? 0) - lanes[at].offset
  }

  private mutating func take(_ priority: PeerPriority, upTo room: Int) -> Frame? {
    let at = Int(priority.rawValue)
    guard let payload = lanes[at].payloads.first?.payload else { return nil }
    let start: Int = lanes[at].offset
    // A PING follows each quarter of the window, so that PONGs keep the link full.
    let largest: Int = max(
      min(room, window.limit / 4, 4 * LinkLimits.partBytes), LinkLimits.partBytes)
    let size: Int = min(payload.count - start, largest)
    let isLast: Bool = start + size == payload.count
    lanes[at].offset = isLast ? 0 : start + size
    if isLast { _ = lanes[at].payloads.popFirst() }
    lanes[at].unsentBytes -= size
    unsentBytes -= size
    window.sent(size)
    guard size < payload.count else { return Frame(type: .peer, stream: 0, payload: payload) }
    lanes[at].parts &+= 1
    let part = FramePart(priority, number: lanes[at].parts, isFirst: start == 0, isLast: isLast)
    return Frame(type: .peer, stream: part.stream, payload: payload[start..<start + size])
  }
}
