internal import KVBase
internal import KVNodeContract

/// Decides when the requests of clients start, and which ones are refused. See
/// Sources/Node/KVDriver/Admission/README.md.
///
/// An event loop iteration starts a bounded amount of work. Further requests wait in lanes, which
/// take turns after the messages of peers have been handled.
struct RequestQueue {
  /// A request that must start now. Its reply must be reported with the ticket.
  struct Start {
    let request: WaitingRequest
    let ticket: UInt64
    /// Whether a CANCEL has overtaken the request, and must be repeated.
    let isCancelled: Bool
  }

  /// The reply to a request that has a ticket.
  struct Completion {
    let ticket: UInt64
    let wasServed: Bool
    /// The size of the reply, unless it is an error.
    let bytes: Int?
  }

  /// The low bits of a ticket are the slot of its lane.
  private static var slotBits: UInt64 { 16 }

  private var slots: [RequestLane?] = []
  private var lanes: [RequestLane.Key: RequestLane] = [:]
  private var lastLane: RequestLane?
  /// The slot whose turn is next.
  private var cursor: Int = 0
  /// The last number that an arrival or a ticket has used.
  private var number: UInt64 = 0
  /// The value of `number` at each recent CANCEL. A later request may reuse the stream.
  private var cancelled: [Caller: UInt64] = [:]
  /// The work that this iteration has started, and the work that waits.
  private var started: (count: Int, cost: Int) = (0, 0)
  private(set) var waiting: (count: Int, cost: Int) = (0, 0)
  /// Whether a lane or a link had a delay at the last tick. Refusals can empty the queue in an
  /// overload, and further requests must not evade their windows then.
  private var hasDelays: Bool = false
  /// The owner must answer and remove these requests.
  var refused: [RefusedRequest] = []

  var needsTicks: Bool { !slots.isEmpty }

  /// Whether the next iteration could start a request without any further input.
  var canStart: Bool {
    waiting.count > 0
      && slots.contains { $0.map { $0.cost > 0 && $0.window.isOpen && !$0.isBlocked } == true }
  }

  private var hasBudget: Bool {
    started.count < AdmissionLimits.turnRequests && started.cost < AdmissionLimits.turnCost
  }

  /// Returns true if the load is so low that the request can start without being queued.
  @inline(__always) mutating func bypass(_ payload: borrowing Bytes, inFlight: Int) -> Bool {
    guard waiting.count == 0, !hasDelays, WaitingRequest.isCheap(payload),
      inFlight + started.count < AdmissionLimits.fewRequests
    else { return false }
    started.count += 1
    return true
  }

  mutating func append(_ request: consuming WaitingRequest) {
    number += 1
    request.number = number
    let lane: RequestLane = lane(for: RequestLane.Key(request))
    guard lane.append(&request, free: AdmissionLimits.queuedCost - waiting.cost) else {
      return refused.append(RefusedRequest(request, now: request.readAt))
    }
    waiting.count += 1
    waiting.cost += request.cost
  }

  private mutating func lane(for key: RequestLane.Key) -> RequestLane {
    if let lastLane, lastLane.key == key { return lastLane }
    var key: RequestLane.Key = key
    if lanes.count >= AdmissionLimits.lanes, lanes[key] == nil { key.user = .anonymous }
    lastLane = lanes[key]
    if let lastLane { return lastLane }
    let slot: Int = slots.firstIndex { $0 == nil } ?? slots.count
    let lane = RequestLane(key, slot: slot, firstArrival: number)
    if lane.slot == slots.count { slots.append(lane) } else { slots[lane.slot] = lane }
    lanes[key] = lane
    return lane
  }

  mutating func cancel(_ caller: Caller) {
    guard waiting.count > 0, cancelled.count < AdmissionLimits.cancellations else { return }
    cancelled[caller] = number
  }

  /// Makes the windows of the existing lanes count as full. Essential requests still start.
  func setWindowsClosed(_ isClosed: Bool) {
    for case let lane? in slots where lane.key.kind.usesWindow { lane.window.isClosed = isClosed }
  }

  mutating func endIteration() { started = (0, 0) }

  /// Returns the next request that may start in this iteration. The reads of a client that does
  /// not consume its replies stay in the queue.
  mutating func next(now: Instant, isCongested: (ConnectionID) -> Bool) -> Start? {
    guard hasBudget else { return nil }
    let earlier: Int = refused.count
    defer { release(refusedFrom: earlier) }
    for _ in slots.indices {
      cursor = cursor + 1 < slots.count ? cursor + 1 : 0
      guard let lane = slots[cursor], lane.cost > 0,
        let request = lane.next(now: now, isCongested: isCongested, refused: &refused)
      else { continue }
      waiting.count -= 1
      waiting.cost -= request.cost
      started.count += 1
      started.cost += request.work
      number += 1
      return Start(
        request: request, ticket: number << Self.slotBits | UInt64(lane.slot),
        isCancelled: !cancelled.isEmpty && cancelled[request.caller, default: 0] >= request.number)
    }
    return nil
  }

  private mutating func release(refusedFrom first: Int) {
    waiting.count -= refused.count - first
    for at in first..<refused.count { waiting.cost -= refused[at].cost }
  }

  /// Reports that the core has not answered a request at once.
  func awaitReply(to start: borrowing Start, now: Instant) {
    guard start.request.kind.usesWindow else { return }
    lane(of: start.ticket)?.window.start(start.request, ticket: start.ticket, now: now)
  }

  func finish(_ reply: Completion, now: Instant) {
    guard let lane = lane(of: reply.ticket) else { return }
    lane.window.finish(reply, now: now)
    if let bytes = reply.bytes { lane.noteReply(bytes: bytes) }
  }

  private func lane(of ticket: UInt64) -> RequestLane? {
    let slot = Int(ticket & (1 << Self.slotBits - 1))
    // The ticket's own lane may have been removed, and its slot reused.
    guard slot < slots.count, let lane = slots[slot] else { return nil }
    return ticket >> Self.slotBits > lane.firstArrival ? lane : nil
  }

  mutating func tick(now: Instant, _ network: NetworkTimes, isCongested: (ConnectionID) -> Bool) {
    let earlier: Int = refused.count
    var oldest: UInt64 = .max
    hasDelays = network.dataWait > .zero
    for at in slots.indices {
      guard let lane = slots[at] else { continue }
      lane.window.roundTrip = network.roundTrip
      lane.window.linkWait = network.dataWait
      oldest = min(oldest, lane.tick(now: now, isCongested: isCongested, refused: &refused))
      if lane.isDelayed { hasDelays = true }
      guard lane.isIdle else { continue }
      slots[at] = nil
      lanes[lane.key] = nil
      lastLane = nil
    }
    while case .some(nil) = slots.last { slots.removeLast() }
    release(refusedFrom: earlier)
    if !cancelled.isEmpty { cancelled = cancelled.filter { $0.value >= oldest } }
  }
}
