internal import KVBase
internal import KVNodeContract

/// Limits the started requests of a lane, so that a backlog stays where it can still be refused.
///
/// The window is the work that completes in a fifth of the requests' timeout and two round trips,
/// plus a spare amount (Wei et al., "FAST TCP"). It therefore keeps growing while the latency is
/// below that time, whatever causes the latency. Lanes that share a bottleneck converge to equal
/// throughput. If writes are slow even without a backlog, twice their latency replaces the fifth.
///
/// The spare amount absorbs bursts and slow disks, but is seconds of work for a thin link. It
/// therefore starts at a number of requests, grows while nothing is delayed, and is halved by each
/// late reply.
///
/// A reply also releases the requests that have been in flight for twice as long. They wait for
/// something else than capacity, such as a lock or a partition without a majority. A younger one
/// may only be in another batch.
struct StartWindow {
  private struct Started {
    let ticket: UInt64
    let time: Instant
    /// At most `AdmissionLimits.longestFlight`.
    let timeout: TimeAmount
    /// Zero once the request has finished.
    var cost: Int
    /// The value of `completed` at the start.
    let completed: Int
    /// Whether its latency is that of an idle node. An overload delays even a lone request.
    let isAlone: Bool
  }

  /// The size of a read does not show how much work it causes.
  let isForReads: Bool
  var isClosed: Bool = false
  /// See `NetworkTimes`.
  var roundTrip: TimeAmount = .zero
  var linkWait: TimeAmount = .zero
  private var spare: Int = AdmissionLimits.smallestSpareCost
  private var hasBeenLate: Bool = false
  /// `limit` and `AdmissionLimits.longestFlight` bound this queue.
  private var started: RingQueue<Started> = RingQueue(limit: .max)
  private var inFlight: Int = 0
  /// The cost of all served requests. It may wrap around.
  private var completed: Int = 0
  private var limit: Int = AdmissionLimits.smallestSpareCost
  private var largest: Int = AdmissionLimits.smallestSpareCost
  /// The latency of the last write that was alone, in microseconds.
  private var baseLatency: UInt64 = 0

  init(isForReads: Bool) { self.isForReads = isForReads }

  var isEmpty: Bool { started.isEmpty }
  var isOpen: Bool { inFlight < limit && !isClosed }

  /// Whether a request should start despite a full window, to find out if it overtakes the others.
  func allowsProbe(bytes: Int, now: Instant) -> Bool {
    let intervals = UInt64(1 + bytes / max(spare / 32, AdmissionLimits.probeBytes))
    return started.last.map { now - $0.time >= AdmissionLimits.probeInterval * intervals } ?? true
  }

  /// Whether the window has exceeded its earlier sizes by a quarter since this was last true.
  mutating func takeGrowth() -> Bool {
    guard 4 * limit >= 5 * largest else { return false }
    largest = limit
    return true
  }

  /// Tickets must increase.
  mutating func start(_ request: borrowing WaitingRequest, ticket: UInt64, now: Instant) {
    let isAlone: Bool =
      inFlight <= AdmissionLimits.negligibleCost && !request.addsToOverload && !isClosed
    inFlight += request.work
    let timeout: TimeAmount = min(request.timeout, AdmissionLimits.longestFlight)
    let requests: Int = AdmissionLimits.firstRequests * max(1000, Int(timeout.milliseconds)) / 1000
    let first: Int = min(requests * request.work, AdmissionLimits.spareCost)
    if !hasBeenLate, spare < first {
      limit += first - spare
      largest = max(largest, limit)
      spare = first
    }
    started.append(
      Started(
        ticket: ticket, time: now, timeout: timeout,
        cost: request.work, completed: completed, isAlone: isAlone))
  }

  /// The latency of a request that the core has refused is no measure of throughput.
  mutating func finish(_ reply: RequestQueue.Completion, now: Instant) {
    guard let at: Int = position(of: reply.ticket) else { return }
    let request: Started = started[at]
    started[at].cost = 0
    inFlight -= request.cost
    var overtaken: Instant = .zero
    if reply.wasServed {
      completed &+= request.cost
      resize(after: request, hasSucceeded: reply.bytes != nil, now: now)
      overtaken = request.time.earlier(by: now - request.time)
    }
    while let first = started.first, first.cost == 0 || first.time < overtaken {
      _ = started.popFirst()
      inFlight -= first.cost
    }
  }

  private func position(of ticket: UInt64) -> Int? {
    guard started.first?.ticket != ticket else { return 0 }
    let at: Int = firstPosition(below: started.count) { started[$0].ticket >= ticket }
    return at < started.count && started[at].ticket == ticket ? at : nil
  }

  mutating func tick(now: Instant) {
    while let first = started.first, now - first.time >= first.timeout {
      finish(RequestQueue.Completion(ticket: first.ticket, wasServed: true, bytes: nil), now: now)
    }
  }

  private mutating func resize(after request: Started, hasSucceeded: Bool, now: Instant) {
    let latency: UInt64 = max(1000, (now - request.time).microseconds)
    let timeout: UInt64 = request.timeout.microseconds
    // The queue of a link delays even a lone write.
    let isBase: Bool = linkWait == .zero || baseLatency == 0 || latency < baseLatency
    if request.isAlone, !isForReads, hasSucceeded, isBase { baseLatency = latency }
    let horizon: UInt64 = min(
      max(timeout / 5, min(2 * baseLatency, timeout / 2)), AdmissionLimits.horizon.microseconds)
    // A request that fails may have waited for a lock or a majority, which is no backlog.
    let isLate: Bool =
      hasSucceeded && 3 * latency > 2 * timeout
      || min(latency, linkWait.microseconds) >= horizon + roundTrip.microseconds
    if isLate {
      hasBeenLate = true
      spare = max(spare / 2, AdmissionLimits.smallestSpareCost)
    } else if linkWait == .zero, 2 * latency < timeout {
      spare = min(spare + request.cost / 4, AdmissionLimits.spareCost)
    }
    let allowed: UInt64 = min(horizon + 2 * roundTrip.microseconds, 2 * timeout / 3)
    limit = spare + (completed &- request.completed) * Int(allowed) / Int(latency)
  }
}
