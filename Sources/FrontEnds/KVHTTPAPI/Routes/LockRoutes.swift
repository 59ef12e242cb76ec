internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCoordination
internal import KVFrontEnd
internal import KVHTTP
internal import KVJSONForms
internal import KVLoop

/// Locks and elections, whose holder renews and releases them with further requests, to any node.
/// An election is a lock whose holder publishes a value.
struct LockRoutes: Sendable {
  static let all = [
    locks.acquire("acquireLock", "Acquire a lock", body: nil),
    locks.read("getLock", "Read the fencing token of a lock's holder", hasValue: false),
    locks.renew("renewLock", "Restart the time to live of a lock"),
    locks.release("releaseLock", "Release a lock, or leave its queue"),
    elections.acquire(
      "campaign", "Campaign with the body as the value",
      body: .bytes(limit: APILimits.candidateBytes)),
    elections.read("getLeader", "Read the leader of an election", hasValue: true),
    elections.renew("renewLeadership", "Restart the time to live of a leadership"),
    elections.release("resign", "Resign, or withdraw a candidate"),
    elections.observe,
  ]

  private static let locks = LockRoutes("lock", schema: "Lock", vacancy: "is not held")
  private static let elections = LockRoutes(
    "election", schema: "Leadership", vacancy: "has no leader")
  private static let token = Parameter(
    "token", .integer(1...Int64.max),
    """
    The holder's fencing token. A waiter gives ticket instead. Status 404 means that the lock or \
    the leadership is lost.
    """)
  private static let queue = Parameter(
    "queue", .boolean,
    """
    Keeps the place in the queue after the wait, and returns its ticket. Otherwise a wait that \
    ends gives status 409.
    """)
  /// A ticket is not a number, because as a fence it would lock out the holder.
  static let ticket = Parameter(
    "ticket", .string,
    """
    A place in the queue, from status 202. It keeps its ttl and its value, and is not a fencing \
    token. POST renews the place and waits, PUT only renews it, and DELETE leaves the queue. \
    Status 404 means that the place has expired, or that the versions of its partition have been \
    raised, as in a restore. Then send DELETE and queue again, because the old place can otherwise \
    block the lock for one ttl.
    """)
  private static let left = Route.Reply(
    status: 204, summary: "The waiter has left the queue.", type: nil)
  private static let waiting = Route.Reply(
    status: 202,
    summary: """
      The caller is still in the queue. Repeat the request with the ticket, on any node and within \
      ttl_ms. Pause between requests, because a node at its limit of waiting requests renews the \
      place and responds at once.
      """,
    schema: .named("Ticket"))

  /// The parameter with the name. The same field of the responses repeats it.
  private let subject: Parameter
  private let path: String
  private let reply: Route.Reply
  private let vacancy: String

  private init(_ noun: String, schema: String, vacancy: String) {
    subject = Parameter(
      noun, in: .restOfPath, .key, "The \(noun)'s name: 1 to 1,024 bytes without braces.")
    path = "/v1/\(noun)s/{keyspace}/{\(noun)}"
    reply = Route.Reply(summary: "The \(noun).", schema: .named(schema))
    self.vacancy = vacancy
  }

  private func acquire(_ routeName: String, _ summary: String, body: Route.Body?) -> Route {
    Route(
      "POST", path, name: routeName, summary,
      [.keyspace, subject, .timeToLive, .wait, Self.queue, Self.ticket], body: body,
      replies: [reply, Self.waiting]
    ) { call in
      let name = try name(call)
      let options = try call.callOptions()
      let timeToLive = try call.timeToLive() ?? LeaseRoutes.defaultTimeToLive
      let wait = TimeAmount(try call.wait())
      let now = SystemClock.instant()
      let keepsPlace = try call.arguments.flag(Self.queue)
      let acquisition: LockAcquisition
      if let number = try ticket(call) {
        let (time, _) = try await update(name, number, call, isRelease: false)
        let plan = LockPlan(name, timeToLive: time, options: options)
        acquisition = LockAcquisition(
          LockContender(plan, resuming: number, renewedAt: now), keepsPlaceUntil: now + wait)
      } else {
        let plan = LockPlan(
          name, value: Bytes(call.body), timeToLive: timeToLive, wait: keepsPlace ? nil : wait,
          options: options)
        acquisition = LockAcquisition(
          LockContender(plan, now: now), keepsPlaceUntil: keepsPlace ? now + wait : nil)
      }
      let place = try await call.frontEnd.untilStop { try await acquisition.run(call.client) }
      return response(name, place)
    }
  }

  private func read(_ routeName: String, _ summary: String, hasValue: Bool) -> Route {
    Route("GET", path, name: routeName, summary, [.keyspace, subject], replies: [reply]) { call in
      let name = try name(call)
      var holders = try call.client.leaders(of: name.text, options: try call.options())
      guard let holder = try await holders.next() ?? nil else {
        throw Problem(.notFound, "\(subject.name) '\(name.text)' \(vacancy)")
      }
      let value = hasValue ? Call.form.members("value", Bytes(holder.value)) : []
      return HTTPResponse(json: .object(members(name, token: holder.token) + value))
    }
  }

