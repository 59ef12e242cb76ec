internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVMoves
internal import KVWire

/// The `kvctl members` subcommands `add`, `remove`, `replace`, `drain` and `undrain`.
enum MemberChanges {
  static let all: [Subcommand] = [add, remove, replace, drain, undrain]

  private static let forceFlag = Flag(
    "force", isSetting: false, "do it although it is refused as unsafe")

  static let add = Kvctl.command(
    "members add", "reserve an id for a node that is to join",
    examples: [("kvctl members add 4 127.0.0.1:7404", "node 4 is expected there")],
    positionals: [
      Administration.nodeArgument, Positional("HOST:PORT", "where the others reach it"),
    ],
    flags: [Administration.zoneFlag],
    notes: [
      "This is optional: 'kvnode --join' adds its node. Nothing moves until the node has come."
    ]
  ) { context in
    let cluster = Administration(context)
    let (node, address) = (try cluster.node(), context.positional(1) ?? "")
    guard Endpoint(address)?.address == address else {
      throw UsageError("'\(address)' is no address: write HOST:PORT, such as 127.0.0.1:7404")
    }
    let status = try await cluster.status()
    if let other = status.view.map.members.first(where: {
      $0.address == address && $0.node != node && !$0.isLeaving
    }) {
      throw KVError(
        .rejected, .conditionFailed, "\(address) is the address of node \(other.node.rawValue)")
    }
    try await cluster.change(.addMember(try cluster.newMember(node, address: address)))
    let contact = Self.contact(for: node, status)
    return cluster.done(
      "Node \(node.rawValue) is expected. Start it with an empty --data-dir:",
      "kvnode --id \(node.rawValue) --listen \(address) --join \(contact)")
  }

  static let remove = Kvctl.command(
    "members remove", "move a node's replicas to the others, then remove it",
    examples: [
      ("kvctl members remove 3", "node 3 leaves"),
      ("kvctl members remove 3 --lost", "it is down and will not come back"),
    ], positionals: [Administration.nodeArgument], flags: [Administration.lostFlag, forceFlag],
    notes: [
      "The node ends by itself when it holds nothing any more. 'kvctl plan leave' shows what would"
        + " move, and 'kvctl members undrain' calls it off.",
      "It is refused (exit code 4) where a group would lack a majority of live replicas, or where"
        + " partitions would have fewer replicas, or no longer survive the loss of a zone.",
    ]
  ) { context in
    let cluster = Administration(context)
    let (node, status) = (try cluster.node(), try await changeableStatus(cluster))
    let commands = cluster.removing(node, status)
    if context.settings.isOn("lost") { try refuse(answers(node, status), context) }
    let plan = try Administration.plan(commands, status)
    try refuse(plan.objection, context)
    for command in commands { try await cluster.change(command) }
    let next =
      context.settings.isOn("lost")
      ? "its replicas are made anew on the others"
      : "its replicas move to the others, and then it ends"
    return cluster.done(
      "Node \(node.rawValue) is leaving: \(next). 'kvctl moves' shows the progress.",
      plan.waits(for: status.silent).joined(separator: " "),
      status.view.map.movePolicy.isPaused ? "Moves are paused: 'kvctl moves resume'." : "")
  }

  static let replace = Kvctl.command(
    "members replace", "give up a node's lost disk, so that it can join anew",
    examples: [("kvctl members replace 3", "node 3 gets a new disk")],
    positionals: [Administration.nodeArgument], flags: [forceFlag],
    notes: [
      "Then start the node with an empty --data-dir and --join HOST:PORT, the address of another"
        + " one. The old disk is never let in again. To replace it by a node with another id, have"
        + " that one join, then 'kvctl members remove ID --lost'.",
      "It is refused (exit code 4) while the node answers with that disk, and where a group would"
        + " lack a majority of live replicas.",
    ]
  ) { context in
    let cluster = Administration(context)
    let (node, status) = (try cluster.node(), try await changeableStatus(cluster))
    let command = Administration.givingUpDisk(of: node, status)
    try refuse(answers(node, status), context)
    try refuse(try Administration.plan([command], status).objection, context)
    try await cluster.change(command)
    return cluster.done(
      "The disk of node \(node.rawValue) is given up. Start the node with --id \(node.rawValue), an"
        + " empty --data-dir, and --join \(contact(for: node, status)).")
  }

  static let drain = Kvctl.command(
    "members drain", "take all leaderships from a node, before it is stopped",
    examples: [("kvctl members drain 3", "returns when node 3 leads nothing")],
    positionals: [Administration.nodeArgument], flags: [LeaderCommands.waitFlag, forceFlag],
    notes: [
      "The node keeps its replicas and its votes. It stays drained over restarts, until 'kvctl"
        + " members undrain'.",
      "It is refused (exit code 4) where a group would lack a majority without this node and those"
        + " that are down or drained already.",
    ]
  ) { context in
    let cluster = Administration(context)
    let (node, wait) = (try cluster.node(), try context.settings.duration("wait") ?? .zero)
    try refuse(
      PlanListing.objection(toDraining: node, try await changeableStatus(cluster)), context)
    try await cluster.change(.drainMember(node))
    guard try await cluster.wait(wait, until: { !$0.leaders.contains(node) }) else {
      return LeaderCommands.notYet("node \(node.rawValue) is drained, and still leads groups")
    }
    return cluster.done(
      "Node \(node.rawValue) leads nothing. 'kvctl members undrain \(node.rawValue)'"
        + " lets it lead again."
    )
  }

  static let undrain = Kvctl.command(
    "members undrain", "make a drained or leaving node active again",
    examples: [("kvctl members undrain 3", "node 3 gets its share back")],
    positionals: [Administration.nodeArgument]
  ) { context in
    let cluster = Administration(context)
    let node = try cluster.node()
    try await cluster.change(.undrainMember(node))
    return cluster.done("Node \(node.rawValue) is active: it holds and leads its share.")
  }

  /// Returns the cluster status, or throws if the meta group has no majority and the cluster map
  /// therefore cannot change. `--force` skips the check, because nodes that this client cannot
  /// reach may still be up.
  private static func changeableStatus(_ cluster: Administration) async throws -> ClusterStatus {
    let status = try await cluster.confirmedStatus()
    guard !cluster.context.settings.isOn("force"), !status.silent.isEmpty,
      let meta = status.view.map.redundancy(without: status.silent).first, meta.failuresSurvived < 0
    else { return status }
    throw KVError(
      .rejected, .unavailable,
      "without \(status.silent.map { "\($0)" }.joined(separator: ", ")) the meta group has no"
        + " majority: start nodes until it has one")
  }

  private static func answers(_ node: NodeID, _ status: ClusterStatus) -> String? {
    guard let report = status.report(of: node),
      report.incarnation == status.view.map.member(node)?.incarnation
    else { return nil }
    return "node \(node.rawValue) answers, so its disk is not lost: stop it first"
  }

  private static func refuse(_ objection: String?, _ context: Context) throws(KVError) {
    guard let objection, !context.settings.isOn("force") else { return }
    throw KVError(
      .rejected, .conditionFailed, "\(objection). Nothing was changed; --force overrides this")
  }

  /// Returns the address of a responding node other than `node`, for use with `--join`.
  private static func contact(for node: NodeID, _ status: ClusterStatus) -> String {
    status.rows.first { $0.node.node != node && $0.report != nil }?.node.address ?? "HOST:PORT"
  }
}
