internal import KVBase
internal import KVLink
internal import KVWire

/// Checks that a client's endpoints belong to one cluster before the client uses any of them.
///
/// The first call dials all endpoints. Once a node reveals a cluster ID, calls are held until every
/// endpoint has sent its HELLO or failed, or for at most `ClientSettings.comparisonWait`. An empty
/// node has no cluster ID and does not count as a cluster.
///
///     idle ──▶ dialing ──▶ comparing ──▶ done
///      ▲                       │
///      └────── conflict ◀──────┘
///
/// After `done`, the client keeps its cluster and refuses connections to nodes of any other. Before
/// that, it has no cluster map, so its peers are exactly its endpoints.
struct EndpointComparison: Sendable {
  enum Verdict {
    /// Calls may be sent. `clusterID` is 0 if every endpoint failed before it sent a cluster ID.
    case agreed(clusterID: UInt64)
    case conflict(Failure)
  }

  private enum State {
    case idle
    /// No node has revealed a cluster ID yet. Requests can only reach empty nodes.
    case dialing
    case comparing(until: Instant)
    /// Calls fail without a new comparison until the given time.
    case conflict(until: Instant)
    case done
  }

  private struct Response {
    var node: NodeID
    var clusterID: UInt64
  }

  private var state: State
  private let wait: TimeAmount
  private let conflictPause: TimeAmount
  /// The HELLO of each endpoint that belongs to a cluster, by peer index.
  private var responses: [Response?]
  private var conflict: Failure?

  init(settings: ClientSettings, endpoints: Int) {
    state = endpoints > 1 && settings.comparisonWait != nil ? .idle : .done
    wait = settings.comparisonWait ?? .zero
    conflictPause = settings.link.longestBackoff
    responses = Array(repeating: nil, count: endpoints)
  }

  var isDone: Bool { if case .done = state { true } else { false } }

  /// Whether the comparison starts as soon as a node reveals a cluster ID.
  var awaitsCluster: Bool { if case .dialing = state { true } else { false } }

  var holdsCalls: Bool { deadline != nil }

  var deadline: Instant? { if case .comparing(let until) = state { until } else { nil } }

  mutating func addEndpoints(count: Int) { responses += Array(repeating: nil, count: count) }

  /// Called before a call starts. Returns the error for the call if the endpoints were recently
  /// found to conflict. The pause keeps a caller that retries in a loop from flooding the nodes
  /// with connections.
  mutating func refusal(_ now: Instant) -> Failure? {
    guard case .conflict(let until) = state else { return nil }
    if now < until { return conflict }
    state = .idle
    return nil
  }

  /// Dials all endpoints in parallel when the client needs its first connection.
  mutating func dial(_ peers: inout PeerTable, _ now: Instant, _ outputs: inout ClientOutputs) {
    guard case .idle = state else { return }
    state = .dialing
    for peer in responses.indices { peers.probe(peer, now, &outputs) }
  }

  /// Starts holding calls, because a node has revealed a cluster ID. Endpoints that were down or
  /// empty are dialed again, because they may have a cluster by now.
  ///
  /// - Parameter callDeadline: The earliest deadline of a call. The comparison takes at most half
  ///   of that call's remaining time.
  mutating func begin(
    callDeadline: Instant, _ peers: inout PeerTable, _ now: Instant,
    _ outputs: inout ClientOutputs
  ) {
    let half = TimeAmount(nanoseconds: (max(callDeadline, now) - now).nanoseconds / 2)
    state = .comparing(until: now + min(wait, half))
    for peer in responses.indices {
      if !peers.isConnecting(peer) { peers.hangUp(peer, now, &outputs) }
      peers.probe(peer, now, &outputs)
    }
  }

  mutating func record(_ hello: Hello, from peer: Int) {
    guard hello.clusterID != 0 else { return }
    responses[peer] = Response(node: hello.node, clusterID: hello.clusterID)
  }

  /// Ends the comparison if no endpoint is pending or the wait is over. Returns `nil` otherwise.
  mutating func conclude(
    _ peers: inout PeerTable, _ now: Instant, _ outputs: inout ClientOutputs
  ) -> Verdict? {
    guard let deadline, now >= deadline || !responses.indices.contains(where: peers.isConnecting)
    else { return nil }
    defer { responses = responses.map { _ in nil } }
    var clusters: [UInt64] = []
    for case let response? in responses where !clusters.contains(response.clusterID) {
      clusters.append(response.clusterID)
    }
    guard clusters.count <= 1 else {
      let failure = Failure(.invalidArgument, .none, notStarted: true, describe(clusters, peers))
      conflict = failure
      state = .conflict(until: now + conflictPause)
      for peer in responses.indices { peers.hangUp(peer, now, &outputs) }
      return .conflict(failure)
    }
    state = .done
    admitEndpoints(&peers, now, &outputs)
    return .agreed(clusterID: clusters.first ?? 0)
  }

  /// Binds the endpoints to their nodes. That has to wait for the verdict, because it merges
  /// endpoints with the same node ID, and different clusters use the same node IDs.
  private func admitEndpoints(
    _ peers: inout PeerTable, _ now: Instant, _ outputs: inout ClientOutputs
  ) {
    for peer in responses.indices where responses[peer] == nil {
      // An empty node is disconnected, so that it does not replace the member with its node ID.
      if peers.isConnected(peer) { peers.hangUp(peer, now, &outputs) }
      if peers.isConnecting(peer) { peers.connectionOverdue(peer) }
    }
    for (peer, response) in responses.enumerated() where peers.isConnected(peer) {
      if let response { peers.bind(peer, to: response.node, now, &outputs) }
    }
  }

  private func describe(_ clusters: [UInt64], _ peers: PeerTable) -> String {
    let groups = clusters.map { cluster in
      let members = responses.enumerated().compactMap { peer, response -> String? in
        guard let response, response.clusterID == cluster else { return nil }
        return "\(response.node) at \(peers.address(of: peer))"
      }
      return "cluster \(String(cluster, radix: 16)) (\(members.joined(separator: ", ")))"
    }
    return "endpoints of different clusters: \(groups.joined(separator: " and ")); nothing was "
      + "sent; list the endpoints of one cluster only, or check how the unexpected node was started"
  }
}
