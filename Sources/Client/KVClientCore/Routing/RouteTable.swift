internal import KVBase
internal import KVCommand
internal import KVWire

/// Which replica of its group a call tries first.
enum Preference: Sendable {
  /// The presumed leader, and then the replicas in order.
  case leader
  /// The first reachable replica, in replica set order.
  case first
  /// Like `first`, but among the nearest healthy replicas.
  case nearest
  /// `ClientSettings.preferredNode` if it can serve the call, and otherwise like `nearest`.
  case local
  /// `ClientSettings.preferredNode` if it can serve the call, and otherwise like `rotating`.
  case localOrRotating
  /// Any replica, preferably one that is connected. Calls rotate over the replicas.
  case rotating

  /// Whether the `ReplicaRanking` takes precedence over this order.
  var isRanked: Bool { self == .nearest || triesLocalFirst }
  var triesLocalFirst: Bool { self == .local || self == .localOrRotating }
}

/// The client's routing state: the newest cluster map and, for each group, its replicas and its
/// presumed leader.
///
/// The presumed leader is called the leader hint. It comes from the cluster map, from responses
/// that only a leader can send, and from refusals that name another node. The hinted node is tried
/// first, but the hint may be wrong.
struct RouteTable: Sendable {
  private struct Group: Sendable {
    /// The peer indexes of the replicas, with the preferred leader first, followed by any other
    /// nodes that were named as the leader. At most 64.
    var peers: [Int32]
    /// The epoch of the replica set.
    var epoch: Epoch
    /// The peer index of the presumed leader, or -1 if unknown.
    var leaderHint: Int32 = -1
    /// The peer that has last responded as the leader, or -1.
    var servingLeader: Int32 = -1
  }

  private(set) var view: ClusterView?
  /// The version in `view`, kept separately because each access to `view` copies it.
  private(set) var clusterVersion: ClusterVersion?
  /// The cluster ID, or 0 if it is not known yet.
  private(set) var clusterID: UInt64 = 0
  /// Never iterated, because dictionary order is not deterministic.
  private var keyspaces: [String: KeyspaceDescriptor] = [:] {
    didSet { recentKeyspace = nil }
  }
  /// The result of the last lookup in `keyspaces`. Comparing a name is cheaper than hashing it.
  private var recentKeyspace: KeyspaceDescriptor?
  private var groups: [Group] = []
  /// The indexes of the peers to try for a request that any node can serve.
  private var anyone: [Int32] = []
  /// The peer indexes of the cluster's members.
  private var members: [Int32] = []
  /// The peer index of `ClientSettings.preferredNode`, or -1.
  private var local: Int32 = -1
  /// Whether that node has refused the last put because its disk is full. Its replicas then miss
  /// the writes, so reads do not prefer it.
  private(set) var isLocalFull = false
  /// Incremented when the list of peers for any route is replaced. Calls track the peers that they
  /// have tried by position in that list, so they must then start over.
  private(set) var version: UInt32 = 0
  /// A round-robin counter that spreads reads over the replicas if any replica may serve them.
  private var rotation: Int
  /// Set if the cluster map may be outdated. `ClientCore` then fetches the map and clears this.
  var needsMap = false
  /// A group whose new leader has just responded. `ClientCore` then clears this.
  var groupWithNewLeader: Int?
  /// The time at which the last cluster map arrived.
  var fetchedAt = Instant.zero

  init(rotation: Int) { self.rotation = rotation }

  // MARK: Cluster map

  var hasMap: Bool { clusterVersion != nil }
  var partitions: Int { groups.count - 1 }

  func group(of key: Bytes, in keyspace: KeyspaceDescriptor) -> Int {
    Int(keyspace.partition(of: key, partitions: partitions).rawValue) + 1
  }

  /// The partitions that can have keys of the range.
  func partitions(of range: KeyRange, in keyspace: KeyspaceDescriptor) -> Range<Int> {
    // The keys of an internal keyspace need not determine their partition.
    guard !keyspace.id.isInternal, let only = keyspace.partition(of: range, partitions: partitions)
    else { return 0..<partitions }
    return Int(only.rawValue)..<Int(only.rawValue) + 1
  }

  mutating func keyspace(named name: String) -> KeyspaceDescriptor? {
    if recentKeyspace?.name != name {
      recentKeyspace = keyspaces[name] ?? (name == KeyspaceDescriptor.sagas.name ? .sagas : nil)
    }
    return recentKeyspace
  }

  func hasDropped(_ id: KeyspaceID) -> Bool { view?.map.dropped.contains(id) ?? false }

  mutating func define(_ keyspace: KeyspaceDescriptor) { keyspaces[keyspace.name] = keyspace }

  mutating func forget(_ name: String) { keyspaces[name] = nil }

  mutating func forget(_ name: String, _ id: KeyspaceID) {
    if keyspaces[name]?.id == id { keyspaces[name] = nil }
  }

