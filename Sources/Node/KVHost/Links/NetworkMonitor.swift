internal import KVBase
internal import KVLink
internal import KVNodeContract

/// Derives the `NetworkTimes` from the measurements of the links.
///
/// The times are rounded down, so a fast network adds nothing to any timeout. The queue delays keep
/// their peaks for a while. A message that has just left a long queue thus still has the usual
/// timeout for its response.
struct NetworkMonitor: Sendable {
  private static let roundTripStep: TimeAmount = .milliseconds(5)
  private static let queueDelayStep: TimeAmount = .milliseconds(100)
  /// A peak lasts for at least one such period, and at most two.
  private static let period: TimeAmount = .seconds(2)

  private(set) var times: NetworkTimes = NetworkTimes()
  private var peaks: QueueDelays = QueueDelays()
  private var previousPeaks: QueueDelays = QueueDelays()
  private var periodEnd: Instant = .zero

  /// Returns whether `times` has changed.
  mutating func update(
    roundTrip: TimeAmount, _ delays: QueueDelays, _ waits: [NetworkTimes.LinkWait] = [],
    now: Instant
  ) -> Bool {
    if now >= periodEnd {
      previousPeaks = exchange(&peaks, with: QueueDelays())
      periodEnd = now + Self.period
    }
    if !HostFault.queueDelayIgnored.isPlanted { peaks.raise(to: delays) }
    var recent: QueueDelays = previousPeaks
    recent.raise(to: peaks)
    let longest: TimeAmount = HostLimits.longestQueueDelay
    var new = NetworkTimes(
      roundTrip: Self.round(min(roundTrip, HostLimits.longestRoundTrip), to: Self.roundTripStep),
      dataWait: Self.round(min(recent.data, longest), to: Self.queueDelayStep),
      transferWait: Self.round(min(recent.transfer, longest), to: Self.queueDelayStep))
    new.congestedLinks = waits.filter { $0.time >= Self.queueDelayStep }.map {
      NetworkTimes.LinkWait(to: $0.node, Self.round($0.time, to: Self.queueDelayStep))
    }
    if HostFault.roundTripIgnored.isPlanted { new.roundTrip = .zero }
    return exchange(&times, with: new) != new
  }

  private static func round(_ time: TimeAmount, to step: TimeAmount) -> TimeAmount {
    step * (time.nanoseconds / step.nanoseconds)
  }
}
