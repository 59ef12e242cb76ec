internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVText
internal import KVWire

/// Helpers shared by the commands that inspect the cluster or change the cluster map.
struct Administration {
  static let nodeArgument = Positional("ID", "node ID")
  static let zoneFlag = Flag(
    "zone", value: "NAME", isSetting: false,
    "the node's failure zone, such as a rack; replicas are spread across zones")
  /// A command with these two applies to one node or to a whole zone.
  static let selectedNode = Positional("ID", optional: true, "node ID")
  static let selectedZone = Flag(
    "zone", value: "ZONE", isSetting: false, "select all nodes of this zone instead of one node")
  static let lostFlag = Flag(
    "lost", isSetting: false,
    "declare the node's disk permanently lost, so that replica moves do not wait for the node")

  private static let pollInterval = Duration.milliseconds(250)
  /// If a status query takes longer than this, a node is probably stalled rather than stopped. A
  /// stopped node refuses the connection, so the query would have failed sooner.
  private static let hangTime = Duration.milliseconds(900)
  private static let longestStall = Duration.seconds(5)

  let context: Context

  init(_ context: Context) { self.context = context }

  /// Parses the positional argument at `index` as a node ID, such as `3` or `n3`.
  func node(at index: Int = 0) throws(UsageError) -> NodeID {
    try Self.node(context.positional(index) ?? "")
  }

  static func node(_ text: String) throws(UsageError) -> NodeID {
    guard let id = UInt16(text.hasPrefix("n") ? String(text.dropFirst()) : text), id > 0 else {
      throw UsageError("invalid node ID '\(text)': expected a number from 1 to 65535, such as 3")
    }
    return NodeID(UInt32(id))
  }

  /// Parses `selectedNode` and `selectedZone`.
  func selection() throws(UsageError) -> NodeSelection {
    let zone = context.settings.text("zone")
    guard (zone == nil) != (context.positional(0) == nil) else {
      throw UsageError("give either a node ID or --zone")
    }
    guard let zone else { return .node(try node()) }
    return .zone(zone)
  }

  /// Returns the selected nodes. Throws if a zone has none.
  static func nodes(_ selection: NodeSelection, _ status: ClusterStatus) throws(KVError) -> [NodeID]
  {
    let nodes = selection.nodes(in: status.view.map)
    if nodes.isEmpty, case .zone(let zone) = selection {
      throw KVError(
        .rejected, .notFound, "no node is in zone '\(zone.escaped)'; see 'kvctl members'")
    }
    return nodes
  }

  /// Returns the member record for a joining node, with the zone from `--zone`.
  func newMember(_ node: NodeID, address: String) throws(UsageError) -> MemberRecord {
    let zone = context.settings.text("zone") ?? ""
    try Self.checkLength(of: zone)
    try Self.checkLength(of: address)
    return MemberRecord(node: node, directoryID: 0, address: address, zone: zone)
  }

  static func checkLength(of name: String) throws(UsageError) {
    guard name.utf8.count > Limits.addressBytes else { return }
    throw UsageError("address or zone too long: the limit is \(Limits.addressBytes) bytes each")
  }

  /// Fetches the cluster map and every member's status report.
  ///
  /// The node that returns the map may not have applied a recent change yet. If a member reports a
  /// later epoch, the map is fetched again until it has reached that epoch. Throws if that takes
  /// longer than `--timeout`. With `allowsDenial`, a user who may not read the reports gets rows
  /// without them instead of an error.
  func status(allowsDenial: Bool = false) async throws -> ClusterStatus {
    var view = try await context.client.map(try context.options())
    let options = try ClusterCommands.statusOptions(context)
    func fetchRows(_ view: ClusterView) async throws -> [ClusterStatus.Row] {
      if allowsDenial { return await ClusterStatus.rows(view, context.client, options) }
      return try await ClusterStatus.permittedRows(view, context.client, options)
    }
    let rows = try await fetchRows(view)
    let newest = rows.compactMap { $0.report?.epoch }.max() ?? view.map.epoch
    guard view.map.epoch < newest else { return ClusterStatus(view: view, rows: rows) }
    let end = ContinuousClock.now + context.timeout
    while view.map.epoch < newest {
      guard ContinuousClock.now < end else {
        throw KVError(
          .rejected, .unavailable,
          "the cluster map is stale (epoch \(view.map.epoch), but another node has epoch"
            + " \(newest)); retry, or pass a different node in --endpoints")
      }
      try await Task.sleep(for: .milliseconds(20))
      view = try await context.client.map(try context.options())
    }
    return ClusterStatus(view: view, rows: try await fetchRows(view))
  }

