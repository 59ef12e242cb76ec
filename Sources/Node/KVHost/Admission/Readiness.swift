internal import KVBase
internal import KVCommand
internal import KVLink
internal import KVNodeContract
internal import KVWire

/// Decides from the responses of peers whether this node may run its replicas. A new node needs
/// admission (`BootstrapProtocol`), a restarted node waits for its peers' checks (`Participation`),
/// and a final rejection stops the node. `StartupMonitor` describes the reason for a wait.
struct Readiness: Sendable {
  /// The cluster has removed or rejected this node.
  typealias Ban = (reason: String, cause: Participation.FenceCause)

  private(set) var bootstrap: BootstrapProtocol
  private(set) var participation: Participation
  private var startup = StartupMonitor()

  init(_ configuration: NodeConfiguration, recovery: NodeRecovery) {
    bootstrap = BootstrapProtocol(configuration, holds: recovery.groups.map(\.group))
    participation = Participation(
      waitsForPeers: !recovery.isBlank && configuration.lineage.starts.count > 0)
  }

  var waitsFor: String { startup.text }
  mutating func mapChanged() { startup.mayHaveChanged() }
  mutating func peerRemoved(_ node: NodeID) { startup.clear(node) }

  mutating func makeReplicas(_ map: ClusterMap, _ workerInputs: inout [WorkerInput]) {
    bootstrap.makeReplicas(map, &workerInputs)
  }

  mutating func startIfReady(
    _ peers: borrowing PeerDirectory, now: Instant, _ workerInputs: inout [WorkerInput]
  ) {
    if participation.startIfReady(peers, now: now) { workerInputs.append(.admitted) }
  }

  /// Advances admission and updates the wait reason. Returns the peer to ask for admission again,
  /// if one is due, because a peer may have joined a cluster since its last response.
  mutating func tick(
    _ peers: borrowing PeerDirectory, _ map: borrowing ClusterMap, now: Instant,
    _ workerInputs: inout [WorkerInput], _ outputs: inout NodeOutputs
  ) -> NodeID? {
    if bootstrap.admitIfReady(&workerInputs) { startup.mayHaveChanged() }
    if startup.isStale {
      let hasChanged = startup.update(bootstrap, map, unreachable: peers.unreachable, now: now)
      if hasChanged { workerInputs.append(.waiting(for: startup.text)) }
    }
    startup.tick(now: now, &outputs)
    bootstrap.tick(now: now, &outputs)
    return bootstrap.nextPeerToQuery(now: now)
  }

  mutating func linkOpened(
    to node: NodeID, _ state: Hello.BootstrapState, now: Instant, _ outputs: inout NodeOutputs
  ) {
    let isReportable = !bootstrap.isUnaware(node)
    bootstrap.peerAccepted(node, state, now: now, &outputs)
    if isReportable { outputs.events.append(.peer(node, connected: true)) }
    startup.mayHaveChanged()
    startup.clear(node)
    participation.peerChecked(node, hasAccepted: true)
  }

  /// Records why the link to `node` ended. Returns a ban if this node must be fenced.
  mutating func linkEnded(
    to node: NodeID, at address: String, _ end: LinkEnd, because: String?,
    _ membership: borrowing Membership, _ outputs: inout NodeOutputs
  ) -> Ban? {
    if end.wasReady { outputs.events.append(.peer(node, connected: false)) }
    startup.mayHaveChanged()
    var severity = NodeEvent.Severity.warning
    if case .goaway(let goaway) = end.cause, goaway.reason == .cannotValidateYet {
      bootstrap.decisionDeferred(by: node)
      // Log at info level only, because the peer is asked again and usually accepts shortly.
      severity = .info
    } else {
      participation.peerChecked(node, hasAccepted: false)
    }
    guard let warning = startup.ended(end, node, at: address, because: because) else { return nil }
    guard case .goaway(let goaway) = end.cause, goaway.reason.isFinal else {
      outputs.events.append(.note(severity, warning))
      return nil
    }
    // The rejection is final, so retrying is pointless and the node must stop.
    guard membership.bootstrapState == .active else {
      outputs.fatal = warning
      return nil
    }
    if goaway.reason == .rolledBack { return (warning, .rolledBack) }
    let hasLeft = goaway.reason == .notAMember && membership.hasMovedAllData
    return (warning, hasLeft ? .left : .declaredLost)
  }

  /// Fences this node, which serves no further requests and then exits. Returns the reason to
  /// record on disk, if any.
  mutating func fence(
    _ ban: Ban, knowsCluster: Bool, now: Instant, _ workerInputs: inout [WorkerInput]
  ) -> String? {
    guard !participation.isFenced else { return nil }
    let reason =
      !knowsCluster || ban.cause == .left
      ? ban.reason : "\(ban.reason). \(DirectoryAdvice.setAside)"
    participation.fence(because: reason, ban.cause, now: now)
    workerInputs.append(.fenced)
    // Record the ban only if the node knows its cluster ID. Otherwise it may merely have been
    // started with the wrong `--peers`.
    return knowsCluster ? reason : nil
  }
}
