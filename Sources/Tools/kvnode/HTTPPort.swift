import KVBase
import KVHTTP
import KVLoop
import KVServer
import KVText

/// The routes of `--http`. The port opens before the node starts, so that probes get a response
/// during a long migration or log replay.
final class HTTPPort: Sendable {
  private let node = Locked<Server?>(nil)

  private var routes: [String: HTTPHandler] {
    [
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

  func nodeStarted(_ server: Server) { node.withLock { $0 = server } }

  private var health: NodeHealth { node.withLock { $0 }?.health ?? .starting }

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
