internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCoordination
internal import KVFrontEnd
internal import KVHTTP

/// Locks whose holder renews and releases them with further requests, to any node.
enum LockRoutes {
  static let all = [
    acquire, holder,
    route("PUT", "renewLock", "Restart the time to live of a lock", isRelease: false),
    route("DELETE", "releaseLock", "Release a lock", isRelease: true),
  ]

  private static let path = "/v1/locks/{keyspace}/{lock}"
  private static let lock = Parameter(
    "lock", in: .restOfPath, .key, "The lock's name: 1 to 1,024 bytes without braces.")
  private static let token = Parameter(
    "token", .integer(1...Int64.max), isRequired: true, "The holder's fencing token.")
  private static let reply = Route.Reply(summary: "The lock.", schema: .named("Lock"))

  private static let acquire = Route(
    "POST", path, name: "acquireLock", "Acquire a lock", [.keyspace, lock, .timeToLive, .wait],
    replies: [reply]
  ) { call in
    let name = try name(call)
    let plan = LockPlan(
      name, timeToLive: try call.timeToLive() ?? LeaseRoutes.defaultTimeToLive,
      wait: TimeAmount(try call.wait()), options: try call.callOptions())
    let held = try await call.frontEnd.untilStop {
      try await LockAcquisition.run(plan, client: call.client)
    }
    return response(name, held.token, milliseconds: held.remaining.milliseconds)
  }

  private static let holder = Route(
    "GET", path, name: "getLock", "Read the fencing token of a lock's holder", [.keyspace, lock],
    replies: [reply]
  ) { call in
    let name = try name(call)
    var holders = try call.client.leaders(of: name.text, options: try call.options())
    guard let holder = try await holders.next() ?? nil else {
      throw Problem(.notFound, "lock '\(name.text)' is not held")
    }
    return response(name, holder.token, milliseconds: nil)
  }

  private static func route(
    _ method: String, _ routeName: String, _ summary: String, isRelease: Bool
  ) -> Route {
    Route(method, path, name: routeName, summary, [.keyspace, lock, token], replies: [reply]) {
      call in
      let name = try name(call)
      let given = try call.arguments.integer(token, in: 1...Int64.max)
      let number = UInt64(try call.arguments.required(token, given))
      // The lock is lost if its key is gone, even if the lease still exists.
      let lease = LeaseID(anchor: name.anchor, number: number)
      let transaction = Transaction(
        comparisons: [Comparison(lease.memberKey, .notEqual, .version(.zero))],
        then: [isRelease ? .revokeLease(lease) : .renewLease(lease)])
      let outcome = await call.client.perform(.transaction(transaction), try call.callOptions())
      guard let result = outcome.transaction else { throw KVError(outcome) }
      guard let results = result.results else {
        throw KVError(.unknown, .internal, "the response lacks the state of the lease")
      }
      guard case .lease(let state?)? = results.first else {
        throw Problem(.notFound, "lock '\(name.text)' is not held with token \(number)")
      }
      return response(name, number, milliseconds: isRelease ? 0 : state.milliseconds)
    }
  }

  private static func name(_ call: Call) throws -> LockName {
    let text = try call.arguments.text(lock) ?? ""
    do { return try LockName(text) } catch { throw KVError(error) }
  }

  private static func response(
    _ name: LockName, _ token: UInt64, milliseconds: UInt64?
  ) -> HTTPResponse {
    var members: [JSON.Member] = [
      .init("lock", .text(name.text)), .init("token", .unsigned(token)),
    ]
    if let milliseconds { members.append(.init("ttl_ms", .unsigned(milliseconds))) }
    return HTTPResponse(json: .object(members))
  }
}
