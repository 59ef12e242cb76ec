import KVBase
import KVCommand
import KVNodeContract
import KVSaga
import KVWire
import Testing

@testable import KVDriver

/// A `RequestQueue` in front of a server that completes requests in order, at a fixed rate.
private struct QueueModel {
  struct Source {
    var payload: Bytes
    var perSecond: Int
    var user = ""
    /// Whether the server never answers these requests, as if they waited for a lock.
    var isStuck = false
    var replyBytes = 0
    /// Whether the client reads no replies.
    var isCongested = false
    /// How long its requests wait in the socket buffer.
    var socketDelay = TimeAmount.zero
    var timely = 0
    var refused = 0
    var slowest: UInt64 = 0
  }

  var capacity: Int
  var latency: UInt64 = 0
  var sources: [Source]
  /// Whether the backlog is in the queue of a link, which the node measures.
  var isLink = false
  var queue = RequestQueue()
  var time = 0
  var busyUntil = Instant.zero
  var running = RingQueue<(RequestQueue.Start, end: Instant)>(limit: .max)

  var now: Instant { .zero + .milliseconds(UInt64(time)) }

  mutating func offer(_ count: Int, from at: Int) {
    let user = UserID(name: sources[at].user)
    let caller = Caller(connection: ConnectionID(UInt64(at)), stream: 0, user: user)
    let arrival = now.earlier(by: sources[at].socketDelay)
    let request = WaitingRequest(sources[at].payload, from: caller, arrival: arrival, now: now)
    for _ in 0..<count { queue.append(request) }
  }

  /// Resets the sources' counts first.
  mutating func run(milliseconds: Int) {
    for at in sources.indices {
      sources[at].timely = 0
      sources[at].refused = 0
      sources[at].slowest = 0
    }
    for _ in 0..<milliseconds / 5 {
      for (at, source) in sources.enumerated() {
        offer((time + 5) * source.perSecond / 1000 - time * source.perSecond / 1000, from: at)
      }
      iterate()
      time += 5
    }
  }

  private mutating func iterate() {
    while let (start, end) = running.first, end <= now {
      _ = running.popFirst()
      let at = Int(start.request.caller.connection.rawValue)
      let bytes = sources[at].replyBytes
      queue.finish(.init(ticket: start.ticket, wasServed: true, bytes: bytes), now: now)
      let duration = now - start.request.arrival
      if duration <= start.request.timeout { sources[at].timely += 1 }
      sources[at].slowest = max(sources[at].slowest, duration.milliseconds)
    }
    let congested = sources.map(\.isCongested)
    let wait: UInt64 = isLink ? (busyUntil - now).milliseconds / 100 * 100 : 0
    let network = NetworkTimes(
      roundTrip: .milliseconds(isLink ? latency : 0), dataWait: .milliseconds(wait))
    queue.tick(now: now, network) { congested[Int($0.rawValue)] }
    while let start = queue.next(now: now, isCongested: { congested[Int($0.rawValue)] }) {
      queue.awaitReply(to: start, now: now)
      if sources[Int(start.request.caller.connection.rawValue)].isStuck { continue }
      busyUntil = max(busyUntil, now) + .microseconds(UInt64(1_000_000 / capacity))
      running.append((start, busyUntil + .milliseconds(latency)))
    }
    queue.endIteration()
    for request in queue.refused { sources[Int(request.caller.connection.rawValue)].refused += 1 }
    queue.refused = []
  }
}

@Suite struct RequestQueueTests {
  private static func encoded(_ body: Request.Body, seconds: UInt64? = 1) -> Bytes {
    var writer = ByteWriter()
    Request(body, deadline: seconds.map(TimeAmount.seconds)).encode(into: &writer)
    return writer.take()
  }

  private static func write(_ body: CommandBody, seconds: UInt64? = 1) -> Bytes {
    var writer = ByteWriter()
    let command = Command(session: .none, body: body)
    command.encode(into: &writer)
    return encoded(.mutate(command, encoded: writer.take()), seconds: seconds)
  }

