internal import KVBase
internal import KVWire

/// Limits a client's single-key calls in flight while the cluster is overloaded.
///
/// The excess waits in the client, which can reject it at no cost to the cluster.
///
/// The limit follows the queueing delay, which is the mean latency beyond twice the `baseline`.
/// Only calls that succeed at their first attempt are measured, so a partial outage does not lower
/// the limit. Timeouts lower it only while no call succeeds. It starts at its maximum.
///
/// After a node has shed a call, the limit follows only those refusals for a while. It can then
/// fall much lower, because the delay may come from hundreds of clients with a few calls each.
struct ConcurrencyLimit: Sendable {
  /// The limit falls if the delay is above this, and rises if it is below half of this.
  private static let targetDelay = TimeAmount.milliseconds(100)
  private static let adjustmentInterval = TimeAmount.milliseconds(50)
  /// After this time without a measurement, the limit falls if calls have timed out. Otherwise it
  /// rises, because the calls in flight may all be waiting for one failed node.
  private static let stallInterval = TimeAmount.milliseconds(250)
  /// The number of calls that may start in each stalled interval, regardless of the limit.
  private static let probesPerStall = 16
  /// The time that a queued call reserves for its attempts, or half of its timeout if that is less.
  private static let reservedTime = TimeAmount.milliseconds(500)

  /// How long after a refusal the limit follows the refusals, unless calls are fast again.
  private static let sheddingTime: TimeAmount = .seconds(2)

  private struct Shedding: Sendable {
    var loweredAt: Instant = .zero
    var risesAt: Instant = .zero
    /// The limit stays above this for `stallInterval` after `loweredAt`.
    var lowest: Int = 0
  }

  private var shedding: Shedding?
  private var limit = ClientLimits.calls
  private var inFlight = 0
  /// The highest value of `inFlight` since `adjustedAt`.
  private var mostInFlight = 0
  private var probes = 0
  private var queue = RingQueue<CallRef>(limit: ClientLimits.calls)
  /// The latency without queueing, in nanoseconds: the lowest mean of an interval. If few calls are
  /// in flight, this client causes no queueing, so their mean replaces it.
  private var baseline = UInt64.max / 2
  /// The number and the sum of the latencies since `adjustedAt`.
  private var latencies = (count: UInt64(0), nanoseconds: UInt64(0))
  private var hasTimedOut = false
  private var adjustedAt = Instant.zero
  /// Whether calls have been queued ever since `adjustedAt`.
  private var wasQueuedThroughout = false
  /// A moving average of the time between two successes while calls are queued, or 0.
  private var nanosecondsPerCall: UInt64 = 0

  /// The message is constant, because most calls may end with it.
  static let rejection = Failure(
    .resourceExhausted, .overloaded, notStarted: true,
    "cluster overloaded: the call could not be sent in time; reduce the load or retry later")

  /// Returns how long a call with this timeout may stay in the queue.
  private static func longestWait(timeout: TimeAmount) -> TimeAmount {
    let total = timeout.nanoseconds
    return TimeAmount(nanoseconds: total - min(total / 2, reservedTime.nanoseconds))
  }

  /// Whether a new call would wait so long that it should be rejected at once. The bound is below
  /// `longestWait`, so that an accepted call rarely expires in the queue.
  mutating func rejects(timeout: TimeAmount) -> Bool {
    guard queue.count > 0 else { return false }
    let longest = Self.longestWait(timeout: timeout).nanoseconds
    let margin = (timeout.nanoseconds - longest) / 2
    // A node that sheds load lets calls wait, and a few calls give no usable average.
    let least: UInt64 = shedding == nil ? 0 : Self.targetDelay.nanoseconds / 2 / UInt64(limit)
    return queue.isFull || UInt64(queue.count) * max(nanosecondsPerCall, least) + margin > longest
  }

  /// Counts a new call that `rejects` has let through as in flight, or queues it.
  mutating func admit(_ call: CallRef, _ calls: inout CallTable, now: Instant) {
    if inFlight < limit, queue.count == 0 { return count(&calls[call.slot]) }
    if queue.isEmpty {
      wasQueuedThroughout = false
      nanosecondsPerCall = 0
    }
    _ = queue.append(call)
    let wait = Self.longestWait(timeout: calls[call.slot].options.timeout)
    calls.wait(call.slot, .queued, until: now + wait)
  }