  /// Records the cluster ID from a HELLO or a cluster map, unless the ID is already known.
  mutating func learn(clusterID id: UInt64) { if clusterID == 0 { clusterID = id } }

  /// Returns the reason why `new` cannot be a map of this cluster, or `nil` if it is acceptable.
  func problem(with new: ClusterView) -> String? {
    if new.map.clusterID != 0, clusterID != 0, new.map.clusterID != clusterID {
      return "the node belongs to a different cluster; check that all endpoints are in one cluster"
    }
    guard new.map.isBootstrapped else { return "the node's cluster has not been bootstrapped" }
    if let view, view.map.partitions != new.map.partitions {
      return "the cluster map has \(new.map.partitions) partitions, expected \(view.map.partitions)"
    }
    return nil
  }

  /// Adopts a cluster map. Returns `false` and keeps the current map if `new` is older.
  mutating func adopt(_ new: ClusterView) -> Bool {
    learn(clusterID: new.map.clusterID)
    guard view.map({ new.map.epoch >= $0.map.epoch }) ?? true else { return false }
    view = new
    clusterVersion = new.map.version
    keyspaces = [:]
    for keyspace in new.map.keyspaces { define(keyspace) }
    return true
  }

  /// Recomputes the list of peers for each Raft group, preserving the presumed leaders.
  mutating func rebuild(_ peers: PeerTable) {
    anyone = peers.usable
    version &+= 1
    guard let view else { return }
    func indexes(_ nodes: [NodeID]) -> [Int32] {
      nodes.prefix(64).compactMap { peers.index(of: $0).map { Int32($0) } }
    }
    members = indexes(view.map.members.map(\.node))
    local = Int32(peers.preferred ?? -1)
    var fresh = view.map.replicaSets.map { Group(peers: indexes($0.nodes), epoch: $0.epoch) }
    for group in fresh.indices where group < groups.count {
      if groups[group].epoch > fresh[group].epoch {
        // Keep the known replica set, because it is newer than the one in the cluster map. It came
        // from a node's refusal, and the map came from a node that lags.
        fresh[group] = Group(
          peers: indexes(groups[group].peers.compactMap { peers.node(of: Int($0)) }),
          epoch: groups[group].epoch)
      }
      let hint = groups[group].leaderHint
      guard hint >= 0, let node = peers.node(of: Int(hint)), let peer = peers.index(of: node) else {
        continue
      }
      fresh[group].leaderHint = Int32(peer)
      Self.addCandidate(Int32(peer), to: &fresh[group])
    }
    groups = fresh
  }

  /// Returns the epoch of the replica set used for `route`, or `nil` if the route is not a group.
  func epoch(of route: Route) -> Epoch? {
    if let group = route.group { groups[group].epoch } else { nil }
  }

  /// Adopts the replica set that a node returned when it refused a misrouted request. Returns
  /// `false` if the group is unknown or that replica set is not newer than the known one.
  mutating func adopt(_ route: GroupRoute, _ peers: PeerTable) -> Bool {
    let at = Int(route.group.rawValue)
    guard at < groups.count, route.epoch > groups[at].epoch else { return false }
    let indexes = route.replicas.prefix(64).compactMap { peers.index(of: $0.id).map { Int32($0) } }
    groups[at] = Group(peers: indexes, epoch: route.epoch)
    version &+= 1
    return true
  }

  /// Makes `peer` a target for the group's requests even if it is not in the known replica set.
  /// This can be necessary during a replica move.
  private static func addCandidate(_ peer: Int32, to group: inout Group) {
    if !group.peers.contains(peer), group.peers.count < 64 { group.peers.append(peer) }
  }

  // MARK: Leaders

  /// Adopts the leaders listed in a cluster map response for the groups that have no presumed
  /// leader. Even a node with an old map may know a leader.
  mutating func learnLeaders(_ leaders: [NodeID], _ peers: PeerTable) {
    for (group, leader) in leaders.enumerated() where leader.rawValue != 0 && group < groups.count {
      if groups[group].leaderHint < 0, let peer = peers.index(of: leader) {
        groups[group].leaderHint = Int32(peer)
      }
    }
  }

  /// Returns the partitions of each presumed leader, in ascending order and in lists of at most
  /// `limit`.
  func partitionsByLeader(limit: Int) -> [[Int]] {
    var lists: [(peer: Int32, partitions: [Int])] = []
    for partition in 0..<partitions {
      let peer = groups[partition + 1].leaderHint
      if let at = lists.lastIndex(where: { $0.peer == peer }), lists[at].partitions.count < limit {
        lists[at].partitions.append(partition)
      } else if peer >= 0 {
        lists.append((peer, [partition]))
      }
    }
    return lists.map(\.partitions)
  }

