internal import KVBase
internal import KVClient
internal import KVLoop
internal import KVTLS
internal import KVWire

/// A protocol that `kvnode` serves in addition to its own.
package enum KVFrontEndProtocol: String, Hashable, Sendable, CaseIterable {
  case http
  case redis
  case etcd

  /// The flags with which a node serves this protocol.
  func flags(_ address: String) -> [String] {
    ["--\(rawValue)", address] + (self == .http ? ["--http-api"] : [])
  }
}

/// Enables one front end on every node, and creates its clients.
///
/// The clients connect without a proxy, because these protocols miss flipped bits. Network
/// faults reach the front end's own connections to other nodes, which follow `--peer-address`.
final class KVFrontEnds: Sendable {
  private let kind: KVFrontEndProtocol
  private let keyspace: KVKeyspace
  private let members: KVMembers
  private let loop: EventLoop
  private let ports = Locked<[HeldPort]>([])

  init(_ kind: KVFrontEndProtocol, keyspace: KVKeyspace, members: KVMembers) throws(SystemProblem) {
    self.kind = kind
    self.keyspace = keyspace
    self.members = members
    do {
      loop = try EventLoop()
    } catch {
      throw SystemProblem("can't start the event loop for the \(kind.rawValue) clients: \(error)")
    }
    _ = loop.start(name: "\(kind.rawValue) clients")
  }

  func reservePorts(nodes: Int) throws(SystemProblem) {
    var held: [HeldPort] = []
    for _ in 0..<nodes { held.append(try HeldPort.next()) }
    ports.withLock { $0 = held }
  }

  func flags(of node: Int) -> [String] {
    let address = "127.0.0.1:\(ports.withLock { $0[node - 1].port })"
    return switch kind {
    case .http: kind.flags(address)
    case .redis: kind.flags(address) + ["--redis-keyspace", keyspace.name]
    case .etcd: kind.flags("\(address)=\(keyspace.name)")
    }
  }

  func connect(client number: Int, _ security: Client.Security) -> any SystemClient {
    let token = security.token.map { String(decoding: $0.secret.array, as: UTF8.self) }
    switch kind {
    case .http: return KVHTTPClient(connections(number, security), keyspace, token: token)
    case .redis: return KVRedisClient(connections(number, security), token: token)
    case .etcd:
      let nodes: FrontEndConnections<HTTPResponseParser> = connections(number, security)
      let current = members.numbers
      return EtcdClient(
        nodes.all.map { EtcdEndpoint($0, token: token) }, first: current[number % current.count] - 1
      )
    }
  }

  private func connections<Parser>(
    _ number: Int, _ security: Client.Security
  ) -> FrontEndConnections<Parser> {
    FrontEndConnections(
      all: ports.withLock { $0.map(\.port) }.map {
        RequestConnection(loop: loop, port: $0, tls: security.tls)
      }, client: number, members: { [members] in members.numbers })
  }

  func close() { loop.stop() }
}

/// One client's connections to the front ends of all nodes.
///
/// A client keeps to one member while that member accepts connections. Some clients thus stay on
/// each side of a network partition.
struct FrontEndConnections<Parser: ResponseParser>: Sendable {
  let all: [RequestConnection<Parser>]
  let client: Int
  let members: @Sendable () -> [Int]

  /// The connections to the current members, in the order in which to try them.
  var inOrder: [RequestConnection<Parser>] {
    let nodes = members()
    return nodes.indices.map { all[nodes[(client + $0) % nodes.count] - 1] }
  }

  func close() {
    for connection in all { connection.close() }
  }
}
