internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVMoves
internal import KVText
internal import KVWire

/// The `kvctl members` subcommands `add`, `remove`, `replace`, `zone`, `drain` and `undrain`.
enum MemberChanges {
  static let all: [Subcommand] = [add, remove, replace, zone, drain, undrain]

  static let forceFlag = Flag(
    "force", isSetting: false, "make the change even if a safety check fails")
  static let zoneArgument = Positional("ZONE", "the node's new zone")
  private static let lostMajorityNote =
    "With --force, declaring a disk lost can destroy a group's majority although another copy"
    + " survives, for example with replication factor 2. The group's cp data then stays"
    + " unavailable, and its move never finishes."

  static let add = Kvctl.command(
    "members add", "reserve an ID for a node that will join",
    examples: [("kvctl members add 4 127.0.0.1:7404", "register node 4 at this address")],
    positionals: [
      Administration.nodeArgument,
      Positional("HOST:PORT", "address at which the other nodes reach the node"),
    ],
    flags: [Administration.zoneFlag],
    notes: [
      "This command is optional, because a node started with 'kvnode --join' registers itself. No"
        + " replicas move until the node has joined."
    ]
  ) { context in
    let cluster = Administration(context)
    let node = try cluster.node()
    let typed = context.positional(1) ?? ""
    let address: String
    do { address = try Endpoint.address(typed) } catch {
      throw UsageError("invalid address '\(typed)': it \(error)")
    }
    let status = try await cluster.status()
    if let other = status.view.map.members.first(where: {
      $0.address == address && $0.node != node && !$0.isLeaving
    }) {
      throw KVError(
        .rejected, .conditionFailed,
        "\(address) is already the address of node \(other.node.rawValue)")
    }
    try await cluster.change(.addMember(try cluster.newMember(node, address: address)))
    let contact = Self.contact(for: node, status)
    return cluster.done(
      "Node \(node.rawValue) is expected to join. Start it with an empty --data-dir:",
      "kvnode --id \(node.rawValue) --listen \(address.shellWord) --join \(contact)")
  }

  static let remove = Kvctl.command(
    "members remove", "move a node's replicas to other nodes, then remove it",
    examples: [
      ("kvctl members remove 3", "remove node 3"),
      ("kvctl members remove 3 --lost", "remove a node that is permanently down"),
      ("kvctl members remove --zone east --lost", "remove a zone that is permanently down"),
    ], positionals: [Administration.selectedNode],
    flags: [Administration.selectedZone, Administration.lostFlag, forceFlag],
    notes: [
      "The node's process exits once it has no more replicas or held writes. Use 'kvctl plan leave'"
        + " to preview the moves and 'kvctl members undrain' to cancel the removal.",
      "Once the node has left, its certificates are revoked. To use its ID again, issue a new one"
        + " after that. This needs cluster version 6.",
      "The command fails with exit code 4 if the removal is unsafe: a Raft group would lack a"
        + " majority of live replicas, too few nodes would remain for the current number of"
        + " replicas, or a partition would no longer survive the loss of a zone. Even with"
        + " --force, --lost is refused if the node has the only copy of a partition.",
      lostMajorityNote,
    ]
  ) { context in
    let cluster = Administration(context)
    let selection = try cluster.selection()
    let status = try await changeableStatus(cluster)
    let nodes = try cluster.leavers(selection, status)
    let commands = cluster.removing(nodes, status)
    // The plan comes first, because `--force` does not override its errors.
    let plan = try Administration.plan(commands, status)
    if context.settings.isOn("lost") { try refuse(objectionIfRunning(nodes, status), context) }
    try refuse(plan.objection, context)
    for command in commands { try await cluster.change(command) }
    for warning in plan.heldWriteWarnings { Console.err(warning) }
    let next =
      context.settings.isOn("lost")
      ? "Its replicas will be rebuilt on the other nodes"
      : "Its replicas will move to the other nodes, and then it will exit"
    return cluster.done(
      "\(subject(selection)) is leaving. \(next). Run 'kvctl moves' to see the progress.",
      plan.blockedMoveAdvice(for: status.unresponsive).joined(separator: " "),
      status.view.map.movePolicy.isPaused ? "Moves are paused; run 'kvctl moves resume'." : "")
  }