  private static func put(_ size: Int = 8000, seconds: UInt64? = 1) -> Bytes {
    let value = Bytes([UInt8](repeating: 1, count: size))
    return write(.mutate(keyspace: .default, key: "k", .put(value: value)), seconds: seconds)
  }

  private static let get = encoded(.read(.get(keyspace: .default, key: "k")))

  @Test(arguments: [(8000, 2000), (1 << 20, 20), (0, 200)], [2, 10])
  func goodputHoldsAndLatencyRecovers(load: (size: Int, capacity: Int), factor: Int) {
    let payload = load.size == 0 ? Self.get : Self.put(load.size)
    var model = QueueModel(
      capacity: load.capacity,
      sources: [.init(payload: payload, perSecond: factor * load.capacity)])
    // Slow reads fill the initial window, and this server completes even the expired ones.
    model.run(milliseconds: load.size == 0 ? 16_000 : 2000)
    model.run(milliseconds: 2000)
    #expect(model.sources[0].timely * 10 >= 2 * load.capacity * 9)
    #expect(model.sources[0].refused > 0)
    model.sources[0].perSecond = load.capacity / 10
    model.run(milliseconds: 1000)
    model.run(milliseconds: 1000)
    #expect(model.sources[0].refused == 0 && model.sources[0].slowest <= 60)
    model.sources[0].perSecond = 0
    model.run(milliseconds: 1000)
    #expect(!model.queue.needsTicks && model.queue.waiting == (0, 0))
  }

  /// The spare window alone is 1.7 s of work at this rate.
  @Test(arguments: [(300, 1, 2), (300, 1, 10), (16_000, 1, 2), (16_000, 5, 10)], [false, true])
  func goodputHoldsAtTenMegabits(load: (size: Int, seconds: UInt64, factor: Int), isLink: Bool) {
    let capacity = 1_250_000 / (load.size + AdmissionLimits.requestCost)
    let payload = Self.put(load.size, seconds: load.seconds)
    var model = QueueModel(
      capacity: capacity, latency: 40,
      sources: [.init(payload: payload, perSecond: load.factor * capacity)], isLink: isLink)
    model.run(milliseconds: 4000)
    model.run(milliseconds: 3000)
    #expect(model.sources[0].timely * 10 >= 3 * capacity * 8 && model.sources[0].refused > 0)
    guard isLink || load.seconds == 1 else { return }
    model.sources[0].perSecond = capacity / 10
    model.run(milliseconds: 2000)
    model.run(milliseconds: 500)
    #expect(model.sources[0].refused == 0 && model.sources[0].slowest <= 80)
  }

  @Test(arguments: [2, 5]) func largeRepliesCountAgainstTheWindow(factor: Int) {
    var model = QueueModel(
      capacity: 50,
      sources: [.init(payload: Self.get, perSecond: factor * 50, replyBytes: 1 << 20)])
    model.run(milliseconds: 2000)
    model.run(milliseconds: 2000)
    #expect(model.sources[0].timely >= 90 && model.sources[0].slowest <= 450)
  }

  @Test func aReplyDoesNotCountForTheNextLaneInItsSlot() {
    let status = Self.encoded(.admin(.status))
    var model = QueueModel(
      capacity: 1000, latency: 50,
      sources: [
        .init(payload: status, perSecond: 0, replyBytes: 1 << 20),
        .init(payload: Self.get, perSecond: 0),
      ])
    model.offer(1, from: 0)
    model.run(milliseconds: 20)
    model.offer(1, from: 1)
    model.run(milliseconds: 40)
    model.offer(100, from: 1)
    model.run(milliseconds: 5)
    #expect(model.queue.waiting.count == 0)
  }

  @Test func aClientThatReadsNoRepliesCausesNoRefusalForOthers() {
    var model = QueueModel(
      capacity: 2000,
      sources: [
        .init(payload: Self.get, perSecond: 1000, isCongested: true),
        .init(payload: Self.get, perSecond: 1000),
      ])
    model.run(milliseconds: 3000)
    #expect(model.sources[0].timely == 0 && model.sources[0].refused > 0)
    #expect(model.sources[1].refused == 0 && model.sources[1].slowest <= 20)
  }

