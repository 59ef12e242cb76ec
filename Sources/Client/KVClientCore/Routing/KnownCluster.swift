internal import KVBase
internal import KVCommand
internal import KVWire

/// The cluster as the client knows it. This type decides which connections and which cluster maps
/// the client trusts, and keeps the routes consistent with the peers.
struct KnownCluster: Sendable {
  var peers: PeerTable
  var routes: RouteTable
  var ranking: ReplicaRanking = ReplicaRanking()
  var comparison: EndpointComparison
  private let software: String
  private let token: AccessToken?
  private let comparesEndpoints: Bool

  init(settings: ClientSettings, random: inout SeededRandom) {
    routes = RouteTable(rotation: Int(random.below(UInt64(settings.endpoints.count))))
    peers = PeerTable(settings: settings, random: random.fork())
    comparison = EndpointComparison(settings: settings, endpoints: peers.count)
    software = settings.software
    token = settings.token
    comparesEndpoints = settings.comparisonWait != nil
    routes.rebuild(peers)
  }

  mutating func rebuildRoutes() {
    routes.rebuild(peers)
    ranking.learnZones(of: routes.view?.map.members ?? [], peers)
  }

  /// See `PeerTable.addEndpoints`.
  mutating func addEndpoints(_ addresses: [String], of peer: Int) {
    let known: Int = peers.count
    peers.addEndpoints(addresses, of: peer)
    guard peers.count > known else { return }
    comparison.addEndpoints(count: peers.count - known)
    rebuildRoutes()
  }

  /// See `RouteTable.nextCandidate`. `replicas` is `nil` if the ranking does not apply.
  mutating func nextCandidate(
    of route: Route, _ candidates: [Int32], ranking replicas: [Int32]?, tried: UInt64,
    _ preference: Preference, _ now: Instant
  ) -> Int? {
    var avoided: UInt64 = 0
    if let replicas {
      avoided = ranking.avoided(candidates, replicas: replicas, tried: tried, peers, now)
    }
    return routes.nextCandidate(
      of: route, candidates, tried: tried, avoided: avoided, preference: preference, peers,
      now)
  }

  // MARK: Handshakes

  /// Sends the client's HELLO on a new connection. Returns `false` and closes the connection
  /// instead if that would reveal the token.
  mutating func greet(
    _ peer: Int, isConfidential: Bool, _ now: Instant, _ outputs: inout ClientOutputs
  ) -> Bool {
    guard token == nil || isConfidential else {
      let problem = PeerProblem.Kind.denied(
        "the token was not sent, because the connection has no TLS and the address is not a"
          + " loopback address; give the client the cluster's CA (--certs-dir or --ca-file)")
      outputs.steps.append(.close(PeerID(peer)))
      peers.closed(peer, isRefused: false, problem, now, &outputs)
      return false
    }
    var hello = Hello(
      role: .client, clusterID: routes.clusterID, creationDigest: 0, node: NodeID(0),
      directoryID: 0, isEmptyNode: false, software: software)
    hello.token = token
    peers.opened(peer, hello, now, &outputs)
    return true
  }

  /// Accepts a peer's HELLO if it comes from the expected node and cluster. Otherwise refuses the
  /// connection with GOAWAY.
  mutating func validate(
    _ hello: Hello, from peer: Int, _ calls: CallTable, _ now: Instant,
    _ outputs: inout ClientOutputs
  ) {
    if let (reason, problem) = problem(with: hello, from: peer) {
      let goaway = Goaway(reason, "the client rejected this connection: \(problem)")
      return peers.refuse(peer, goaway, problem, now, &outputs)
    }
    guard !comparison.isDone else {
      routes.learn(clusterID: hello.clusterID)
      let isUnverified = comparesEndpoints && hello.clusterID != routes.clusterID
      return peers.accept(peer, hello, as: hello.node, isUnverified: isUnverified, now, &outputs)
    }
    if comparison.awaitsCluster, hello.clusterID != 0 {
      comparison.begin(callDeadline: calls.earliestCallDeadline, &peers, now, &outputs)
    }
    comparison.record(hello, from: peer)
    peers.accept(peer, hello, as: nil, now, &outputs)
  }

  private func problem(with hello: Hello, from peer: Int) -> (Goaway.Reason, String)? {
    if hello.role != .node { return (.wrongNode, "the peer is not a kvstore node") }
    if let expected = peers.node(of: peer), expected != hello.node {
      let address = peers.address(of: peer)
      return (.wrongNode, "wrong node: the node at \(address) identifies itself as \(hello.node)")
    }
    if routes.clusterID != 0, hello.clusterID != 0, hello.clusterID != routes.clusterID {
      return (
        .wrongCluster,
        "the node belongs to a different cluster; check that all endpoints are in one cluster"
      )
    }
    return nil
  }

  // MARK: Maps and redirects

  /// Handles a cluster map from `peer`, and returns the next step of the call that requested it.
  /// Returns `nil` if the map was accepted. A map that is older than the current one only fills in
  /// unknown group leaders.
  mutating func install(
    _ new: ClusterView, from peer: Int, _ calls: CallTable,
    _ now: Instant, _ outputs: inout ClientOutputs
  ) -> CallStep? {
    if let problem = routes.problem(with: new) { return .protocolViolation(problem, peer: peer) }
    if peers.count + new.map.members.count > ClientLimits.peers {
      let problem =
        "too many nodes: adding the \(new.map.members.count) nodes of the cluster map would "
        + "exceed the client's limit of \(ClientLimits.peers) known nodes"
      return .protocolViolation(problem, peer: peer)
    }
    guard !comparison.awaitsCluster else {
      // The node was empty when it sent its HELLO. The map is fetched again after the comparison.
      comparison.begin(callDeadline: calls.earliestCallDeadline, &peers, now, &outputs)
      return .proceed
    }
    if routes.adopt(new) {
      for member in new.map.members { peers.learn(member.node, member.address) }
      rebuildRoutes()
    }
    routes.fetchedAt = now
    routes.learnLeaders(new.leaders, peers)
    return nil
  }

  /// Reroutes after a request reached a node that has no replica of the group. If the response
  /// includes the replica set, that is enough to retry. The full cluster map is fetched in the
  /// background.
  mutating func reroute(_ route: GroupRoute?) {
    if let route, peers.count + route.replicas.count <= ClientLimits.peers {
      for replica in route.replicas where !replica.address.isEmpty {
        peers.learn(replica.id, replica.address)
      }
      _ = routes.adopt(route, peers)
    }
    routes.needsMap = true
  }

  /// Updates the presumed leader of the call's Raft group after `peer` has refused the call. The
  /// refusal may name the current leader.
  mutating func followLeaderHint(of failure: Failure, to call: inout Call, from peer: Int) {
    guard case .group(let group) = call.route, call.mode == .cp else { return }
    switch failure.reason {
    case .notLeader, .noLeader, .noQuorum, .leadershipLost, .shuttingDown, .notReplica: break
    default: return
    }
    routes.denyLeader(peer, of: group)
    guard let leader = failure.leader, let hinted = peers.index(of: leader), hinted != peer else {
      return
    }
    routes.suggestLeader(hinted, of: group)
    call.round.retry(routes.mask(of: hinted, call.route, call.round))
  }

  /// Whether the only nodes that the client reaches belong to another cluster.
  var reachesOnlyOtherCluster: Bool {
    peers.reachesOnlyOtherCluster(members: routes.view?.map.members.map(\.node) ?? [])
  }
}
