internal import KVBase

/// A client of `kvnode`'s HTTP API, as described in docs/guides/http-api.md.
final class KVHTTPClient: SystemClient {
  private struct Request {
    var method: String
    var path: String
    var query: [String] = []
    var headers: [String] = []
    var body = ""
  }

  /// The node gets the call's timeout. The client waits this much longer, so that the checks also
  /// cover the outcome that the node reports when the timeout expires.
  private static let responseMargin = Duration.milliseconds(500)
  private static let maximumTimeout = Duration.seconds(10)

  private let connections: FrontEndConnections<HTTPResponseParser>
  private let keyspace: KVKeyspace
  private let authorization: [String]
  private let session = Locked("new")

  init(
    _ connections: FrontEndConnections<HTTPResponseParser>, _ keyspace: KVKeyspace, token: String?
  ) {
    self.connections = connections
    self.keyspace = keyspace
    authorization = token.map { ["Authorization: Bearer \($0)"] } ?? []
  }

  func close() async { connections.close() }

  func perform(_ call: Call, timeout: Duration) async -> CallResult {
    switch call {
    case .read(let key, let level):
      await send(record("GET", key, level), timeout, Self.result(ofRead:))
    case .write(let key, let value): await write("PUT", key, value, nil, timeout)
    case .compareAndSet(let key, nil, let new):
      await write("PUT", key, new, Self.condition(version: 0), timeout)
    case .compareAndSet(let key, let expected?, let new):
      await compareAndSet(key, expected, new, timeout)
    case .replace(let key, let seen, let new):
      await write("PUT", key, new, header(replacing: seen), timeout)
    case .delete(let key): await write("DELETE", key, "", nil, timeout)
    case .deleteVersion(let key, let version):
      await write("DELETE", key, "", Self.condition(version: version), timeout)
    case .add(let key, let delta): await add(key, delta, timeout)
    case .scan(let prefix): await scan(prefix, timeout)
    case .run(let workflow): await run(workflow, timeout)
    case .push, .pop, .insert, .remove: CallResult(.unsupported)
    }
  }

  // MARK: Calls

  private func write(
    _ method: String, _ key: String, _ value: String, _ header: String?, _ timeout: Duration
  ) async -> CallResult {
    var request = record(method, key, .linearizable)
    request.body = value
    if let header { request.headers.append(header) }
    return await send(request, timeout) { response in
      Self.result(of: response) { json in
        var result = CallResult(version: Self.version(json))
        result.existed = json["existed"].map { $0 == .bool(true) }
        return result
      }
    }
  }

  /// Uses a transaction, because the conditional headers compare only versions.
  private func compareAndSet(
    _ key: String, _ expected: String, _ new: String, _ timeout: Duration
  ) async -> CallResult {
    let comparison = JSON.object(["key": .text(key), "value": .text(expected)])
    let put = JSON.object(["put": .object(["key": .text(key), "value": .text(new)])])
    let body = JSON.object(["compare": .array([comparison]), "then": .array([put])])
    return await send(Self.post("txn/\(keyspace.name)", body), timeout) { response in
      Self.result(of: response) { json in
        switch json["succeeded"] {
        case .bool(true): CallResult(version: Self.version(json))
        case .bool(false): CallResult(.mismatch)
        default: nil
        }
      }
    }
  }

  private func add(_ key: String, _ delta: Int64, _ timeout: Duration) async -> CallResult {
    let request = Request(
      method: "POST", path: "counters/\(keyspace.name)/\(Self.escaped(key))",
      query: ["delta=\(delta)"])
    return await send(request, timeout) { response in
      Self.result(of: response) { json in
        var result = CallResult(version: Self.version(json))
        result.sum = json["value"]?.integer.map { Int64($0) }
        return result.sum == nil ? nil : result
      }
    }
  }

  private func scan(_ prefix: String, _ timeout: Duration) async -> CallResult {
    let deadline = ContinuousClock.now + timeout
    var all = CallResult(.done)
    var token: String?
    repeat {
      var request = Request(
        method: "GET", path: "kv/\(keyspace.name)", query: ["prefix=\(Self.escaped(prefix))"])
      if let token { request.query.append("token=\(Self.escaped(token))") }
      let page = await send(request, deadline - .now) { response in
        Self.result(of: response) { json in
          guard let records = json["records"]?.list else { return nil }
          all.entries += records.map {
            CallResult.Entry(key: $0["key"]?.text ?? "", value: $0["value"]?.text ?? "")
          }
          token = json["next"]?.text
          return CallResult(.done)
        }
      }
      guard page.outcome == .done else { return page }
    } while token != nil
    return all
  }