  @Test func aBurstIsServedBesideAClientThatReadsNoReplies() {
    var model = QueueModel(
      capacity: 100_000,
      sources: [
        .init(payload: Self.get, perSecond: 1000, isCongested: true),
        .init(payload: Self.get, perSecond: 0),
      ])
    model.run(milliseconds: 2000)
    model.offer(15_000, from: 1)
    model.run(milliseconds: 1000)
    #expect(model.sources[1].timely == 15_000 && model.sources[1].slowest > 200)
  }

  @Test func aBurstIsServedBesideAClientThatReadsItsRepliesSlowly() {
    let patient = Self.encoded(.read(.get(keyspace: .default, key: "k")), seconds: 5)
    var model = QueueModel(
      capacity: 100_000,
      sources: [.init(payload: patient, perSecond: 0), .init(payload: patient, perSecond: 0)])
    model.offer(20_000, from: 0)
    var timely = 0
    for round in 0..<40 {
      if round == 20 { model.offer(15_000, from: 1) }
      for isCongested in [true, false] {
        model.sources[0].isCongested = isCongested
        model.run(milliseconds: isCongested ? 45 : 5)
        timely += model.sources[1].timely
      }
    }
    #expect(timely == 15_000)
  }

  @Test func aBacklogInTheSocketIsRefusedWithoutBeingQueued() {
    var model = QueueModel(capacity: 100, sources: [.init(payload: Self.put(), perSecond: 1000)])
    model.run(milliseconds: 2000)
    model.sources[0].socketDelay = .milliseconds(600)
    model.run(milliseconds: 2000)
    model.offer(100, from: 0)
    #expect(model.queue.refused.count == 100 && model.queue.waiting == (0, 0))
  }

  @Test(arguments: [false, true]) func onlyAnUndisturbedWriteWidensTheWindow(isOverloaded: Bool) {
    let caller = Caller(connection: ConnectionID(1), stream: 1)
    var request = WaitingRequest(Self.put(1 << 20), from: caller, arrival: .zero, now: .zero)
    request.addsToOverload = isOverloaded
    var window = StartWindow(isForReads: false)
    let end = Instant.zero + .milliseconds(400)
    window.start(request, ticket: 1, now: .zero)
    window.finish(.init(ticket: 1, wasServed: true, bytes: 0), now: end)
    for ticket in 2...4 as ClosedRange<UInt64> { window.start(request, ticket: ticket, now: end) }
    #expect(window.isOpen == !isOverloaded)
  }

  @Test(arguments: [false, true]) func aLinksQueueIsNoSlowDisk(waitsForLink: Bool) {
    let caller = Caller(connection: ConnectionID(1), stream: 1)
    let request = WaitingRequest(Self.put(1 << 20), from: caller, arrival: .zero, now: .zero)
    var window = StartWindow(isForReads: false)
    window.linkWait = .milliseconds(waitsForLink ? 50 : 0)
    var now = Instant.zero
    for (ticket, latency) in [(1, 5), (2, 400)] as [(UInt64, UInt64)] {
      window.start(request, ticket: ticket, now: now)
      now = now + .milliseconds(latency)
      window.finish(.init(ticket: ticket, wasServed: true, bytes: 0), now: now)
    }
    for ticket in 3...5 as ClosedRange<UInt64> { window.start(request, ticket: ticket, now: now) }
    #expect(window.isOpen == !waitsForLink)
  }

  @Test(arguments: [(100, 3000, 768...780), (128 << 10, 16, 16...16), (1 << 20, 2, 2...2)])
  func aNewLaneHoldsBackOnlyAFlood(size: Int, offered: Int, started: ClosedRange<Int>) {
    var model = QueueModel(
      capacity: 10_000, latency: 500, sources: [.init(payload: Self.put(size), perSecond: 0)])
    model.offer(offered, from: 0)
    model.run(milliseconds: 50)
    #expect(started.contains(offered - model.queue.waiting.count))
  }

