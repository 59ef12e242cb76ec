import KVBase
import KVDashboard
import KVHTTP
import KVLoop
import KVNodeContract
import KVServer
import KVText

/// The routes of `--http`. The port opens before the node starts, so that probes get a response
/// during a long migration or log replay.
final class HTTPPort: Sendable {
  private struct Node {
    let server: Server
    let overview: ClusterOverview
  }

  /// The file descriptors of the HTTP server and of the overview's client, which has an event loop
  /// and a connection to every node.
  static let descriptors = HTTPLimits().descriptors + 8 + Limits.nodes

  private static let page = HTTPResponse(
    type: "text/html; charset=utf-8",
    headers: [("Content-Security-Policy", Dashboard.contentSecurityPolicy)],
    body: Array(Dashboard.page.utf8))
  private static let metricsType = "text/plain; version=0.0.4; charset=utf-8"

  private let node = Locked<Node?>(nil)

  private var routes: [String: HTTPHandler] {
    [
      "/": { Self.page },
      "/metrics": fromNode(Self.metricsType) { Array(await $0.server.metrics().utf8) },
      "/v1/status": fromNode("application/json") { await $0.overview.json() },
      "/livez": { Self.liveness(self.health) },
      "/readyz": { Self.readiness(self.health) },
    ]
  }

  /// Serves the routes until the process exits. Does nothing without `--http`.
  func open(_ configuration: ServerConfiguration, log: (String) -> Void) throws {
    guard let address = try configuration.resolveHTTPAddress(log: log) else { return }
    let server = try HTTPServer(on: address, routes: routes)
    log("serving HTTP on \(server.address)")
  }

  func nodeStarted(_ server: Server, _ configuration: ServerConfiguration) {
    let overview = ClusterOverview(
      endpoint: Self.connectable(server.address),
      overrides: configuration.node.peerAddresses.map { "\($0.node.rawValue)=\($0.address)" })
    node.withLock { $0 = Node(server: server, overview: overview) }
  }

  /// Returns a handler that responds with status 503 until the node has started.
  private func fromNode(
    _ type: String, _ body: @escaping @Sendable (Node) async -> [UInt8]
  ) -> HTTPHandler {
    {
      guard let node = self.node.withLock({ $0 }) else {
        return HTTPResponse(status: 503, text: "the node is starting; retry later")
      }
      return HTTPResponse(type: type, body: await body(node))
    }
  }

  private var health: NodeHealth { node.withLock { $0 }?.server.health ?? .starting }

  /// Replaces a wildcard host with the loopback address of its family.
  private static func connectable(_ address: String) -> String {
    guard let bound = HostPort(parsing: address),
      let host = ["0.0.0.0": "127.0.0.1", "::": "::1"][bound.host]
    else { return address }
    return HostPort(host: host, port: bound.port).description
  }

  private static func liveness(_ health: NodeHealth) -> HTTPResponse {
    probe("live", failures: health.notLive, warnings: [])
  }

  private static func readiness(_ health: NodeHealth) -> HTTPResponse {
    probe("ready", failures: health.notReady, warnings: health.warnings)
  }

  private static func probe(
    _ name: String, failures: [NodeHealth.Finding], warnings: [NodeHealth.Finding]
  ) -> HTTPResponse {
    let lines =
      [failures.isEmpty ? name : "not \(name)"]
      + failures.map { "\($0.code): \($0.message.escaped)" }
      + warnings.map { "warning: \($0.code): \($0.message.escaped)" }
    return HTTPResponse(status: failures.isEmpty ? 200 : 503, text: lines.joined(separator: "\n"))
  }
}