  static let replace = Kvctl.command(
    "members replace", "declare a node's disk lost, so that the node can rejoin",
    examples: [
      ("kvctl members replace 3", "let node 3 rejoin with a new disk"),
      ("kvctl members replace --zone east", "let all nodes of zone east rejoin with new disks"),
    ], positionals: [Administration.selectedNode], flags: [Administration.selectedZone, forceFlag],
    notes: [
      "After this command, start the node with an empty --data-dir and with --join set to another"
        + " node's address. The old data directory can never rejoin. If the replacement node has a"
        + " different ID, do not use this command: let the new node join, then run 'kvctl members"
        + " remove OLD_ID --lost'.",
      "The command fails with exit code 4 if the node is still running on the old disk, or if a"
        + " group would lack a majority of live replicas. Even with --force, it is refused if the"
        + " node has the only copy of a partition.",
      lostMajorityNote,
    ]
  ) { context in
    let cluster = Administration(context)
    let selection = try cluster.selection()
    let status = try await changeableStatus(cluster)
    let nodes = try Administration.nodes(selection, status)
    let commands = Administration.declaringDisksLost(of: nodes, status)
    let plan = try Administration.plan(commands, status)
    try refuse(objectionIfRunning(nodes, status), context)
    try refuse(plan.objection, context)
    for command in commands { try await cluster.change(command) }
    for warning in plan.heldWriteWarnings { Console.err(warning) }
    let steps = nodes.map { node in
      "The disk of node \(node.rawValue) is declared lost. Start the node with --id"
        + " \(node.rawValue), an empty --data-dir, and --join \(contact(for: node, status))."
    }
    return cluster.done(steps.joined(separator: " "))
  }

  static let zone = Kvctl.command(
    "members zone", "change a node's zone",
    examples: [("kvctl members zone 3 east", "put node 3 in zone east")],
    positionals: [Administration.nodeArgument, zoneArgument],
    notes: [
      "Replicas then move until every partition is spread over the zones again. Use 'kvctl plan"
        + " zone' to preview the moves. To change several nodes, pause the moves first.",
      "A node that was started with another zone raises the alarm zone_mismatch until you correct"
        + " its setting and restart it. This command needs cluster version 6.",
    ]
  ) { context in
    let cluster = Administration(context)
    let node = try cluster.node()
    let zone = try newZone(context)
    let status = try await cluster.status()
    guard status.view.map.version >= .sixth else {
      throw KVError(
        .rejected, .conditionFailed, TransactionRefusal.text(needing: .sixth, for: "a zone change"))
    }
    let plan = try Administration.plan([.setZone(node, zone)], status)
    try await cluster.change(.setZone(node, zone))
    // The zone states where the node really is, so a lower tolerance is no reason to refuse it.
    if let objection = plan.objection { Console.err("Warning: \(objection).") }
    return cluster.done(
      "Node \(node.rawValue) is in zone \(zone.escaped). Run 'kvctl moves' to see the progress.",
      "If the node's settings name another zone, correct them and restart it.",
      status.view.map.movePolicy.isPaused ? "Moves are paused; run 'kvctl moves resume'." : "")
  }

  static let drain = Kvctl.command(
    "members drain", "transfer leadership away from a node before stopping it",
    examples: [
      ("kvctl members drain 3", "wait until node 3 leads no groups"),
      ("kvctl members drain --zone east", "wait until no node of zone east leads a group"),
    ], positionals: [Administration.selectedNode],
    flags: [Administration.selectedZone, LeaderCommands.waitFlag, forceFlag],
    notes: [
      "The node keeps its replicas and continues to vote. It stays drained across restarts until"
        + " you run 'kvctl members undrain'.",
      "The command fails with exit code 4 if stopping the node would leave a Raft group without a"
        + " majority. This check treats nodes that are already drained as stopped.",
    ]
  ) { context in
    let cluster = Administration(context)
    let selection = try cluster.selection()
    let wait = try context.settings.duration("wait") ?? .zero
    let status = try await changeableStatus(cluster)
    let nodes = try Administration.nodes(selection, status)
    try refuse(PlanListing.objection(toDraining: nodes, status), context)
    for node in staying(selection, status) { try await cluster.change(.drainMember(node)) }
    let hasMoved = try await cluster.wait(wait) { latest in
      !latest.leaders.compactMap(\.self).contains(where: nodes.contains)
    }
    guard hasMoved else {
      return LeaderCommands.reportTransferTimeout(
        "\(name(selection)) is drained but still leads some groups")
    }
    return cluster.done(
      "\(subject(selection)) leads nothing now. Run 'kvctl members undrain \(argument(selection))'"
        + " to let it lead again."
    )
  }