  /// Runs a workflow as a saga whose last step is the pivot.
  private func run(_ workflow: Workflow, _ timeout: Duration) async -> CallResult {
    let steps = workflow.steps.enumerated().map { at, step -> JSON in
      let name = JSON.text("step\(at)")
      let isLast = at == workflow.steps.count - 1
      let space = JSON.text(keyspace.name)
      let key = JSON.text(step.key)
      switch step.change {
      case .add(let delta):
        let add = JSON.object([
          "keyspace": space, "key": key, "delta": .integer(delta), "minimum": .integer(0),
        ])
        return .object(["name": name, "pivot": .bool(isLast), "add": add])
      case .append(let text):
        let append = JSON.object(["keyspace": space, "key": key, "value": .text(text)])
        return .object(["name": name, "pivot": .bool(isLast), "append": append])
      case .create(let text):
        let put = JSON.object([
          "keyspace": space, "key": key, "value": .text(text), "if_absent": .bool(true),
        ])
        return .object(["name": name, "pivot": .bool(isLast), "lock": .bool(!isLast), "put": put])
      }
    }
    let definition = JSON.object(["name": .text("workflow"), "steps": .array(steps)])
    var request = Self.post("sagas", .object(["definition": definition]))
    request.headers.append("Idempotency-Key: \(workflow.id)")
    request.query = ["wait=\(Self.text(min(timeout, Self.maximumTimeout)))"]
    return await send(request, timeout) { response in
      Self.result(of: response) { json in
        var result = CallResult(.done)
        switch json["state"]?.text {
        case "completed": result.value = WorkflowEnd.completed.rawValue
        case "compensated": result.value = WorkflowEnd.undone.rawValue
        case "resolved": result.value = WorkflowEnd.resolved.rawValue
        case "stuck": result.value = WorkflowEnd.stuck.rawValue
        default: result.outcome = .unknown("timed out waiting for the saga to finish")
        }
        return result
      }
    }
  }

  // MARK: Requests

  private func record(_ method: String, _ key: String, _ level: Call.Level) -> Request {
    let weakest = keyspace.level == nil ? "stale" : "one"
    let query =
      switch level {
      case .linearizable: ["consistency=\(keyspace.level?.name ?? "linearizable")"]
      case .session: ["consistency=session"]
      case .stale: ["consistency=\(weakest)"]
      case .staleWithin(let age): ["consistency=\(weakest)", "max_age=\(Self.text(age))"]
      }
    return Request(
      method: method, path: "kv/\(keyspace.name)/\(Self.escaped(key))", query: query,
      headers: ["KV-Session: \(session.withLock { $0 })"])
  }

  private static func post(_ path: String, _ body: JSON) -> Request {
    Request(
      method: "POST", path: path, headers: ["Content-Type: application/json"], body: body.line)
  }

  private func header(replacing seen: Call.Seen) -> String? {
    guard keyspace.level != nil else { return Self.condition(version: seen.version) }
    return seen.context.isEmpty
      ? nil : "KV-Context: \(String(decoding: seen.context, as: UTF8.self))"
  }

  private static func condition(version: UInt64) -> String {
    version == 0 ? "If-None-Match: *" : "If-Match: \"\(version)\""
  }

  /// Tries the next node only if the request was not sent.
  private func send(
    _ request: Request, _ timeout: Duration, _ interpret: (HTTPResponse) -> CallResult
  ) async -> CallResult {
    let deadline = ContinuousClock.now + min(timeout, Self.maximumTimeout)
    var reason = "timed out before the request was sent"
    for connection in connections.inOrder {
      let left = deadline - .now
      guard left >= .milliseconds(1) else { break }
      let query = (request.query + ["timeout=\(Self.text(left))"]).joined(separator: "&")
      switch await connection.request(
        request.method, "/v1/\(request.path)?\(query)", headers: authorization + request.headers,
        body: request.body, within: left + Self.responseMargin)
      {
      case .notSent(let why): reason = why
      case .noResponse(let why): return CallResult(.unknown(why))
      case .response(let response):
        if let token = response.headers["kv-session"] { session.withLock { $0 = token } }
        if response.headers["connection"]?.lowercased() == "close" { connection.close() }
        return interpret(response)
      }
    }
    return CallResult(.refused(reason))
  }

  private static func text(_ time: Duration) -> String { "\(Int(time / .milliseconds(1)))ms" }

  private static func escaped(_ text: String) -> String {
    Encodings.percentEncoded(Array(text.utf8), keeping: "-")
  }

  // MARK: Responses

  /// Only a problem whose `outcome` is `rejected` proves that a request had no effect. The status
  /// alone never does. `success` returns `nil` if the body lacks a field.
  static func result(of response: HTTPResponse, success: (JSON) -> CallResult?) -> CallResult {
    let json = (try? JSON(parsing: response.body)) ?? .null
    if (200...300).contains(response.status) {
      return success(json) ?? CallResult(.unknown("the response does not match the request"))
    }
    let reason = json["detail"]?.text ?? "HTTP status \(response.status)"
    guard json["outcome"]?.text == "rejected" else { return CallResult(.unknown(reason)) }
    return CallResult(json["code"]?.text == "condition_failed" ? .mismatch : .refused(reason))
  }

  static func result(ofRead response: HTTPResponse) -> CallResult {
    var result = CallResult(.done)
    result.context = Array((response.headers["kv-context"] ?? "").utf8)
    switch response.status {
    case 200:
      result.value = String(decoding: response.body, as: UTF8.self)
      result.version = response.headers["etag"].flatMap { UInt64($0.dropFirst().dropLast()) } ?? 0
      return result
    case 404 where (try? JSON(parsing: response.body))?["code"]?.text == "key_not_found":
      return result
    default:
      return self.result(of: response) { json in
        result.siblings = json["siblings"]?.list?.compactMap { $0["value"]?.text } ?? []
        result.value = result.siblings.popLast()
        return result.value == nil ? nil : result
      }
    }
  }

  /// Returns 0 in an ap keyspace, whose reads report no version to compare it with.
  private static func version(_ json: JSON) -> UInt64 {
    guard json["version"]?.text == nil else { return 0 }
    return json["version"]?.integer.flatMap { UInt64(exactly: $0) } ?? 0
  }
}
