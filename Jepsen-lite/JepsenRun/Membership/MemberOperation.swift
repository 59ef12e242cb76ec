internal import JepsenCluster
internal import JepsenFaults
internal import JepsenSupport

/// Performs one membership change as an operator would, and waits until it is complete.
///
/// Requests are retried until the deadline because other faults are active at the same time. The
/// change took effect if at least one replica moved, and both the cluster map and the node itself
/// show the result.
struct MemberOperation {
  /// How long the other zones must serve alone before a lost zone is replaced.
  private static let zoneOutage = Duration.seconds(5)

  private let change: MemberChange
  private let cluster: LocalCluster
  private let deadline: ContinuousClock.Instant

  init(
    _ change: MemberChange, on cluster: LocalCluster,
    within limit: Duration = HarnessLimits.memberChange
  ) {
    self.change = change
    self.cluster = cluster
    deadline = .now + limit
  }

  private var node: ClusterNode { cluster.node(change.node) }

  func execute() async -> FaultEffect {
    let nodes = change.kind == .replicate ? [] : [change.node]
    var effect = FaultEffect(what: "\(change)", nodes: nodes, proof: "", tookEffect: false)
    do {
      guard let control = cluster.system?.memberControl else {
        throw ClusterFailure("the system under test does not support membership changes")
      }
      let before = try await waitUntilStable(control) { _ in true }
      if change.kind == .replaceZone { effect.nodes = victims(before).map(\.number) }
      let proof =
        switch change.kind {
        case .join: try await join([node], control, before)
        case .remove: try await remove(control)
        case .replace, .replaceZone: try await replace(control, before)
        case .replicate: try await replicate(control)
        }
      let after = try await waitUntilStable(control) { _ in true }
      effect.proof =
        "\(proof); \(after.moves - before.moves) replica moves, cluster map epoch "
        + "\(before.epoch) to \(after.epoch); replicas per node before: \(before.replicaCounts); "
        + "after: \(after.replicaCounts)"
      effect.tookEffect = after.moves > before.moves
    } catch {
      effect.proof = "did not complete: \(error)"
    }
    return effect
  }

  private func join(_ nodes: [ClusterNode], _ control: any MemberControl, _ before: MemberView)
    async throws -> String
  {
    for node in nodes {
      control.admit(node.number)
      node.allow(membershipExits: control.exitsAfterFailedJoin)
      node.isPresent = true
      try await cluster.launch(node)
    }
    let proofs = try await retry {
      for node in nodes where node.didExitForMembership { try await cluster.launch(node) }
      let view = await control.view()
      var proofs: [String] = []
      for number in nodes.map(\.number) {
        guard let view, view.isStable, let member = view.members[number], member.replicas > 0,
          ![0, before.members[number]?.directoryID].contains(member.directoryID)
        else { throw Self.unstableMapError(view) }
        guard await control.replicas(on: number) == member.replicas else {
          throw ClusterFailure(
            "n\(number) does not report the replica count that the cluster map assigns "
              + "to it (\(member.replicas))")
        }
        proofs.append("n\(number) started empty and now reports \(member.replicas) replicas")
      }
      return proofs
    }
    for node in nodes { node.allow(membershipExits: []) }
    return proofs.joined(separator: ", ")
  }

  private func remove(_ control: any MemberControl) async throws -> String {
    node.allow(membershipExits: control.exitsAfterRemoval)
    try await retry {
      // Check the membership first, because an earlier removal request may have succeeded even
      // though its response was lost.
      if await control.view()?.members[node.number] != nil { try await control.remove(node.number) }
    }
    _ = try await waitUntilStable(control) { $0.members[node.number] == nil }
    control.dismiss(node.number)
    defer { node.isPresent = false }
    try await retry {
      guard node.didExitForMembership else {
        throw ClusterFailure("n\(node.number) has not exited")
      }
    }
    return "n\(node.number) was removed from the cluster map and exited on its own"
  }

  /// Returns the nodes whose disks a replacement erases.
  private func victims(_ view: MemberView) -> [ClusterNode] {
    guard let zone = view.members[node.number]?.zone else { return [] }
    guard change.kind == .replaceZone else { return [node] }
    return view.members.filter { $1.zone == zone }.keys.sorted().map { cluster.node($0) }
  }

  private func replace(_ control: any MemberControl, _ before: MemberView) async throws -> String {
    let nodes = victims(before)
    guard !nodes.isEmpty else { throw Self.unstableMapError(before) }
    for node in nodes { node.isPresent = false }
    _ = await FaultInjection.terminate(nodes)
    for node in nodes {
      // Clear the fault library's undo journal, so that a later simulated power loss cannot restore
      // the erased files.
      if let faults = node.faults { _ = try PowerLoss.apply(faults, mode: .loseAll, seed: 0) }
      let directory = cluster.layout.directory(of: node.number)
      for name in Scratch.names(in: directory) { Scratch.remove("\(directory)/\(name)") }
    }
    if change.kind == .replaceZone { try await Task.sleep(for: Self.zoneOutage) }
    for node in nodes {
      let lost = before.members[node.number]?.directoryID ?? 0
      try await retry { try await control.declareLost(directoryID: lost, of: node.number) }
    }
    return "killed, erased and replaced; \(try await join(nodes, control, before))"
  }

  private func replicate(_ control: any MemberControl) async throws -> String {
    try await retry { try await control.setReplication(change.factor) }
    _ = try await waitUntilStable(control) { $0.replicasPerPartition == [change.factor] }
    return "every partition has \(change.factor) replicas"
  }

  // MARK: Waiting

  private func waitUntilStable(
    _ control: any MemberControl, where holds: (MemberView) -> Bool
  ) async throws -> MemberView {
    try await retry {
      let view = await control.view()
      guard let view, view.isStable, holds(view) else { throw Self.unstableMapError(view) }
      return view
    }
  }

  private static func unstableMapError(_ view: MemberView?) -> ClusterFailure {
    ClusterFailure(
      view.map {
        "the cluster map has not reached the expected state (epoch \($0.epoch); "
          + "replicas per node: \($0.replicaCounts))"
      }
        ?? "can't read the cluster map")
  }

  /// Retries `attempt` until it succeeds. Throws the last error if the deadline passes, the task is
  /// cancelled or a node exits unexpectedly.
  private func retry<Value>(_ attempt: () async throws -> Value) async throws -> Value {
    while true {
      do {
        return try await attempt()
      } catch {
        guard .now < deadline, !Task.isCancelled, cluster.unexpectedExits().isEmpty else {
          throw error
        }
      }
      try? await Task.sleep(for: HarnessLimits.poll)
    }
  }
}

extension MemberView {
  /// The number of replicas on each node, formatted as `n1 24, n2 24`.
  fileprivate var replicaCounts: String {
    members.sorted { $0.key < $1.key }.map { "n\($0) \($1.replicas)" }.joined(separator: ", ")
  }
}
