import KVCommand
import KVDriver
import KVEtcd
import KVFrontEnd
import KVGRPC
import KVLoop
import KVMetrics
import KVNodeContract
import KVServer
import KVWire

/// The open ports of `--etcd`.
struct EtcdPorts: Sendable {
  private(set) var all: [(server: GRPCServer, url: EtcdURL)] = []
  private let advertised: [EtcdURL]

  init(
    _ settings: FrontEndSettings, _ frontEnd: FrontEnd, _ configuration: ServerConfiguration
  ) throws {
    let mode = configuration.node.security.mode
    advertised = settings.hostNames.advertised
    for (address, keyspace) in settings.etcd {
      do {
        let bound = try ListenAddress.numeric(address)
        try PlaintextRule(configuration).check("the etcd port", on: bound)
        let server = try GRPCServer(
          on: bound, tls: configuration.tls,
          requiresTLS: mode == .require, budget: frontEnd.budget,
          makeLoan: configuration.clientDescriptors.makeLoan,
          services: EtcdService.make(
            configuration.node.workers.count, frontEnd: frontEnd, keyspace: keyspace))
        let url = Self.url(HostPort(host: address.host, port: server.address.port), configuration)
        all.append((server, EtcdURL(keyspace: keyspace, url: url)))
      } catch let refusal as Server.StartError {
        throw refusal
      } catch {
        throw FrontEnds.StartError(description: "\(error); choose another address with --etcd")
      }
    }
    guard urls.count <= EtcdURL.limits.count else {
      throw FrontEnds.StartError(
        description: "the etcd ports have \(urls.count) URLs; the limit is \(EtcdURL.limits.count)")
    }
    let bytes = urls.map { ($0.keyspace + $0.url).utf8.count }.reduce(0, +)
    guard bytes <= EtcdURL.limits.bytes else {
      throw FrontEnds.StartError(
        description:
          "the URLs and keyspace names of the etcd ports are too long (\(bytes) bytes, limit "
          + "\(EtcdURL.limits.bytes)): use fewer ports or shorter names")
    }
  }

  /// The operator's URLs for a keyspace replace those of its ports.
  var urls: [EtcdURL] {
    advertised
      + all.map(\.url).filter { url in !advertised.contains { $0.keyspace == url.keyspace } }
  }

  /// A port on all interfaces is announced with the host at which the other nodes reach this one.
  private static func url(_ address: HostPort, _ configuration: ServerConfiguration) -> String {
    let own = HostPort(parsing: FrontEnds.connectable(configuration.node.address)) ?? address
    let host = MemberRecord.isWildcard(address.description) ? own.host : address.host
    let scheme = configuration.outboundTLS == nil ? "http" : "https"
    return "\(scheme)://\(HostPort(host: host, port: address.port))"
  }

  func isServing() async -> Bool {
    for port in all where await port.server.isServing() { return true }
    return false
  }

  /// The sums over all ports, in the Prometheus text format.
  var metrics: String {
    guard !all.isEmpty else { return "" }
    var writer = MetricsWriter()
    let usages = all.map(\.server.usage)
    writer.single(
      "etcd_open_streams", .gauge, "The calls in progress on the etcd ports.",
      usages.map(\.openStreams).reduce(0, +))
    writer.begin("etcd_calls_total", .counter, "The calls that have ended on the etcd ports.")
    var counts: [GRPCUsage.Ending: UInt64] = [:]
    for usage in usages { counts.merge(usage.endedCalls, uniquingKeysWith: +) }
    let rows = counts.map { (method: $0.key.method, code: "\($0.key.code)", count: $0.value) }
    for row in rows.sorted(by: <) {
      writer.sample(row.count, [("method", row.method), ("code", RequestResult.label(row.code))])
    }
    return writer.text
  }
}
