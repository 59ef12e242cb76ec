internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Decides whether this node may participate in a cluster.
///
/// **Why admission is needed.** Raft assumes that a replica never forgets anything. A node that
/// lost its disk has forgotten its votes and acknowledgements, and must not vote again under the
/// same ID. It differs from a new node only in its data directory ID, a random number that the
/// cluster map records. A node without replicas therefore asks its peers before it creates any. Its
/// state goes from `asking` to `forming` (it creates its meta group replica, once) to `admitted`. A
/// node that holds replicas starts as admitted, whether or not it has voted: it was admitted
/// before, and its disk still holds its durable state.
///
/// **Who admits a node.** Every peer reports its `BootstrapState` in HELLO. A peer that is `empty`
/// (no replicas) or `initialized` (its meta group replica has entered no term) knows of no cluster
/// and *vouches* for the node. With `m` meta group voters and a majority of `q`, the node is
/// admitted when `m − q + 1` other voters vouch (two of three, three of five). Vouching does not
/// admit a node that is joining an existing cluster.
///
/// A peer is `active` once it has entered a term or knows its cluster. An active peer decides
/// alone. It admits the node only in one of two cases:
/// - Its cluster map has exactly this data directory ID.
/// - Its map is bootstrapped, has no other directory ID for the node, and includes everything that
///   was committed when the peer first saw this directory. Any registration of an earlier
///   directory, and anything that directory acknowledged, was committed before then. (As with a
///   read, following a leader is not enough: the leader may be long gone, or the follower may lag.)
///
/// An active peer that can neither admit nor reject the node yet responds with `cannotValidateYet`
/// and is asked again.
///
/// **Liveness: every node is admitted if no disk was lost.** A replica sends nothing before the
/// record that creates it is durable (`UnsyncedMessages`), and a term starts only with pre-votes
/// from a majority. So if any voter is active, `q` voters durably hold replicas, regardless of
/// crashes. These voters need no admission, so they elect a leader, commit the first map, and
/// decide on the other nodes. If no voter is active, every voter vouches. Only the meta group
/// matters here, because partition replicas are created after the map exists (`makeReplicas`).
///
/// **Safety: a node with a lost disk is not admitted.** Suppose that X lost its disk after it voted
/// or acknowledged, that it returned empty, and that no other disk is lost.
/// - *Partition groups.* X had a partition replica only after a committed entry put its directory
///   ID in the map. Any peer that is able to decide has applied that entry and rejects X.
/// - *Vouching.* If the meta group had a leader before X returned, `q − 1` voters other than X
///   entered that leader's term and do not vouch. The remaining voters are one too few. So X is
///   admitted only if it has acknowledged nothing. It may have voted for a candidate C that was not
///   elected. C is active and does not vouch. With three voters both others must vouch, so X stays
///   out. With four or more, the rest may suffice. X could then vote for another candidate in the
///   same term and cause two leaders of the meta group in that term. This requires that C is cut
///   off from X, is still a candidate in that term (one election timeout at most), and receives the
///   vote of a vouching node in that term. The disk must therefore be lost and replaced within one
///   election timeout of a new cluster's first vote. No client has received a reply by then. Only
///   the first version of the map is at stake, and two such versions have different cluster IDs, so
///   their nodes reject each other.
/// - *An active peer whose map has no directory ID for X yet.* That peer follows a leader that has
///   committed in its term without X. A majority is in that term and holds all committed entries,
///   so X's votes in earlier terms and its lost entries decide nothing. Only entries that X
///   acknowledged to this leader before X was registered (one maintenance interval) could be
///   miscounted.
///
/// The liveness argument relies on the first `q` voters that hold replicas. If one of them loses
/// its disk while the cluster is still bootstrapping, the cluster cannot recover by itself. The
/// node then logs instructions for the operator (`advice`).
struct BootstrapProtocol: Sendable {
  private struct Inquiry: Sendable {
    /// Peers that know of no existing cluster, and when each was last asked. If enough of them are
    /// meta group voters, this node bootstraps a new cluster, unless it was started to join one.
    var unaware: [(node: NodeID, requestedAt: Instant)] = []
    /// Peers that already take part in a cluster but cannot tell yet whether this node may join it.
    var undecided: [NodeID] = []
    /// When bootstrap became stuck: every peer is in `unaware` or `undecided`, and at least one is
    /// in `undecided`. `nil` if bootstrap is not stuck.
    var stuckSince: Instant?
    var hasAdvised = false
  }