  /// Records `peer` as the leader if only the leader can send a response with this receipt.
  mutating func learnLeader(_ peer: Int, of route: Route, from receipt: Receipt) {
    guard case .group(let group) = route else { return }
    switch receipt.served {
    case .commit, .readIndex, .lease:
      groups[group].leaderHint = Int32(peer)
      guard groups[group].servingLeader != Int32(peer) else { return }
      groups[group].servingLeader = Int32(peer)
      groupWithNewLeader = group
    case .session, .stale: break
    }
  }

  /// Forgets the group's presumed leader if it is `peer`, which has reported that it is not the
  /// leader or cannot serve the group.
  mutating func denyLeader(_ peer: Int, of group: Int) {
    if groups[group].leaderHint == Int32(peer) { groups[group].leaderHint = -1 }
  }

  /// Records `peer` as the presumed leader because another node named it.
  mutating func suggestLeader(_ peer: Int, of group: Int) {
    Self.addCandidate(Int32(peer), to: &groups[group])
    groups[group].leaderHint = Int32(peer)
  }

  // MARK: Candidates

  func candidates(of route: Route) -> [Int32] {
    switch route {
    case .unresolved: []
    case .group(let group): groups[group].peers
    case .holders: members
    case .anyone: anyone
    case .peer(let peer): [Int32(peer)]
    }
  }

  /// Whether `route` leads to a group that has no replica on some member.
  func omitsMembers(_ route: Route) -> Bool {
    if case .group(let group) = route { groups[group].peers.count < members.count } else { false }
  }

  mutating func putAnswered(by peer: Int, isFull: Bool) {
    if peer == local { isLocalFull = isFull }
  }

  /// This is `mutating` only to avoid a copy of the table.
  mutating func omitsPreferredNode(_ group: Int) -> Bool {
    local >= 0 && !groups[group].peers.contains(local)
  }

  /// Returns the bit for `peer` in the bit masks with which `round` tracks the peers it has tried.
  /// Returns 0 if `peer` does not serve `route`, or if the routes have changed since the masks were
  /// built.
  func mask(of peer: Int, _ route: Route, _ round: RetryRound) -> UInt64 {
    guard round.routesVersion == version else { return 0 }
    guard let position = candidates(of: route).firstIndex(of: Int32(peer)) else { return 0 }
    return 1 << UInt64(position)
  }

  /// Returns the index in `candidates` of the peer to try next, or `nil` if all have been tried.
  /// `tried` and `avoided` have one bit for each element of `candidates`.
  mutating func nextCandidate(
    of route: Route, _ candidates: [Int32], tried: UInt64, avoided: UInt64,
    preference: Preference, _ peers: PeerTable, _ now: Instant
  ) -> Int? {
    let isFirstAttempt: Bool = tried == 0
    let tried: UInt64 = tried | avoided
    if preference.triesLocalFirst,
      let position = position(of: local, candidates, tried)
    {
      return position
    }
    switch route {
    case .holders(let group):
      for replica in groups[group].peers {
        if let position = position(of: replica, candidates, tried) { return position }
      }
    case .group(let group) where preference != .localOrRotating && preference != .rotating:
      if preference == .leader,
        let position = position(of: groups[group].leaderHint, candidates, tried)
      {
        return position
      }
      return Self.firstUntried(candidates, tried, from: 0) { Self.isAvailable($0, peers, now) }
        ?? Self.firstUntried(candidates, tried, from: 0) { _ in true }
    case .anyone:
      // Try the meta group's leader first because it has the newest cluster map.
      if let hint = groups.first?.leaderHint, let position = position(of: hint, candidates, tried) {
        return position
      }
    case .group, .peer, .unresolved: break
    }
    if isFirstAttempt { rotation &+= 1 }
    let start = candidates.isEmpty ? 0 : (rotation & Int.max) % candidates.count
    return Self.firstUntried(candidates, tried, from: start) {
      peers.isConnected($0) && Self.isAvailable($0, peers, now)
    }
      ?? Self.firstUntried(candidates, tried, from: start) { Self.isAvailable($0, peers, now) }
      ?? Self.firstUntried(candidates, tried, from: start) { _ in true }
  }

  private func position(of hint: Int32, _ candidates: [Int32], _ tried: UInt64) -> Int? {
    guard hint >= 0, let position = candidates.firstIndex(of: hint),
      tried >> UInt64(position) & 1 == 0
    else { return nil }
    return position
  }

  private static func isAvailable(_ peer: Int, _ peers: PeerTable, _ now: Instant) -> Bool {
    switch peers.availability(of: peer, now) {
    case .ready, .busy, .unconnected: true
    case .unavailable: false
    }
  }

  private static func firstUntried(
    _ candidates: [Int32], _ tried: UInt64, from start: Int, where suits: (Int) -> Bool
  ) -> Int? {
    for offset in candidates.indices {
      let position = (start + offset) % candidates.count
      if tried >> UInt64(position) & 1 == 0, suits(Int(candidates[position])) { return position }
    }
    return nil
  }
}
