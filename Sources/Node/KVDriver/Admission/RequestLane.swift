internal import KVBase
internal import KVNodeContract

/// The waiting requests of one user and kind. Connections take turns, and the lane sheds load if
/// the delay stays high (RFC 8290, "The Flow Queue CoDel Packet Scheduler").
final class RequestLane {
  struct Key: Hashable {
    var user: UserID
    let kind: WaitingRequest.Kind
    /// Requests that are never shed have their own lane, because they would displace the others.
    let sheds: Bool

    init(_ request: borrowing WaitingRequest) {
      user = request.caller.user
      kind = request.kind
      sheds = request.timeout <= AdmissionLimits.longTimeout && kind.usesWindow
    }
  }

  /// The requests of one connection. `AdmissionLimits.queuedCost` bounds all queues of a lane.
  private final class Flow {
    let connection: ConnectionID
    @safe @exclusivity(unchecked) var requests: RingQueue<WaitingRequest> = RingQueue(limit: .max)
    /// Whether one of its requests has waited in vain.
    @safe @exclusivity(unchecked) var hasExcess: Bool = false
    /// The requests that have started in this period of `targetDelay`, and in the previous one.
    @safe @exclusivity(unchecked) var starts: (current: Int, previous: Int) = (0, 0)
    /// Whether its reads were waiting at `notedAt` for their own client to consume replies.
    @safe @exclusivity(unchecked) private var wasBlocked: Bool = false
    @safe @exclusivity(unchecked) private var notedAt: Instant = .zero
    /// The time spent in that wait minus the time without it, between zero and `burstTime`.
    @safe @exclusivity(unchecked) private var blockedTime: TimeAmount = .zero
    /// The last time at which that wait was more than momentary.
    @safe @exclusivity(unchecked) private(set) var blockedAt: Instant = .zero

    init(_ connection: ConnectionID) { self.connection = connection }

    /// Whether its own client has caused an overload, which concerns no other flow.
    var isStalled: Bool { wasBlocked && blockedTime >= AdmissionLimits.burstTime }

    func note(isBlocked: Bool, now: Instant) {
      if wasBlocked {
        blockedTime = min(blockedTime + (now - notedAt), AdmissionLimits.burstTime)
      } else {
        // The difference of two instants saturates at zero.
        blockedTime = notedAt + blockedTime - now
      }
      wasBlocked = isBlocked
      notedAt = now
      if isBlocked, blockedTime * 2 >= AdmissionLimits.targetDelay { blockedAt = now }
    }

    /// Whether a further request would wait in vain too. To refuse it at once costs much less.
    func isHopeless(now: Instant) -> Bool {
      if hasExcess, requests.count > max(starts.current, starts.previous) * 5 / 4 + 16 {
        return true
      }
      return requests.first.map { now - $0.readAt > AdmissionLimits.targetDelay * 2 } == true
    }
  }

  let key: Key
  /// The lane's position in the `RequestQueue`.
  let slot: Int
  /// The number of the lane's first request.
  let firstArrival: UInt64
  /// The lane calls nothing outside itself, so its properties need no run-time checks.
  @safe @exclusivity(unchecked) var window: StartWindow
  @safe @exclusivity(unchecked) private(set) var cost: Int = 0
  /// Each flow is in both collections. An empty one is removed at its turn.
  @safe @exclusivity(unchecked) private var turns: RingQueue<Flow> = RingQueue(limit: .max)
  private var flows: [ConnectionID: Flow] = [:]
  @safe @exclusivity(unchecked) private var lastFlow: Flow?
  /// The first and the latest time at which a request had waited too long, since the last recovery.
  @safe @exclusivity(unchecked) private var delayed: (since: Instant, until: Instant)?
  /// Whether the last call of `next` found only the reads of congested connections.
  @safe @exclusivity(unchecked) private(set) var isBlocked: Bool = false
  private var periodEnd: Instant = .zero
  /// A moving average of the size of successful replies.
  @safe @exclusivity(unchecked) private var replyBytes: Int = 0

  init(_ key: Key, slot: Int, firstArrival: UInt64) {
    self.key = key
    self.slot = slot
    self.firstArrival = firstArrival
    window = StartWindow(isForReads: key.kind == .get || key.kind == .otherRead)
  }

  var isOverloaded: Bool {
    delayed.map { $0.until - $0.since >= AdmissionLimits.burstTime } == true
  }
  var isDelayed: Bool { delayed != nil }
  var isIdle: Bool { cost == 0 && window.isEmpty && !isDelayed }

  func noteReply(bytes: Int) { replyBytes += (bytes - replyBytes) / 8 }

