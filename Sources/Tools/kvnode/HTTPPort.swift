import KVAccess
import KVBase
import KVClient
import KVDashboard
import KVFrontEnd
import KVHTTP
import KVHTTPAPI
import KVLoop
import KVNodeContract
import KVServer
import KVText
import KVWire

/// The routes of `--http`. The port opens before the node starts, so that probes get a response
/// during a long migration or log replay.
final class HTTPPort: Sendable {
  private struct Node {
    let server: Server
    let overview: ClusterOverview
    let configuration: ServerConfiguration
    let etcd: EtcdPorts

    /// In the mode `accept`, other nodes may have no certificate yet. The node's certificate is
    /// then used only if the request needed a token, which must not be forwarded in plaintext.
    func security(token: AccessToken?) -> Client.Security {
      let tls = token == nil ? configuration.outboundTLS : configuration.tls
      return Client.Security(tls: tls, token: tls == nil ? token : nil)
    }
  }

  /// The authorization that a route needs, together with its content.
  private enum Rule {
    /// Anyone gets the status. Only those who may monitor the node get the reasons.
    case probe((KVServer.NodeHealth) -> Probe)
    /// The caller needs the role `monitor` or `admin`.
    case monitor((Node, Viewer, AccessToken?) async -> HTTPResponse)
  }

  private enum Route: String, CaseIterable {
    case dashboard = "/"
    case metrics = "/metrics"
    case status = "/v1/status"
    case activity = "/v1/activity"
    case liveness = "/livez"
    case readiness = "/readyz"

    /// Monitoring systems and load balancers use names that the node does not know.
    var acceptsAnyHost: Bool { [.metrics, .liveness, .readiness].contains(self) }

    /// The switch has no `default`, so a new route does not compile until it has a rule.
    var rule: Rule {
      switch self {
      case .dashboard: .monitor { _, _, _ in HTTPPort.page }
      case .metrics:
        .monitor { node, _, _ in
          let page = await node.server.metrics() + node.etcd.metrics
          return HTTPResponse(type: HTTPPort.metricsType, body: Array(page.utf8))
        }
      case .status:
        .monitor { node, viewer, token in
          let security = node.security(token: token)
          return HTTPResponse(
            type: "application/json",
            body: await node.overview.json(security: security, for: viewer))
        }
      case .activity:
        .monitor { node, _, _ in
          guard let json = await node.server.activity() else {
            return HTTPResponse(status: 503, text: "the event loop is blocked; retry later")
          }
          return HTTPResponse(type: "application/json", body: Array((json.line + "\n").utf8))
        }
      case .liveness: .probe { Probe(name: "live", failures: $0.notLive) }
      case .readiness:
        .probe { Probe(name: "ready", failures: $0.notReady, warnings: $0.warnings) }
      }
    }
  }

  /// The file descriptors of the HTTP server and of the overview's client, which has an event loop
  /// and a connection to every node.
  static let descriptors = HTTPLimits().descriptors(hasService: false) + 8 + Limits.nodes

  private static let page = HTTPResponse(
    type: "text/html; charset=utf-8",
    headers: [("Content-Security-Policy", Dashboard.contentSecurityPolicy)],
    body: Array(Dashboard.page.utf8))
  private static let metricsType = "text/plain; version=0.0.4; charset=utf-8"

  private let node = Locked<Node?>(nil)
  private let http = Locked<HTTPServer?>(nil)
  private let frontEnd: FrontEnd
  private let etcd: EtcdPorts

  init(_ frontEnd: FrontEnd, etcd: EtcdPorts) {
    self.frontEnd = frontEnd
    self.etcd = etcd
  }

  /// Serves the routes until the process exits. Does nothing without `--http`.
  func open(_ configuration: ServerConfiguration, servesAPI: Bool, log: (String) -> Void) throws {
    guard let address = try configuration.resolveHTTPAddress(log: log) else { return }
    try PlaintextRule(configuration).check("the HTTP port", on: address)
    let mode = configuration.node.security.mode
    var routes: [String: HTTPHandler] = [:]
    for route in Route.allCases {
      routes[route.rawValue] = {
        await self.response(to: $0, route, mode: mode, servesAPI: servesAPI)
      }
    }
    let server = try HTTPServer(
      on: address, routes: routes, service: servesAPI ? HTTPAPI(frontEnd: frontEnd) : nil,
      tls: configuration.tls, requiresTLS: mode == .require, budget: frontEnd.budget,
      loops: servesAPI ? configuration.node.workers.count : 1,
      makeLoan: configuration.clientDescriptors.makeLoan)
    log("serving \(mode == .off ? "HTTP" : "HTTPS") on \(server.address)")
    http.withLock { $0 = server }
  }

  /// Whether a request of the API is in progress.
  func isServing() async -> Bool { await http.withLock { $0 }?.isServing() ?? false }

  func nodeStarted(
    _ server: Server, _ configuration: ServerConfiguration, endpoint: String, overrides: [String]
  ) {
    if let port = http.withLock({ $0 }) {
      server.monitorPauses(of: port.loops, port: "the HTTP port")
    }
    let overview = ClusterOverview(endpoint: endpoint, overrides: overrides)
    node.withLock {
      $0 = Node(server: server, overview: overview, configuration: configuration, etcd: etcd)
    }
  }

  private func response(to request: HTTPRequest, _ route: Route, mode: TLSMode, servesAPI: Bool)
    async
    -> HTTPResponse
  {
    guard let node = node.withLock({ $0 }) else {
      guard case .probe(let probe) = route.rule else {
        return HTTPResponse(status: 503, text: "the node is starting; retry later")
      }
      // The only possible reason is `starting`, which reveals nothing about the cluster.
      return probe(.starting).response(hasReasons: mode == .off)
    }
    let access = HTTPAccess(
      request, path: route.rawValue, node.server.accessPolicy, servesAPI: servesAPI,
      hostNames: route.acceptsAnyHost ? nil : frontEnd.hostNames,
      wallMilliseconds: SystemClock.wallMilliseconds())
    switch (route.rule, access) {
    case (.monitor(let content), .granted(let viewer, let token)):
      return await content(node, viewer, token)
    case (.monitor, .refused(let response, let denial)):
      if let denial { frontEnd.record(denial) }
      return response
    case (.probe(let probe), .granted): return probe(node.server.health).response(hasReasons: true)
    case (.probe(let probe), .refused(_, let denial)):
      if let denial, request.authorization != nil { frontEnd.record(denial) }
      return probe(node.server.health).response(hasReasons: false)
    }
  }
}

/// The result of `/livez` or `/readyz`.
private struct Probe {
  let name: String
  let failures: [KVServer.NodeHealth.Finding]
  var warnings: [KVServer.NodeHealth.Finding] = []

  func response(hasReasons: Bool) -> HTTPResponse {
    let reasons =
      failures.map { "\($0.code): \($0.message.escaped)" }
      + warnings.map { "warning: \($0.code): \($0.message.escaped)" }
    let lines = [failures.isEmpty ? name : "not \(name)"] + (hasReasons ? reasons : [])
    return HTTPResponse(status: failures.isEmpty ? 200 : 503, text: lines.joined(separator: "\n"))
  }
}