  @Test(arguments: [(8000, 2000), (1 << 20, 20)])
  func aDiskThatIsSlowWithoutABacklogRefusesNothing(size: Int, perSecond: Int) {
    var model = QueueModel(
      capacity: 10_000, sources: [.init(payload: Self.put(size), perSecond: perSecond)])
    model.run(milliseconds: 500)
    model.latency = 375
    model.run(milliseconds: 3000)
    model.run(milliseconds: 3000)
    #expect(model.sources[0].refused == 0 && model.sources[0].slowest <= 400)
  }

  @Test func momentsOfCongestionDoNotHideAnOverload() {
    var model = QueueModel(
      capacity: 50, sources: [.init(payload: Self.get, perSecond: 250, replyBytes: 1 << 20)])
    var timely = 0
    for round in 0..<80 {
      for isCongested in [true, false] {
        model.sources[0].isCongested = isCongested
        model.run(milliseconds: isCongested ? 5 : 45)
        if round >= 40 { timely += model.sources[0].timely }
      }
    }
    #expect(timely >= 90)
  }

  @Test func closedWindowsStartOnlyProbesAndEssentialRequests() {
    let renewal = Self.write(.history(.default, .renew([])))
    var model = QueueModel(
      capacity: 10_000, latency: 100,
      sources: [.init(payload: Self.put(1), perSecond: 0), .init(payload: renewal, perSecond: 0)])
    for at in 0..<2 { model.offer(50, from: at) }
    model.queue.setWindowsClosed(true)
    model.run(milliseconds: 25)
    #expect(model.queue.waiting.count == 48 && !model.queue.canStart)
    model.queue.setWindowsClosed(false)
    model.run(milliseconds: 5)
    #expect(model.queue.waiting.count == 0)
  }

  @Test func onlyCheapRequestsBypassAQueueWithoutDelays() {
    var model = QueueModel(capacity: 100, sources: [.init(payload: Self.put(), perSecond: 0)])
    let history = Self.encoded(.read(.history(.default, .leases(after: 0))))
    let payloads = [Self.get, Self.put(), Self.put(9000), history]
    #expect(payloads.map { model.queue.bypass($0, inFlight: 0) } == [true, true, false, false])
    model.sources[0].perSecond = 1000
    model.run(milliseconds: 2000)
    model.sources[0].perSecond = 0
    model.run(milliseconds: 200)
    let bypasses = model.queue.bypass(Self.get, inFlight: 0)
    #expect(model.queue.waiting.count == 0 && !bypasses)
  }

  @Test func aBurstIsServedCompletely() {
    var model = QueueModel(
      capacity: 2000, sources: [.init(payload: Self.put(seconds: 5), perSecond: 0)])
    model.offer(4000, from: 0)
    model.run(milliseconds: 3000)
    #expect(model.sources[0].timely == 4000)
  }

  @Test(arguments: [50, 200, 400, 900] as [UInt64])
  func latencyAloneRefusesNothing(milliseconds: UInt64) {
    var model = QueueModel(
      capacity: 10_000, sources: [.init(payload: Self.put(256, seconds: 5), perSecond: 3000)])
    model.run(milliseconds: 500)
    model.latency = milliseconds
    model.run(milliseconds: 3000)
    #expect(model.sources[0].refused == 0 && model.sources[0].slowest <= milliseconds + 20)
  }

  @Test func modestClientsAndEssentialRequestsPassAFlood() {
    var model = QueueModel(
      capacity: 2000,
      sources: [
        .init(payload: Self.put(), perSecond: 10_000), .init(payload: Self.put(), perSecond: 50),
        .init(payload: Self.write(.history(.default, .renew([]))), perSecond: 50),
      ])
    model.run(milliseconds: 3000)
    #expect(model.sources.map { $0.refused > 0 } == [true, false, false])
    #expect(model.sources.allSatisfy { $0.timely > 100 })
  }