  /// Returns false if the request is refused. `free` is the unused part of the queue's memory.
  func append(_ request: inout WaitingRequest, free: Int) -> Bool {
    guard request.cost <= free else { return false }
    let flow: Flow = flow(of: request.caller.connection)
    request.addsToOverload = isOverloaded || key.sheds && flow.isStalled
    // A node that has fallen behind its sockets catches up only if its refusals are cheap.
    if request.addsToOverload,
      flow.isHopeless(now: request.readAt) || mustRefuse(request, of: flow, now: request.readAt)
    {
      return false
    }
    // A full lane still has some room for the connections that have not filled it.
    let isModest: Bool =
      flow.requests.isEmpty && request.payload.count <= AdmissionLimits.smallBytes
    guard cost < (isModest ? 2 : 1) * free else { return false }
    if request.payload.isSmallPart { request.payload = request.payload.detached() }
    cost += request.cost
    return flow.requests.append(request)
  }

  private func flow(of connection: ConnectionID) -> Flow {
    if let lastFlow, lastFlow.connection == connection { return lastFlow }
    let flow: Flow = flows[connection] ?? Flow(connection)
    if flows.updateValue(flow, forKey: connection) == nil { turns.append(flow) }
    lastFlow = flow
    return flow
  }

  /// Removes the next request that may start, and those before it that have waited too long.
  func next(now: Instant, isCongested: (ConnectionID) -> Bool, refused: inout [RefusedRequest])
    -> WaitingRequest?
  {
    isBlocked = false
    guard window.isOpen || window.allowsProbe(bytes: 0, now: now) else { return nil }
    for _ in 0..<turns.count {
      guard let flow = turns.popFirst() else { break }
      let isFlowBlocked: Bool = window.isForReads && isCongested(flow.connection)
      flow.note(isBlocked: isFlowBlocked, now: now)
      trim(flow, now: now, into: &refused)
      guard let size = flow.requests.first?.payload.count else {
        remove(flow)
        continue
      }
      turns.append(flow)
      // These reads could not be answered, and would use up the node's limit of open reads.
      if isFlowBlocked { continue }
      // The next attempt tries another connection, whose request may be smaller.
      guard window.isOpen || window.allowsProbe(bytes: size + replyBytes, now: now) else {
        return nil
      }
      var request: WaitingRequest? = flow.requests.popFirst()
      request?.expectedReplyBytes = replyBytes
      flow.starts.current += 1
      cost -= size + AdmissionLimits.requestCost
      // A backlog that ends by itself was only a burst.
      if cost == 0, !isOverloaded { delayed = nil }
      return request
    }
    isBlocked = cost > 0
    return nil
  }

  /// Removes the requests that have waited too long. Returns the lowest number of the others.
  func tick(now: Instant, isCongested: (ConnectionID) -> Bool, refused: inout [RefusedRequest])
    -> UInt64
  {
    window.tick(now: now)
    // The capacity is unknown while the window grows, which takes several round trips.
    if window.takeGrowth(), !isOverloaded { delayed = nil }
    if let delayed, now - delayed.until >= AdmissionLimits.recoveryTime { self.delayed = nil }
    let endsPeriod: Bool = now >= periodEnd
    if endsPeriod { periodEnd = now + AdmissionLimits.targetDelay }
    var oldest: UInt64 = .max
    for _ in 0..<turns.count {
      guard let flow = turns.popFirst() else { break }
      flow.note(isBlocked: window.isForReads && isCongested(flow.connection), now: now)
      trim(flow, now: now, into: &refused)
      if endsPeriod { flow.starts = (0, flow.starts.current) }
      if let number = flow.requests.first?.number { oldest = min(oldest, number) }
      // While others wait, a connection whose requests were all refused keeps its turn.
      if cost > 0 { turns.append(flow) } else { remove(flow) }
    }
    return oldest
  }

  private func remove(_ flow: Flow) {
    flows[flow.connection] = nil
    lastFlow = nil
  }

  private func trim(_ flow: Flow, now: Instant, into refused: inout [RefusedRequest]) {
    while let first = flow.requests.first, mustRefuse(first, of: flow, now: now) {
      _ = flow.requests.popFirst()
      cost -= first.cost
      refused.append(RefusedRequest(first, now: now))
      flow.hasExcess = true
    }
  }

  private func mustRefuse(_ request: borrowing WaitingRequest, of flow: Flow, now: Instant) -> Bool
  {
    let waited: TimeAmount = now - request.arrival
    // A wait for the client itself is no sign of an overload.
    let delay: TimeAmount = now - max(request.arrival, flow.blockedAt)
    if key.sheds, delay > AdmissionLimits.targetDelay || delay * 2 > request.timeout {
      // A pause of the process must not turn two observations into a lasting delay.
      if let earlier = delayed, now - earlier.until < AdmissionLimits.recoveryTime {
        delayed = (earlier.since, now)
      } else {
        delayed = (now, now)
      }
    }
    guard isOverloaded || key.sheds && flow.isStalled else { return waited >= request.timeout }
    // If the time in the socket counted here, a backlog there would let no request start.
    return waited * 2 > request.timeout
      || request.addsToOverload && now - request.readAt > AdmissionLimits.targetDelay
  }
}