  private enum State: Sendable {
    case asking(Inquiry)
    case forming
    case admitted
  }

  /// How long bootstrap must be stuck before the node logs advice for the operator. A cluster that
  /// has a leader decides within a second.
  private static let adviceDelay = TimeAmount.seconds(10)
  /// Interval between repeated admission requests to a peer that knew of no cluster. The peer may
  /// have joined one since, and can then admit or reject this node.
  private static let queryInterval = TimeAmount.seconds(1)

  private let configuration: NodeConfiguration
  private let others: [NodeID]
  /// The voters of the meta group.
  private let voters: [NodeID]
  private var state: State
  /// Whether this node's partition replicas have been created.
  private(set) var holdsPartitions: Bool

  /// - Parameter groups: The groups that the node has replicas of.
  init(_ configuration: NodeConfiguration, holds groups: [GroupID]) {
    self.configuration = configuration
    holdsPartitions = groups.contains { $0 != .meta }
    let members = configuration.members.map(\.node)
    others = members.filter { $0 != configuration.node }
    voters = Array(members.prefix(MapLimits.metaVoters))
    state =
      if !groups.isEmpty { .admitted } else if others.isEmpty { .forming } else {
        HostFault.formsWithoutAsking.isPlanted ? .forming : .asking(Inquiry())
      }
  }

  var isAdmitted: Bool {
    if case .admitted = state { true } else { false }
  }

  /// Describes which nodes must run before this node can be admitted.
  var admissionRule: String {
    guard configuration.joining == nil else {
      return "this node is new and must contact enough peers before it can participate"
    }
    let needed = vouchersNeeded + 1
    let founders = others.count + 1
    let among = voters.count == founders ? "the \(founders)" : "the first \(voters.count)"
    return "a new cluster starts only when "
      + (needed == founders ? "all \(founders)" : "\(needed) of \(among)")
      + " founders in --peers are running"
  }

  /// The number `m − q + 1` of the type comment.
  private var vouchersNeeded: Int { voters.count - voters.count / 2 }

  /// Records that `peer` accepted this node's HELLO, and admits this node if that is sufficient.
  mutating func peerAccepted(
    _ peer: NodeID, _ bootstrapState: Hello.BootstrapState, now: Instant,
    _ outputs: inout NodeOutputs
  ) {
    guard case .asking(var inquiry) = state else { return }
    inquiry.undecided.removeAll { $0 == peer }
    let isJudge = bootstrapState == .active
    if !isJudge {
      inquiry.unaware.removeAll { $0.node == peer }
      inquiry.unaware.append((peer, now))
    }
    let vouchers = inquiry.unaware.count { voters.contains($0.node) }
    guard isJudge || configuration.joining == nil && vouchers >= vouchersNeeded else {
      state = .asking(inquiry)
      return
    }
    state = .forming
    outputs.events.append(
      .note(
        .info,
        isJudge
          ? "node \(peer.rawValue) accepted this node into the existing cluster: this node's "
            + "ID is not registered with a different data directory"
          : "no peer knows of an existing cluster: bootstrapping a new one"))
  }

  /// Records that `peer` already takes part in a cluster but cannot tell yet whether this node may
  /// join.
  mutating func decisionDeferred(by peer: NodeID) {
    guard case .asking(var inquiry) = state, !inquiry.undecided.contains(peer) else { return }
    inquiry.unaware.removeAll { $0.node == peer }
    inquiry.undecided.append(peer)
    state = .asking(inquiry)
  }