  private var observe: Route {
    Route(
      "GET", "/v1/leaders/{keyspace}/{\(subject.name)}", name: "observeLeader",
      "Follow the leader of an election", [.keyspace, subject, WatchRoute.duration],
      replies: [
        .init(
          summary: """
            The events leader, vacant, progress and error. The data of each is a JSON object. The \
            event leader or vacant is sent at once, and after each change.
            """,
          type: "text/event-stream", schema: .anything)
      ]
    ) { call in
      let length = try call.arguments.duration(WatchRoute.duration, atMost: APILimits.longestStream)
      let observer = LeaderObserver(try name(call), options: try call.callOptions())
      let events = LeaderEvents(observer, duration: length.map { TimeAmount($0) })
      return try await EventStream.response(events, to: call)
    }
  }

  private func renew(_ routeName: String, _ summary: String) -> Route {
    Route(
      "PUT", path, name: routeName, summary, [.keyspace, subject, Self.token, Self.ticket],
      replies: [reply, Self.waiting], isEssential: true
    ) { call in
      let name = try name(call)
      let (number, isTicket) = try entry(call)
      let (time, isFirst) = try await update(name, number, call, isRelease: false)
      guard isFirst || isTicket else { throw absence(name, number, isTicket: false) }
      return response(name, .init(number: number, remaining: time, isHeld: isFirst))
    }
  }

  private func release(_ routeName: String, _ summary: String) -> Route {
    Route(
      "DELETE", path, name: routeName, summary, [.keyspace, subject, Self.token, Self.ticket],
      replies: [reply, Self.left], isEssential: true
    ) { call in
      let name = try name(call)
      let (number, isTicket) = try entry(call)
      _ = try await update(name, number, call, isRelease: true)
      if isTicket { return HTTPResponse(status: 204, type: nil, body: []) }
      return response(name, .init(number: number, remaining: .zero, isHeld: true))
    }
  }

  /// Renews or revokes the lease of a holder or a waiter.
  private func update(
    _ name: LockName, _ number: UInt64, _ call: Call, isRelease: Bool
  ) async throws -> (timeToLive: TimeAmount, isFirst: Bool) {
    // The lock is lost if its key is gone, even if the lease still exists.
    let lease = LeaseID(anchor: name.anchor, number: number)
    let first = TransactionOperation.range(
      KeyRange(prefix: name.anchor), limit: 1, descending: false, keysOnly: true)
    let transaction = Transaction(
      comparisons: [Comparison(lease.memberKey, .notEqual, .version(.zero))],
      then: isRelease ? [.revokeLease(lease)] : [.renewLease(lease), first])
    let outcome = await call.client.perform(.transaction(transaction), try call.callOptions())
    guard let result = outcome.transaction else { throw KVError(outcome) }
    guard let results = result.results else {
      throw KVError(.unknown, .internal, "the response lacks the state of the lease")
    }
    let isTicket: Bool = call.arguments.bytes(Self.ticket) != nil
    // A restore can bring back a place that has ended. A later token may have held the lock since.
    let mayBeRevived: Bool = isTicket && !isRelease && number <= outcome.versionBase ?? 0
    guard case .lease(let state?)? = results.first, !mayBeRevived else {
      throw absence(name, number, isTicket: isTicket)
    }
    let time = TimeAmount.milliseconds(state.milliseconds)
    guard case .page(let records, _)? = results.last else { return (time, false) }
    return (time, records.first?.key == lease.memberKey)
  }

  private func name(_ call: Call) throws -> LockName {
    let text = try call.arguments.text(subject) ?? ""
    do { return try LockName(text) } catch { throw KVError(error) }
  }

  private func absence(_ name: LockName, _ number: UInt64, isTicket: Bool) -> Problem {
    let state = isTicket ? "has no waiter with ticket t" : "is not held with token "
    return Problem(.notFound, "\(subject.name) '\(name.text)' \(state)\(number)")
  }

  private func ticket(_ call: Call) throws(Problem) -> UInt64? {
    try call.arguments.value(Self.ticket, expected: "the ticket of an earlier response") { text in
      guard text.first == "t", let number = Int64(text.dropFirst()), number > 0 else { return nil }
      return UInt64(number)
    }
  }

  /// The number of the lease that the request's token or ticket names.
  private func entry(_ call: Call) throws(Problem) -> (number: UInt64, isTicket: Bool) {
    let token = try call.arguments.integer(Self.token, in: 1...Int64.max)
    guard let number = try ticket(call) else {
      return (UInt64(try call.arguments.required(Self.token, token)), false)
    }
    guard token == nil else { throw .invalid("token cannot be used with ticket") }
    return (number, true)
  }

  private func members(_ name: LockName, token: UInt64) -> [JSON.Member] {
    [.init(subject.name, .text(name.text)), .init("token", .unsigned(token))]
  }

  private func response(_ name: LockName, _ place: LockAcquisition.Place) -> HTTPResponse {
    let time = JSON.Member("ttl_ms", .unsigned(place.remaining.milliseconds))
    guard place.isHeld else {
      return HTTPResponse(
        status: 202, json: .object([.init("ticket", .text("t\(place.number)")), time]))
    }
    return HTTPResponse(json: .object(members(name, token: place.number) + [time]))
  }
}
