package import KVBase

/// Measures the round trip to a peer, and limits the bytes that are in flight to it.
///
/// A peer answers a PING only after it has read all earlier frames. The PONG therefore acknowledges
/// their bytes, and its delay includes the time that they have waited in the network. The window is
/// the measured rate times `allowedDelay`. It grows while the PONGs arrive sooner than that, and
/// shrinks when they arrive later. A link is thus full, but holds only a short queue.
package struct SendWindow: Sendable {
  private struct Ping: Sendable {
    let number: UInt32
    let sentAt: Instant
    let sentBytes: Int
    /// The bytes that were in flight, and the time of the acknowledgement before them.
    let load: Int
    let loadSince: Instant
    let hadSmallestWindow: Bool
  }

  package private(set) var limit: Int = LinkLimits.firstWindowBytes
  /// The window that the delays permit. A `LocalLink` may have a larger one.
  private var measured: Int = LinkLimits.firstWindowBytes
  private var link: LocalLink
  /// The last three delays that were measured without a queue.
  private var samples: (TimeAmount, TimeAmount, TimeAmount)
  private var pings: RingQueue<Ping> = RingQueue(limit: LinkLimits.openPings)
  private var lastNumber: UInt32 = 0
  /// These three count from the start of the connection.
  private var sentBytes: Int = 0
  private var pingedBytes: Int = 0
  private var acknowledgedBytes: Int = 0
  private var acknowledgedAt: Instant

  /// `handshake` is the first measurement of the round trip.
  package init(handshake: TimeAmount, now: Instant) {
    samples = (handshake, handshake, handshake)
    acknowledgedAt = now
    link = LocalLink(handshake: handshake)
  }

  /// A single late PONG, as after a pause of either node, does not raise this.
  package var roundTrip: TimeAmount { min(samples.0, samples.1, samples.2) }
  var inFlight: Int { sentBytes - acknowledgedBytes }
  var needsPing: Bool { sentBytes - pingedBytes >= limit / 4 }

  private var allowedDelay: TimeAmount {
    TimeAmount(nanoseconds: roundTrip.nanoseconds * 3 / 2) + LinkLimits.queueDelay
  }

  /// How long these bytes take at the measured rate.
  func time(toSend bytes: Int) -> TimeAmount {
    .microseconds(UInt64(bytes) * allowedDelay.microseconds / UInt64(limit))
  }

  /// The latest time at which the peer can be assumed to be receiving.
  var responsiveUntil: Instant { acknowledgedAt + allowedDelay }

  /// How much longer than a round trip the oldest bulk data has been in flight.
  func excessDelay(now: Instant) -> TimeAmount {
    guard let oldest = pings.first, oldest.load >= LinkLimits.partBytes else { return .zero }
    return now - (oldest.sentAt + roundTrip)
  }

  mutating func sent(_ bytes: Int) { sentBytes += bytes }

  /// Returns the number of a PING that is sent now, which its PONG repeats as the stream.
  mutating func beginPing(now: Instant) -> UInt32 {
    lastNumber &+= 1
    pingedBytes = sentBytes
    // The newest PING must be kept, because its PONG acknowledges all bytes.
    if pings.isFull { _ = pings.popLast() }
    pings.append(
      Ping(
        number: lastNumber, sentAt: now, sentBytes: sentBytes, load: inFlight,
        loadSince: acknowledgedAt, hadSmallestWindow: limit == LinkLimits.windowBytes.lowerBound))
    return lastNumber
  }

  mutating func receivePong(_ number: UInt32, now: Instant) {
    guard let at = (0..<pings.count).first(where: { pings[$0].number == number }) else { return }
    let ping: Ping = pings[at]
    for _ in 0...at { _ = pings.popFirst() }
    link.acknowledged(ping.sentBytes - acknowledgedBytes, after: now - acknowledgedAt)
    acknowledgedBytes = ping.sentBytes
    acknowledgedAt = now
    let delay: TimeAmount = now - ping.sentAt
    let elapsed: UInt64 = max(1, (now - ping.loadSince).microseconds)
    let fitting = Int(clamping: UInt64(ping.load) * allowedDelay.microseconds / elapsed)
    if delay <= allowedDelay {
      measured = min(max(measured, fitting), LinkLimits.windowBytes.upperBound)
    } else if ping.load >= LinkLimits.partBytes {
      measured = max(min(measured, fitting), LinkLimits.windowBytes.lowerBound)
    }
    link.observe(delay, allowed: allowedDelay, now: now)
    limit = max(measured, link.smallestWindow)
    // A delay that this node's own queue has caused would raise the window, and thus that queue.
    if delay < roundTrip || ping.load <= measured / 2 || ping.hadSmallestWindow {
      samples = (samples.1, samples.2, delay)
    }
  }
}