  /// Logs advice for the operator, once, if bootstrap has been stuck for `adviceDelay`. See
  /// `Inquiry.stuckSince`.
  mutating func tick(now: Instant, _ outputs: inout NodeOutputs) {
    guard case .asking(var inquiry) = state, !inquiry.hasAdvised else { return }
    let isStuck =
      !inquiry.undecided.isEmpty
      && others.allSatisfy { other in
        inquiry.undecided.contains(other) || inquiry.unaware.contains { $0.node == other }
      }
    inquiry.stuckSince = isStuck ? inquiry.stuckSince ?? now : nil
    if let since = inquiry.stuckSince, now - since >= Self.adviceDelay {
      inquiry.hasAdvised = true
      outputs.events.append(.note(.warning, Self.advice(undecided: inquiry.undecided)))
    }
    state = .asking(inquiry)
  }

  /// Returns the next peer to ask for admission again, and records the request. Peers that knew of
  /// no cluster are asked in turn, each at most once per `queryInterval`. Returns `nil` if none is
  /// due.
  mutating func nextPeerToQuery(now: Instant) -> NodeID? {
    guard case .asking(var inquiry) = state, let oldest = inquiry.unaware.first,
      now - oldest.requestedAt >= Self.queryInterval
    else { return nil }
    inquiry.unaware.removeFirst()
    inquiry.unaware.append((oldest.node, now))
    state = .asking(inquiry)
    return oldest.node
  }

  /// Whether `peer` knew of no cluster when it last responded. Such a peer is asked again
  /// periodically.
  func isUnaware(_ peer: NodeID) -> Bool {
    guard case .asking(let inquiry) = state else { return false }
    return inquiry.unaware.contains { $0.node == peer }
  }

  private static func advice(undecided: [NodeID]) -> String {
    let names = undecided.sorted().map { "\($0.rawValue)" }.joined(separator: ", ")
    return "bootstrap is stuck: the cluster can't elect a leader or accept this node. All nodes "
      + "respond, but a majority of them no longer have their original data directories. "
      + "Bootstrap can't restart by itself, because these nodes have already taken part in an "
      + "election: \(names). \(DirectoryAdvice.lostVotes)"
  }

  // MARK: Replicas

  /// Creates the node's meta group replica once the node may join. Returns true exactly once, when
  /// it does so.
  mutating func admitIfReady(_ workerInputs: inout [WorkerInput]) -> Bool {
    guard case .forming = state else { return false }
    state = .admitted
    workerInputs.append(.admitted)
    if let id = configuration.joining?.replica {
      // The replica starts empty. The meta group's leader sends it the contents and the list of
      // voters.
      let empty = ReplicaSet(epoch: Epoch(0), voters: [], learners: [id])
      workerInputs.append(.addReplica(.meta, id, empty))
      return true
    }
    if let set = Bootstrap.replicaSets(configuration).first,
      let id = set.replica(on: configuration.node)
    {
      workerInputs.append(.addReplica(.meta, id, set))
    }
    return true
  }

  /// Creates this node's partition replicas, once, as soon as the cluster map lists the node's data
  /// directory ID. The node thus cannot vote in a partition before its disk is registered, so a
  /// later loss of that disk is always detected. All replicas are created in one log batch, so a
  /// crash leaves all of them or none.
  mutating func makeReplicas(_ map: ClusterMap, _ workerInputs: inout [WorkerInput]) {
    guard !holdsPartitions, map.isBootstrapped,
      map.member(configuration.node)?.directoryID == configuration.directoryID
    else { return }
    holdsPartitions = true
    for (group, set) in map.replicaSets.enumerated() where group > 0 {
      // Do not recreate replicas that were on a lost disk. A replica move restores them.
      guard let id = set.replica(on: configuration.node),
        map.member(configuration.node)?.hasLost(id) == false
          || HostFault.lostReplicasMadeAnew.isPlanted
      else { continue }
      workerInputs.append(.addReplica(GroupID(UInt32(group)), id, set))
    }
  }
}