  @Test func moreConnectionsGiveAUserNoLargerShare() {
    let users = ["few", "many", "many", "many", "many"]
    var model = QueueModel(
      capacity: 2000, sources: users.map { .init(payload: Self.put(), perSecond: 2000, user: $0) })
    model.run(milliseconds: 2000)
    model.run(milliseconds: 2000)
    #expect((1700...2300).contains(model.sources[0].timely))
  }

  @Test func aWindowThatIsStillGrowingRefusesNothing() {
    var model = QueueModel(
      capacity: 1000, latency: 400,
      sources: [.init(payload: Self.put(1 << 20, seconds: 5), perSecond: 20)])
    model.run(milliseconds: 5000)
    #expect(model.sources[0].refused == 0 && model.sources[0].timely > 90)
  }

  @Test(arguments: [8000, 1 << 20]) func requestsThatAreStuckDoNotBlockOthers(size: Int) {
    var model = QueueModel(
      capacity: 2000,
      sources: [
        .init(payload: Self.put(size), perSecond: 16_000_000 / size, isStuck: true),
        .init(payload: Self.put(), perSecond: 0),
      ])
    model.run(milliseconds: 300)
    model.sources[1].perSecond = 100
    model.run(milliseconds: 2000)
    #expect(model.sources[1].refused == 0 && model.sources[1].slowest < 100)
    #expect(model.sources[1].timely > 190)
  }

  @Test(arguments: [60, nil] as [UInt64?])
  func aLongTimeoutWaitsUntilItsLaneIsFull(seconds: UInt64?) {
    var model = QueueModel(
      capacity: 1000, sources: [.init(payload: Self.put(seconds: seconds), perSecond: 4000)])
    model.run(milliseconds: 2000)
    #expect(model.sources[0].refused == 0)
    model.sources.append(.init(payload: Self.put(), perSecond: 10, user: "other"))
    model.run(milliseconds: 2000)
    #expect(model.sources.map { $0.refused > 0 } == [true, false])
    #expect(model.queue.waiting.cost <= AdmissionLimits.queuedCost / 2 + 16_000)
  }

  @Test func anIterationStartsBoundedWork() {
    for (size, limit) in [(1, AdmissionLimits.turnRequests), (1 << 19, 2)] {
      var model = QueueModel(capacity: 1, sources: [.init(payload: Self.put(size), perSecond: 0)])
      model.offer(2 * limit, from: 0)
      model.run(milliseconds: 5)
      #expect(model.running.count == limit && model.queue.canStart)
    }
  }

  @Test func onlyRequestsThatEndOrSustainWorkAreEssential() {
    let saga = { (request: SagaRequest) in
      Self.write(.mutate(keyspace: .sagas, key: "s", .put(value: request.encoded)))
    }
    let caller = Caller(connection: ConnectionID(1), stream: 1)
    let renewal = { (limit: Int) in
      let range = TransactionOperation.range(
        KeyRange(prefix: "a"), limit: limit, descending: false, keysOnly: true)
      let transaction = Transaction(then: [.renewLease(LeaseID(anchor: "a", number: 1)), range])
      return Self.write(.transaction(transaction))
    }
    let kinds: [(Bytes, WaitingRequest.Kind)] = [
      (renewal(1), .essential), (renewal(2), .write),
      (Self.encoded(.read(.history(.default, .head))), .essential),
      (Self.put(), .write), (Self.get, .get), (Self.write(.history(.default, .compact(1))), .write),
      (saga(.start(SagaPlan(createdMilliseconds: 1, title: "t", steps: []))), .write),
      (saga(.command(.retry)), .essential), (Self.write(.endSession), .essential),
      (Self.write(.history(.default, .renew([]))), .essential),
      (Self.encoded(.read(.get(keyspace: .sagas, key: "s"))), .essential),
      (Self.encoded(.admin(.status)), .essential), (Self.encoded(.map), .essential),
    ]
    for (payload, kind) in kinds {
      #expect(WaitingRequest(payload, from: caller, arrival: .zero, now: .zero).kind == kind)
    }
  }
}