  /// Returns the status for a decision that depends on which nodes are up. If a node seems to be
  /// stalled, polls for up to `longestStall` so that it is not mistaken for a dead node.
  func confirmedStatus(if isNeeded: (ClusterStatus) -> Bool = { _ in true }) async throws
    -> ClusterStatus
  {
    let began = ContinuousClock.now
    var latest = try await status()
    let hasHung = ContinuousClock.now - began > min(Self.hangTime, context.timeout / 2)
    guard !latest.unresponsive.isEmpty, hasHung, isNeeded(latest) else { return latest }
    _ = try await wait(Self.longestStall) {
      latest = $0
      return $0.unresponsive.isEmpty
    }
    return latest
  }

  /// Requests the health of the responding nodes concurrently. Nodes that fail are omitted.
  func health(of rows: [ClusterStatus.Row]) async throws -> [NodeID: HealthReport] {
    let options = try ClusterCommands.statusOptions(context)
    return await ClusterStatus.health(of: rows.compactMap(\.report?.node), context.client, options)
  }

  /// Polls the cluster status until `isDone` returns `true`. Returns `false` if `time` elapses
  /// first.
  func wait(_ time: Duration, until isDone: (ClusterStatus) -> Bool) async throws -> Bool {
    let end = ContinuousClock.now + time
    while !isDone(try await status()) {
      guard ContinuousClock.now < end else { return false }
      try await Task.sleep(for: Self.pollInterval)
    }
    return true
  }

  /// Applies `commands` to a copy of the cluster map and returns the replica moves that would
  /// result. Throws if the meta group would refuse a command.
  static func plan(_ commands: [MetaCommand], _ status: ClusterStatus) throws(KVError)
    -> PlanListing
  {
    var map = status.view.map
    for command in commands {
      // The meta group checks this too, but its refusal has no details.
      if case .replaceMember(let node, _) = command, case let count = map.soleCopies(on: node),
        count > 0
      {
        throw KVError(
          .rejected, .conditionFailed,
          "cannot declare the disk lost: node \(node.rawValue) has the only copy of"
            + " \(Measure.counted(count, "partition")). Start the node again, or restore the"
            + " cluster from a backup. If replicas are moving to the node, run 'kvctl moves abort'."
            + " A decrease to one replica cannot be aborted in its last stage")
      }
      if case .addMember(let new) = command, let problem = map.zoneProblem(ofJoining: new) {
        throw KVError(.rejected, .invalidArgument, problem)
      }
      if case .memberRefused(let refusal) = map.apply(command) { throw error(refusal) }
    }
    return PlanListing(status, after: map)
  }

  static func declaringDisksLost(of nodes: [NodeID], _ status: ClusterStatus) -> [MetaCommand] {
    nodes.map { .replaceMember($0, directoryID: status.view.map.member($0)?.directoryID ?? 0) }
  }

  /// Returns the commands that remove `nodes`. With `--lost`, they first declare their disks lost.
  /// Returns the nodes that `members remove` applies to. The running nodes of a lost zone that have
  /// no replica yet are its successors.
  func leavers(_ selection: NodeSelection, _ status: ClusterStatus) throws(KVError) -> [NodeID] {
    let nodes: [NodeID] = try Self.nodes(selection, status)
    guard case .zone = selection, context.settings.isOn("lost") else { return nodes }
    let lost: [NodeID] = nodes.filter { node in
      status.report(of: node) == nil
        || status.view.map.replicaSets.dropFirst().contains { $0.nodes.contains(node) }
    }
    return lost.isEmpty ? nodes : lost
  }

  func removing(_ nodes: [NodeID], _ status: ClusterStatus) -> [MetaCommand] {
    (context.settings.isOn("lost") ? Self.declaringDisksLost(of: nodes, status) : [])
      + nodes.map { .removeMember($0) }
  }

  func change(_ command: MetaCommand) async throws {
    switch await context.client.perform(.changeMembers(command), try context.options()) {
    case .applied(.done, _): return
    case .applied(.memberRefused(let refusal), _): throw Self.error(refusal)
    case let outcome: throw KVError(outcome)
    }
  }

  private static func error(_ refusal: MemberRefusal) -> KVError {
    KVError(.rejected, refusal == .unknown ? .notFound : .conditionFailed, refusal.text)
  }

  @discardableResult
  func show(_ listing: some ClusterListing) -> ExitCode {
    Console.out(
      context.form == .json ? listing.json().line + "\n" : listing.text(width: Console.outputWidth))
    return .ok
  }

  /// Prints the confirmation of a change and returns the success exit code.
  func done(_ sentences: String...) -> ExitCode {
    Console.out(
      context.form == .json
        ? "{\"done\":true}\n" : TextLayout.sentences(sentences.filter { !$0.isEmpty }, width: 80))
    return .ok
  }
}
