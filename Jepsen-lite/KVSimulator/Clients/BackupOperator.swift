internal import KVBackup
import KVBase
import KVClientCore
import KVCommand
import KVLeaderless
import KVState
import KVWire

/// Takes one backup after another during the load, through a client of its own.
///
/// The operator sends the requests of `kvctl backup create`, and `BackupCut` decides whether to
/// accept a cut. It reads the views of all replicas and passes them to `BackupChecks`. Sometimes it
/// stalls between two phases or abandons an attempt, like a `kvctl` that is suspended or killed.
struct BackupOperator {
  private enum Phase: Equatable {
    case prepare, survey, hold, open, release
    case read(GroupID, Plane)
    case close
  }

  private struct Call {
    var id: CallID
    /// `nil` if the request goes to a group's leader.
    var node: NodeID?
    var action: BackupRequest.Action
  }

  private struct Attempt {
    let id: UInt64
    let timeout: TimeAmount
    /// The map before the cut, until the meta group's view has been read.
    var map: ClusterMap
    var phase = Phase.prepare
    var cut = BackupCut()
    var checks = BackupChecks()
    var calls: [Call] = []
    /// The views that the current phase has read.
    var views: [BackupChecks.View] = []

    var groups: [GroupID] { map.replicaSets.indices.map { GroupID(UInt32($0)) } }
    var hasAP: Bool { map.keyspaces.contains { $0.mode == .ap } }
  }

  let client: SimulatedClient
  private let nodes: [SimulatedNode]
  private var attempt: Attempt?

  init(_ client: SimulatedClient, nodes: [SimulatedNode]) {
    self.client = client
    self.nodes = nodes
  }

  // MARK: Events

  /// Sends the requests of the next phase, which may be the first one of a new attempt.
  mutating func act(_ world: World) {
    guard world.time < world.loadEnds else { return }
    guard var current = attempt ?? makeAttempt() else { return rest(world) }
    if current.phase == .hold { current.checks.willHold(world) }
    if current.phase == .release { current.checks.willRelease(world) }
    for (node, action) in Self.requests(of: current) { send(action, to: node, &current, world) }
    if current.phase == .release { current.cut.releases = [:] }
    if current.phase == .open { current.cut.apViews = [:] }
    current.views = []
    attempt = current
    if [.hold, .open, .release].contains(current.phase), client.random.chance(1, in: 48) {
      world.observer.counts.abandonedCuts += 1
      rest(world)
    } else if current.calls.isEmpty {
      endPhase(world)
    }
    run(world)
  }

  mutating func wake(_ world: World) {
    if client.wake(world) { run(world) }
  }

  mutating func receive(_ arrival: ClientArrival, _ world: World) {
    if client.receive(arrival, world) { run(world) }
  }

  private mutating func run(_ world: World) {
    while let outputs = client.executeSteps(world) {
      for completion in outputs.completions { complete(completion, world) }
      client.reuse(outputs)
    }
    client.scheduleWake(world)
  }

  // MARK: Requests

  /// The short timeout lets an attempt get past an unreachable node before the fault ends.
  private func makeAttempt() -> Attempt? {
    guard let map = nodes.newestMap, map.isBootstrapped, map.version >= .second else { return nil }
    let timeout = TimeAmount.milliseconds(client.random.chance(1, in: 4) ? 2_000 : 200)
    return Attempt(id: client.random.next(), timeout: timeout, map: map)
  }

  /// Forgets the attempt, and schedules the next one.
  private mutating func rest(_ world: World) {
    attempt = nil
    world.schedule(.backupOperatorStep, at: world.time + client.random.below(400_000_000))
  }

  private static func requests(of attempt: Attempt) -> [(NodeID?, BackupRequest.Action)] {
    let responders = attempt.cut.apViews.keys.sorted()
    switch attempt.phase {
    case .prepare, .release: return attempt.groups.map { (nil, .release($0)) }
    case .survey: return attempt.map.members.map { ($0.node, .renew) }
    case .hold: return attempt.groups.map { (nil, .hold($0)) }
    case .open: return attempt.hasAP ? responders.map { ($0, .open) } : []
    case .read(let group, let plane):
      let replicas = plane == .ap ? responders : attempt.map.replicaSet(of: group)?.nodes ?? []
      return replicas.map { ($0, .read(group, plane, from: nil)) }
    case .close: return attempt.map.members.map { ($0.node, .close) }
    }
  }

  private func send(
    _ action: BackupRequest.Action, to node: NodeID?, _ attempt: inout Attempt, _ world: World
  ) {
    let request = BackupRequest(attempt: attempt.id, action)
    let id = client.call(.backup(node, request), timeout: attempt.timeout, world)
    attempt.calls.append(Call(id: id, node: node, action: action))
  }

  // MARK: Replies

