internal import KVBase
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVHTTP
internal import KVLoop
internal import KVWire

/// A request for `/health`, `/livez` or `/readyz`. The checks, parameters and bodies are etcd's.
struct HTTPProbe {
  private enum Check: String, CaseIterable {
    case corruption = "data_corruption"
    case serializableRead = "serializable_read"
    case linearizableRead = "linearizable_read"
    case nonLearner = "non_learner"
  }

  private enum Route {
    case health
    case liveness
    case readiness
    case check(Check)
  }

  /// Load balancers also probe with the methods that etcd refuses, but that change nothing.
  private static let methods = ["GET", "HEAD", "OPTIONS"]
  private static let routes: [String: Route] = [
    "/health": .health, "/livez": .liveness, "/livez/serializable_read": .liveness,
    "/readyz": .readiness, "/readyz/data_corruption": .check(.corruption),
    "/readyz/serializable_read": .check(.serializableRead),
    "/readyz/linearizable_read": .check(.linearizableRead),
    "/readyz/non_learner": .check(.nonLearner),
  ]

  private let parameters: [(name: Substring, value: Substring)]
  private let health: PortHealth
  private let executor: LoopTaskExecutor

  static func serves(_ path: String) -> Bool { routes[path] != nil }

  /// Returns `nil` if the request is not a probe.
  static func admit(_ request: HTTPRequest, to service: EtcdService, on loop: EventLoop)
    -> HTTPAdmission?
  {
    guard let route = routes[request.path] else { return nil }
    guard methods.contains(request.method) else {
      let allowed = [(name: "Allow", value: methods.joined(separator: ", "))]
      return .respond(HTTPResponse(status: 405, headers: allowed, text: "Method Not Allowed"))
    }
    // No name or value with a meaning needs percent-encoding.
    let parameters = request.query.split(separator: "&").map { (pair: Substring) in
      let name = pair.prefix { $0 != "=" }
      return (name: name, value: pair.dropFirst(name.count + 1))
    }
    let probe = HTTPProbe(
      parameters: parameters, health: service.health, executor: LoopTaskExecutor(loop: loop))
    let excluded = probe.values(of: "exclude")
    let checks: [Check]
    switch route {
    case .health:
      return accept { await probe.summary() }
    case .liveness:
      // A restart cannot repair other nodes, so this check reads from no replica.
      let check = Check.serializableRead
      let isExcluded = request.path == "/livez" && excluded.contains(check.rawValue)
      let problem = service.frontEnd.localNode.livenessProblem()
      return .respond(probe.listing(isExcluded ? [] : [(check, problem)]))
    case .readiness: checks = Check.allCases.filter { !excluded.contains($0.rawValue) }
    case .check(let check): checks = [check]
    }
    return accept { await probe.run(checks) }
  }

  private static func accept(_ run: @escaping @Sendable () async -> HTTPResponse) -> HTTPAdmission {
    .accept(bodyLimit: EtcdLimits.anonymousBytes, isEssential: true) { _ in await run() }
  }

  private func values(of name: Substring) -> [String] {
    parameters.filter { $0.name == name }.map { String($0.value) }
  }

  /// The response of `/health`. Its `exclude` names alarms, not checks.
  private func summary() async -> HTTPResponse {
    let isSerializable = values(of: "serializable").first == "true"
    let alarms = health.alarms(on: executor)
    let error = await health.readError(isSerializable: isSerializable, on: executor)
    let excluded = values(of: "exclude")
    var reason = ""
    if let alarm = await alarms.value.first(where: { !excluded.contains($0.kind.name) }) {
      reason = "ALARM \(alarm.kind.name)"
    } else if let error {
      let lacksLeader = !isSerializable && error.code == .unavailable
      reason = lacksLeader ? "RAFT NO LEADER" : "RANGE ERROR:\(error.message)"
    }
    return Gateway.response(
      .object(["health": .text("\(reason.isEmpty)"), "reason": .text(reason)]),
      status: reason.isEmpty ? 200 : 503)
  }

  private func run(_ checks: [Check]) async -> HTTPResponse {
    let tasks = checks.map { check in
      Task.detached(executorPreference: executor) { await problem(in: check) }
    }
    var results: [(Check, String?)] = []
    for (check, task) in zip(checks, tasks) { results.append((check, await task.value)) }
    return listing(results)
  }

  private func problem(in check: Check) async -> String? {
    switch check {
    case .serializableRead, .linearizableRead:
      let isSerializable = check == .serializableRead
      return await health.readError(isSerializable: isSerializable, on: executor)?.message
    case .corruption:
      let alarm = await health.alarms(on: executor).value.first { $0.kind == .corrupt }
      return alarm.map { "alarm activated: \($0.kind.name)" }
    // An etcd learner refuses most calls, whereas every port forwards them.
    case .nonLearner: return nil
    }
  }

  /// A failure lists the checks even without `verbose`.
  private func listing(_ results: [(check: Check, problem: String?)]) -> HTTPResponse {
    let lines = results.map { check, problem in
      problem.map { "[-]\(check.rawValue) failed: \($0)\n" } ?? "[+]\(check.rawValue) ok\n"
    }
    guard results.allSatisfy({ $0.problem == nil }) else {
      return HTTPResponse(status: 503, text: lines.joined())
    }
    return HTTPResponse(text: (values(of: "verbose").isEmpty ? "" : lines.joined()) + "ok")
  }
}
