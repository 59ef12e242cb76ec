internal import KVBase
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVGRPC
internal import KVHTTP
internal import KVLoop
internal import KVWire

/// The HTTP routes of an etcd port.
enum Gateway {
  private static let version = response(
    .object([
      "etcdserver": .text(ClusterCalls.version), "etcdcluster": .text(ClusterCalls.clusterVersion),
    ]))
  private static let routes = Dictionary(
    uniqueKeysWithValues: EtcdMethod.allCases.compactMap { method in
      method.gateway.map { ($0.path, (method: method, request: $0.request, response: $0.response)) }
    })

  static func serves(_ path: String) -> Bool {
    path.hasPrefix("/v3/") || path.hasPrefix("/v3beta/") || path == "/version"
      || HTTPProbe.serves(path)
  }

  static func admit(_ request: HTTPRequest, to service: EtcdService, on loop: EventLoop)
    -> HTTPAdmission
  {
    var path = String(request.path.dropFirst().drop { $0 != "/" }.dropFirst())
    if path.hasPrefix("kv/lease/") { path.removeFirst(3) }
    let route = routes[path]
    do {
      try BrowserGuard.checkOrigin(request)
      if request.path == "/version" { return .respond(version) }
      if let probe = HTTPProbe.admit(request, to: service, on: loop) { return probe }
      guard let route else { throw EtcdMethod.unimplemented(path) }
      guard request.method == "POST" else { throw EtcdError(.unimplemented, "Method Not Allowed") }
      let exchange = GatewayExchange(
        request: route.request, response: route.response, budget: service.frontEnd.budget)
      let call = try EtcdCall(
        route.method, from: Caller(request), to: service, transport: exchange,
        on: LoopTaskExecutor(loop: loop))
      if call.store?.user.isAnonymous == true {
        try BrowserGuard.checkHost(request, names: service.frontEnd.hostNames)
      }
      return .accept(
        bodyLimit: route.method.needsCredentials ? EtcdLimits.jsonBytes : EtcdLimits.anonymousBytes,
        isEssential: route.method.maintainsLeases, waits: route.method.waitsForOthers,
        handler: { await exchange.respond(to: $0, call) })
    } catch {
      let denial = (error as? BrowserGuard.Refusal).map { EtcdError(.permissionDenied, $0.message) }
      let refusal = denial ?? EtcdError(any: error)
      service.usage.record(refusal.code, method: route?.method.rawValue ?? "unknown")
      return .respond(response(refusal, to: route?.method))
    }
  }

  static func response(_ error: EtcdError, to method: EtcdMethod?) -> HTTPResponse {
    response(error.json(inStream: method?.streamsResponses ?? false), status: error.http.status)
  }

  static func response(_ json: JSON, status: UInt32 = 200) -> HTTPResponse {
    response(body: Array(json.line.utf8), status: status)
  }

  static func response(body: [UInt8], status: UInt32 = 200) -> HTTPResponse {
    HTTPResponse(
      status: status, type: "application/json", headers: BrowserGuard.headers, body: body)
  }
}

extension Caller {
  /// Basic credentials are ignored, because a browser repeats them by itself.
  fileprivate init(_ request: HTTPRequest) {
    var token = request.header("grpc-metadata-token") ?? request.authorization ?? ""
    if token.hasPrefix("Bearer ") { token.removeFirst("Bearer ".count) }
    self.init(
      token: token.isEmpty || token.hasPrefix("Basic ") ? nil : Bytes(token),
      certificate: request.peerIdentity, isConfidential: request.isEncrypted || request.isLoopback,
      remote: request.remote, requiresLeader: request.header("grpc-metadata-hasleader") == "true",
      deadline: nil)
  }
}
