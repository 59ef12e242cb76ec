internal import Glibc
internal import KVBase
internal import KVCommand
internal import KVWire

/// A load generator that can overload nodes on loopback while it shares their cores.
///
/// It sends pre-encoded requests of the native protocol. Unlike the client library, it has no
/// concurrency limit, never backs off and never retries. Its methods block the thread.
package final class Flood {
  package enum Pace: Hashable, Sendable {
    /// A closed loop with this many calls in flight, which measures the capacity.
    case window(Int)
    /// An open loop with this many calls per second.
    case rate(Int)
  }

  static let deadline: TimeAmount = .seconds(1)
  private static let keys: Int = 8192
  private static let valueBytes: Int = 256
  private static let connectionsPerNode: Int = 16
  /// This many consecutive calls use the same connection to each node, which saves system calls.
  private static let batchCalls: Int = 256
  /// The start times of this many calls are kept. A response to an earlier call counts as late.
  private static let timedCalls: Int = 1 << 22
  /// If the generator does not run for longer than this, the remaining time offers no calls.
  private static let catchUpNanoseconds: UInt64 = 100_000_000
  /// The cluster map is requested this many times, before the flood fails to start.
  private static let mapAttempts: Int = 50
  private static let mapWaitNanoseconds: UInt64 = 100_000_000

  private let nodes: Int
  private let connections: [FloodConnection]
  private var requests: [(partition: Int, payload: Bytes)] = []
  /// The index of the node that gets each partition's calls.
  private var routes: [Int] = []
  /// The number of calls so far. It selects the next call's request, and is also its stream.
  private var sequence: UInt32 = 0
  private var startTimes: [UInt64] = Array(repeating: 0, count: timedCalls)
  private var buffer: [UInt8] = Array(repeating: 0, count: 256 << 10)

  /// - Parameters:
  ///   - ports: The ports of the nodes with the IDs 1, 2 and so on.
  ///   - reads: Whether the calls are gets instead of puts.
  package init(
    ports: [UInt16], keyspace name: String, reads: Bool = false, token: String = ""
  ) throws(NetworkError) {
    nodes = ports.count
    connections = ports.flatMap { port in
      (0..<Self.connectionsPerNode).map { _ in FloodConnection(port: port, token: token) }
    }
    let (view, keyspace) = try findKeyspace(name)
    routes = view.map.replicaSets.enumerated().dropFirst().map { group, set in
      let isLed: Bool = keyspace.mode == .cp && view.leaders[group] != NodeID(0)
      let node = isLed ? view.leaders[group] : set.nodes.sorted()[group % set.nodes.count]
      return index(of: node)
    }
    var random = SeededRandom(seed: 1)
    requests = (0..<Self.keys).map { number in
      let key = Bytes("flood/\(number)")
      let body: Request.Body =
        reads ? .read(.get(keyspace: keyspace.id, key: key)) : Self.put(key, keyspace.id, &random)
      let partition = keyspace.partition(of: key, partitions: view.map.partitions)
      return (Int(partition.rawValue), Self.encoded(body))
    }
  }

  /// Generates calls for some time. Calls that are in flight at its end continue in the next step.
  package func run(_ pace: Pace, milliseconds: Int) -> FloodCounts {
    var counts = FloodCounts()
    let start: UInt64 = monotonicNanoseconds()
    var pacedNanoseconds: UInt64 = 0
    while counts.nanoseconds < UInt64(milliseconds) * 1_000_000 {
      exchange { response, now in
        let call = Int(response.stream)
        let isTimed: Bool = sequence &- response.stream <= UInt32(Self.timedCalls)
        let latency: UInt64 = isTimed ? now - startTimes[call % Self.timedCalls] : .max
        guard let leader = counts.count(response.payload, after: latency) else { return }
        routes[requests[call % Self.keys].partition] = index(of: leader)
      }
      let now: UInt64 = monotonicNanoseconds()
      pacedNanoseconds += min(now - start - counts.nanoseconds, Self.catchUpNanoseconds)
      counts.nanoseconds = now - start
      let due: Int =
        switch pace {
        case .window(let calls): max(0, connections.reduce(calls) { $0 - $1.inFlight })
        case .rate(let rate): Int(Double(rate) * Double(pacedNanoseconds) / 1e9) - counts.offered
        }
      counts.offered += due
      for _ in 0..<due where !startCall(now: now) { counts.dropped += 1 }
    }
    return counts
  }

  /// Returns whether the call was sent.
  private func startCall(now: UInt64) -> Bool {
    defer { sequence &+= 1 }
    let call = Int(sequence)
    let (partition, payload) = requests[call % Self.keys]
    let lane: Int = call / Self.batchCalls % Self.connectionsPerNode
    let first: Int = routes[partition] * Self.connectionsPerNode
    let connection = connections[first + lane]
    // A node closes some connections of a flood, which does not mean that it has stopped leading.
    if !connection.isReady,
      !connections[first..<first + Self.connectionsPerNode].contains(where: \.isReady)
    {
      routes[partition] = (routes[partition] + 1) % nodes
    }
    startTimes[call % Self.timedCalls] = now
    return connection.submit(payload, stream: sequence)
  }

  /// Sends the output, and waits up to 1 ms for responses. Each comes with its time of arrival.
  private func exchange(onResponse: (Frame, UInt64) -> Void) {
    let start: UInt64 = monotonicNanoseconds()
    var events: [pollfd] = connections.map { $0.flush(now: start) }
    guard unsafe poll(&events, nfds_t(events.count), 1) > 0 else { return }
    let now: UInt64 = monotonicNanoseconds()
    for (connection, event) in zip(connections, events) {
      connection.handle(Int32(event.revents), buffer: &buffer) { onResponse($0, now) }
    }
  }

  private func index(of node: NodeID) -> Int { (Int(node.rawValue) - 1) % nodes }

  // MARK: Preparation

  /// Waits for a cluster map that has the keyspace. The other handshakes complete in the meantime.
  private func findKeyspace(_ name: String) throws(NetworkError) -> (
    ClusterView, KeyspaceDescriptor
  ) {
    var view: ClusterView?
    for attempt in 0..<Self.mapAttempts {
      if connections.allSatisfy({ $0.inFlight == 0 }) {
        let connection = connections[attempt % nodes * Self.connectionsPerNode]
        _ = connection.submit(Self.encoded(.map), stream: 1)
      }
      let end: UInt64 = monotonicNanoseconds() + Self.mapWaitNanoseconds
      while monotonicNanoseconds() < end {
        exchange { response, _ in
          if case .map(let found)? = try? Reply(decoding: response.payload) { view = found }
        }
      }
      if let view, let keyspace = view.map.keyspace(named: name) { return (view, keyspace) }
    }
    throw NetworkError("no node sent a cluster map with the keyspace '\(name)'")
  }

  private static func put(
    _ key: Bytes, _ keyspace: KeyspaceID, _ random: inout SeededRandom
  ) -> Request.Body {
    var writer = ByteWriter()
    while writer.count < valueBytes { writer.append(random.next()) }
    let mutation: KeyMutation = .put(value: writer.take(), condition: .always)
    let command = Command(session: .none, body: .mutate(keyspace: keyspace, key: key, mutation))
    command.encode(into: &writer)
    return .mutate(command, encoded: writer.take())
  }

  private static func encoded(_ body: Request.Body) -> Bytes {
    var writer = ByteWriter()
    Request(body, deadline: deadline).encode(into: &writer)
    return writer.take()
  }
}