  /// Takes the oldest call from the queue and starts it, unless it has finished. Returns `false` if
  /// the queue is empty or no further call may start.
  mutating func startNext(_ calls: inout CallTable, now: Instant) -> Bool {
    guard queue.count > 0 else { return false }
    adjust(now: now)
    guard inFlight < limit || probes > 0, let call = queue.popFirst() else { return false }
    guard calls.isLive(call) else { return true }
    // The time in the queue must not shorten the call's wait for an election.
    calls[call.slot].began = now
    count(&calls[call.slot])
    calls.makeReady(call.slot)
    return true
  }

  private mutating func count(_ call: inout Call) {
    call.isCounted = true
    if inFlight >= limit { probes -= 1 }
    inFlight += 1
    mostInFlight = max(mostInFlight, inFlight)
  }

  /// Records that a call is about to finish because its deadline passed without a response.
  mutating func timedOut(now: Instant) {
    hasTimedOut = true
    adjust(now: now)
  }

  /// Records that a node's request queue has refused an attempt.
  mutating func shed(now: Instant) {
    // Each refusal lowers the limit by one, but a short stall must not take all of it at once.
    var state: Shedding = shedding ?? Shedding()
    if shedding == nil || now - state.loweredAt >= Self.stallInterval {
      limit = min(limit, max(inFlight, mostInFlight)) * 3 / 4
      state = Shedding(loweredAt: now, risesAt: now + Self.stallInterval * 2, lowest: limit / 3)
    }
    shedding = state
    limit = max(limit - 1, max(state.lowest, ClientLimits.callsWhileShed))
    probes = 0
  }

  mutating func finished(_ outcome: Outcome, after attempts: Attempts, now: Instant) {
    inFlight -= 1
    switch outcome {
    case .rejected, .unknown: return
    default: guard attempts.count == 1 else { return }
    }
    latencies.count += 1
    latencies.nanoseconds += (now - attempts.lastSentAt).nanoseconds
    adjust(now: now)
  }

  private mutating func adjust(now: Instant) {
    let interval = latencies.count > 0 ? Self.adjustmentInterval : Self.stallInterval
    guard now >= adjustedAt + interval else { return }
    let isFast: Bool = latencies.nanoseconds < latencies.count * Self.targetDelay.nanoseconds / 4
    if let earlier = shedding,
      now - earlier.loweredAt < (isFast ? Self.stallInterval : Self.sheddingTime)
    {
      if now >= earlier.risesAt {
        limit += max(1, limit / 4)
        shedding?.risesAt = now + Self.stallInterval
      }
    } else {
      shedding = nil
      followDelay(now: now)
    }
    if latencies.count > 0 {
      let spacing = (now - adjustedAt).nanoseconds / latencies.count
      let isSaturated = wasQueuedThroughout && !queue.isEmpty
      nanosecondsPerCall = isSaturated ? (7 * nanosecondsPerCall + spacing) / 8 : 0
    }
    latencies = (0, 0)
    hasTimedOut = false
    adjustedAt = now
    mostInFlight = inFlight
    wasQueuedThroughout = !queue.isEmpty
  }

  private mutating func followDelay(now: Instant) {
    let isBusy = mostInFlight > ClientLimits.callsUnderOverload
    let lowest: Int = min(limit, ClientLimits.callsUnderOverload)
    probes = latencies.count == 0 ? Self.probesPerStall : 0
    if latencies.count == 0 {
      let isExcessive = hasTimedOut && isBusy
      limit = isExcessive ? min(limit, inFlight) / 4 : limit + ClientLimits.callsUnderOverload
    } else {
      let mean = latencies.nanoseconds / latencies.count
      let target = Self.targetDelay.nanoseconds
      baseline = isBusy ? min(baseline, mean) : mean
      let delay = mean - min(mean, 2 * baseline)
      if delay > target {
        limit = min(limit, mostInFlight) * Int(target) / Int(min(delay, 2 * target))
      } else if delay < target / 2 {
        // While calls are queued, the limit must not grow faster than its effect can be measured.
        let elapsed = (now - adjustedAt).nanoseconds
        let step = max(1, limit * Int(elapsed * 100 / max(mean, elapsed)) / 400)
        limit = queue.isEmpty ? max(limit, inFlight, 4) * 5 / 4 : limit + step
      }
    }
    limit = min(max(limit, lowest), ClientLimits.calls)
  }
}
