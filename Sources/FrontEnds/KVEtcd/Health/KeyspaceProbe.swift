internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVLoop
internal import KVWire

/// Examines a port's keyspace under the node's own identity, because a probe has no credentials.
/// It reads no key, and never creates the keyspace.
struct KeyspaceProbe {
  let frontEnd: FrontEnd
  let keyspace: String
  let returned: ReturnedRevisions

  /// Returns the error of a read, or `nil` if it succeeds or the keyspace does not exist.
  func read(isSerializable: Bool, on loop: EventLoop) async -> EtcdError? {
    guard let client = client(on: loop) else {
      guard let state = await frontEnd.localNode.state() else { return .timedOut }
      return estimate(isSerializable: isSerializable, state.map, state.report)
    }
    let options = CallOptions(
      keyspace: keyspace, timeout: EtcdLimits.probeTimeout,
      consistency: isSerializable ? .stale : nil)
    let head: (CallOptions) async -> Outcome = { await client.perform(.history(.head), $0) }
    // Until the port has returned a revision, every replica is recent enough.
    let outcome =
      returned.mark.revision == 0
      ? await head(options)
      : await SerializableRead.run(options, after: returned, head: head, attempt: head)
    if case .applied(.history(let reply), _) = outcome {
      guard case .refused(let refusal) = reply.body else { return nil }
      return EtcdError(refusal)
    }
    if outcome.lacksKeyspace { return nil }
    // The client's own messages name addresses, which an anonymous caller must not learn.
    let error = EtcdError(outcome)
    return error.code == .unavailable && error != .noLeader ? .timedOut : error
  }

  /// Whether the node's own state suggests that the keyspace has a leader.
  func seesLeader() async -> Bool {
    guard let state = await frontEnd.localNode.state() else { return false }
    return estimate(isSerializable: false, state.map, state.report) == nil
  }

  /// Replaces the read on a node that cannot authenticate to the others. A node without a replica
  /// does not know the leader, and assumes one if it is connected to a majority of the replicas.
  func estimate(isSerializable: Bool, _ map: ClusterMap, _ report: NodeReport) -> EtcdError? {
    guard map.restore == nil else { return .timedOut }
    guard let descriptor = map.keyspace(named: keyspace) else { return nil }
    guard descriptor.hasHistory, let group = group(in: map) else {
      return EtcdError(.invalidArgument, descriptor.noHistoryMessage)
    }
    let reachable = [report.node] + report.peers.filter { $0.link == .connected }.map(\.node)
    let count = group.replicas.count(where: reachable.contains)
    if isSerializable { return count > 0 ? nil : .timedOut }
    guard let own = report.groups.first(where: { $0.group == group.id }) else {
      return count > group.replicas.count / 2 ? nil : .noLeader
    }
    return reachable.contains(own.leader) ? nil : .noLeader
  }

  /// Returns the relevant alarms of this node, and of the keyspace's replicas that respond.
  func alarms(on loop: EventLoop) async -> [EtcdAlarm] {
    guard let state = await frontEnd.localNode.state() else { return [] }
    let node = state.health.node
    let replicas = group(in: state.map)?.replicas ?? []
    var reports = [state.health]
    if let client = client(on: loop) {
      let options = CallOptions(timeout: EtcdLimits.alarmTimeout)
      await withTaskGroup(of: Outcome.self) { group in
        for other in replicas where other != node {
          group.addTask { await client.perform(.health(other), options) }
        }
        for await case .health(let report) in group { reports.append(report) }
      }
    }
    return EtcdAlarm.affecting(node, in: reports, replicas: replicas)
  }

  private func group(in map: ClusterMap) -> (id: GroupID, replicas: [NodeID])? {
    guard let partition = map.keyspace(named: keyspace)?.pinnedPartition else { return nil }
    let id = GroupID(partition: partition)
    return map.replicaSet(of: id).map { (id, $0.voters.map(\.node)) }
  }

  /// Returns `nil` if authentication is on and the node has no certificate.
  private func client(on loop: EventLoop) -> Client? {
    // The nodes check the age of this node's certificate when the client presents it.
    let own = CertificateIdentity(
      commonName: CertificateSubject.node(frontEnd.nodeID).commonName, issuedMilliseconds: .max)
    guard frontEnd.isAuthenticationOff || frontEnd.localNode.hasCertificate,
      let user = try? frontEnd.authenticate(
        nil, certificate: own, isConfidential: true,
        remote: "", action: "etcd")
    else { return nil }
    return try? frontEnd.client(for: user, on: loop)
  }
}