  private mutating func complete(_ completion: ClientOutputs.Completion, _ world: World) {
    guard var current = attempt,
      let at = current.calls.firstIndex(where: { $0.id == completion.call })
    else { return }
    let call = current.calls.remove(at: at)
    world.record(
      11, UInt64(client.process(lane: 0)), call.id.rawValue,
      "c\(client.index + 1) completes \(call.action) of backup \(current.id): "
        + "\(completion.outcome)")
    switch (call.action, call.node, completion.outcome) {
    case (.hold(let group), _, .applied(.done, let receipt)):
      current.cut.holds[group] = receipt.index
    case (.release(let group), _, .applied(.done, let receipt)):
      current.cut.releases[group] = receipt.index
    case (.renew, let node?, .backup(.replicas(let epochs))),
      (.open, let node?, .backup(.replicas(let epochs))):
      current.cut.apViews[node] = epochs
    case (.read(let group, let plane, _), let node?, .backup(.page(let state, let rows, let next))):
      Self.add(rows, state: state, of: node, to: &current.views, world)
      if let next { send(.read(group, plane, from: next), to: node, &current, world) }
    case (.read(_, let plane, _), let node?, _):
      current.views.removeAll { $0.node == node }
      if plane == .ap { current.cut.apViews[node] = nil }
    default: break
    }
    attempt = current
    if current.calls.isEmpty { endPhase(world) }
  }

  private static func add(
    _ rows: Bytes, state: Bytes, of node: NodeID, to views: inout [BackupChecks.View],
    _ world: World
  ) {
    guard let page = try? BackupPage(decoding: rows) else {
      return world.violate(.backup, "cannot decode a page from \(node)")
    }
    guard let at = views.firstIndex(where: { $0.node == node }) else {
      return views.append(BackupChecks.View(node: node, state: state, page: page))
    }
    // The state of the last page shows whether the view was replaced in the meantime.
    views[at].state = state
    for row in page.rows { views[at].page.append(row) }
  }

  private mutating func endPhase(_ world: World) {
    guard var current = attempt, current.phase != .close else { return rest(world) }
    do {
      current.phase = try FaultPlanting.with(nodes[0].plant) { try Self.advance(&current, world) }
      if current.phase == .close { world.observer.counts.acceptedCuts += 1 }
    } catch {
      if !(error is BackupCut.Problem) { world.violate(.backup, "cannot decode a view: \(error)") }
      world.observer.counts.invalidCuts += 1
      current.phase = .close
    }
    attempt = current
    let stalls = [.open, .release].contains(current.phase) && client.random.chance(1, in: 16)
    world.schedule(
      .backupOperatorStep, at: world.time + (stalls ? client.random.below(2_000_000_000) : 0))
  }

  /// Returns the next phase, or throws if the attempt has failed.
  private static func advance(_ attempt: inout Attempt, _ world: World) throws -> Phase {
    switch attempt.phase {
    case .prepare:
      guard attempt.cut.releases.count == attempt.groups.count else {
        throw BackupCut.Problem("a group is unavailable")
      }
      return .survey
    case .survey:
      for partition in attempt.groups.compactMap(\.partition) {
        _ = try attempt.cut.apSources(of: partition, in: attempt.map, allowsGap: false)
      }
      return .hold
    case .hold: return attempt.cut.holds.count == attempt.groups.count ? .open : .release
    case .open: return .release
    case .release:
      try attempt.cut.validate(groups: attempt.groups.count)
      attempt.checks.checkInstant(of: attempt.cut, world)
      return .read(.meta, .cp)
    case .read(let group, let plane):
      try checkViews(of: group, plane, &attempt, world)
      if plane == .cp, group != .meta, attempt.hasAP { return .read(group, .ap) }
      return attempt.groups.first { $0.rawValue > group.rawValue }.map { .read($0, .cp) } ?? .close
    case .close: return .close
    }
  }

  private static func checkViews(
    of group: GroupID, _ plane: Plane, _ attempt: inout Attempt, _ world: World
  ) throws {
    if plane == .ap, let partition = group.partition {
      _ = try attempt.cut.apSources(of: partition, in: attempt.map, allowsGap: false)
      return try attempt.checks.checkAP(attempt.views, partition, attempt.cut, attempt.map, world)
    }
    // A resent hold commits a second entry, at which a replica replaces its view.
    var held: [BackupChecks.View] = []
    for view in attempt.views {
      var state = ByteReader(view.state)
      guard try GroupMetaFormat.progress(from: &state).index == attempt.cut.holds[group] else {
        continue
      }
      if group == .meta { attempt.map = try ClusterMap(from: &state) }
      held.append(view)
    }
    guard let index = attempt.cut.holds[group], !held.isEmpty else {
      throw BackupCut.Problem("no replica delivered its view")
    }
    try BackupChecks.checkCP(held, group, at: index, world)
  }
}