  static let undrain = Kvctl.command(
    "members undrain", "make a drained or leaving node active again",
    examples: [("kvctl members undrain 3", "return node 3 to normal service")],
    positionals: [Administration.selectedNode], flags: [Administration.selectedZone],
    notes: ["With --zone, a node that is leaving keeps leaving, unless all nodes of the zone are."]
  ) { context in
    let cluster = Administration(context)
    let selection = try cluster.selection()
    var nodes: [NodeID]
    if case .node(let node) = selection {
      nodes = [node]
    } else {
      let status = try await cluster.status()
      nodes = staying(selection, status)
      if nodes.isEmpty { nodes = try Administration.nodes(selection, status) }
    }
    for node in nodes { try await cluster.change(.undrainMember(node)) }
    return cluster.done(
      "\(subject(selection)) is active and will hold and lead its share of the partitions.")
  }

  static func newZone(_ context: Context) throws(UsageError) -> String {
    let zone = context.positional(1) ?? ""
    guard !zone.isEmpty else { throw UsageError("the zone is empty: give a name, such as east") }
    guard zone.first?.isWhitespace == false, zone.last?.isWhitespace == false else {
      throw UsageError("the zone '\(zone.escaped)' starts or ends with white space: remove it")
    }
    try Administration.checkLength(of: zone)
    return zone
  }

  /// Omits the leaving nodes of a zone, so that its maintenance does not disturb their removal.
  private static func staying(_ selection: NodeSelection, _ status: ClusterStatus) -> [NodeID] {
    let nodes = selection.nodes(in: status.view.map)
    guard case .zone = selection else { return nodes }
    return nodes.filter { status.view.map.member($0)?.isLeaving == false }
  }

  private static func name(_ selection: NodeSelection) -> String {
    if case .node(let node) = selection { "node \(node.rawValue)" } else { "\(selection)" }
  }

  /// Returns the name for the start of a sentence.
  private static func subject(_ selection: NodeSelection) -> String {
    name(selection).prefix(1).uppercased() + name(selection).dropFirst()
  }

  private static func argument(_ selection: NodeSelection) -> String {
    switch selection {
    case .node(let node): "\(node.rawValue)"
    case .zone(let zone): Shell.flag("zone", zone)
    }
  }

  /// Returns the cluster status. Throws if the meta group has no majority, because the cluster map
  /// cannot change without one. `--force` skips the check, because nodes that this client cannot
  /// reach may still be up.
  static func changeableStatus(_ cluster: Administration) async throws -> ClusterStatus {
    let status = try await cluster.confirmedStatus()
    guard !cluster.context.settings.isOn("force"), !status.unresponsive.isEmpty,
      let meta = status.view.map.redundancy(without: status.unresponsive, known: status.fixedVoters)
        .first,
      meta.failuresSurvived < 0
    else { return status }
    throw KVError(
      .rejected, .unavailable,
      "cannot change the membership: the meta group has no majority (unreachable nodes:"
        + " \(status.unresponsive.listed)). \(DirectoryAdvice.lostMajority)")
  }

  private static func objectionIfRunning(_ nodes: [NodeID], _ status: ClusterStatus) -> String? {
    let running = nodes.first { node in
      guard let report = status.report(of: node) else { return false }
      return report.directoryID == status.view.map.member(node)?.directoryID
    }
    return running.map {
      "node \($0.rawValue) is responding, so its disk is not lost; stop the node first"
    }
  }

  static func refuse(_ objection: String?, _ context: Context) throws(KVError) {
    guard let objection else { return }
    if context.settings.isOn("force") { return Console.err("Warning: \(objection).") }
    throw KVError(
      .rejected, .conditionFailed, "\(objection). Nothing was changed; use --force to override")
  }

  /// Returns the address of a responding node other than `node`, for use with `--join`. Returns a
  /// placeholder if there is none.
  private static func contact(for node: NodeID, _ status: ClusterStatus) -> String {
    let row = status.rows.first { $0.node.node != node && $0.report != nil }
    return row?.node.address.shellWord ?? "HOST:PORT"
  }
}
