internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVJSONForms
internal import KVWire

/// The `kvctl` commands `status`, `health` and `version`.
enum ClusterCommands {
  /// The maximum timeout of a status request to one node, so that a hung node does not delay the
  /// output for the full `--timeout`.
  private static let statusTimeout = TimeAmount.milliseconds(1500)
  /// The alarms that `status` shows. `health` shows all of them.
  private static let statusAlarms = [
    .clockSkew, .clockStep, .lateHeldWrites, Alarm.Kind("unknown_peers"),
    .replicasBehind, .writesSlowed, .snapshotSpace, .diskStalled, .diskSlow, .networkSlow,
    .linkBroken, .cpuSlow, .zoneMismatch, .zoneSpread,
  ]

  static func statusOptions(_ context: Context) throws(UsageError) -> CallOptions {
    var options = try context.options()
    options.timeoutIfDistant = options.timeout
    options.timeout = min(options.timeout, statusTimeout)
    return options
  }

  static let status = Kvctl.command(
    "status", "show the status of every node",
    examples: [
      ("kvctl status", "print a table"), ("kvctl status -o json", "print JSON for scripts"),
    ],
    notes: [
      "LEADS is the number of Raft groups that the node leads. LAG is the number of entries that"
        + " its slowest group has not applied yet. LOG and DATA are sizes on disk.",
      "STATE is 'waits' if some of the node's groups have no leader, 'starting' if the node is not"
        + " serving requests yet, and 'refused' if the other nodes reject it because it has the"
        + " wrong data directory. It is 'denied' if only this node rejects your credentials. The"
        + " lines below the table give the cause and the remedy.",
      "The failure tolerance is how many nodes, or which zone, can fail now while every partition"
        + " keeps a majority. A replica does not count if it is behind or has no leader, or if its"
        + " node is down, is shutting down, or has a full or stalled disk.",
      "For ap keyspaces, an extra line appears for each node that needs attention. The line shows"
        + " the anti-entropy lag, the number of tombstones and the pending hints (see 'kvctl"
        + " hints'). The anti-entropy lag is the age of the oldest write that is not yet confirmed"
        + " on all replicas.",
      "Exits with 5 if no node returns a cluster map, with 2 if the endpoints belong to different"
        + " clusters, with 7 without the role monitor or admin, and otherwise with 0, even if nodes"
        + " are down. In scripts, use 'kvctl health', which exits with 5 if any node is not ready.",
    ]
  ) { context in
    let options = try statusOptions(context)
    let client = context.client
    let view: ClusterView
    switch await client.perform(.map, options) {
    case .map(let found): view = found
    case let failure: return try await showEndpoints(context, options, KVError(failure))
    }
    let rows = try await ClusterStatus.permittedRows(view, client, options)
    var status = ClusterStatus(view: view, rows: rows)
    try await status.refreshIfLagging(client, options)
    let health = try await Administration(context).health(of: status.rows)
    for at in rows.indices {
      let report: HealthReport? = health[rows[at].node.node]
      status.rows[at].alarms = report?.alarms.filter { statusAlarms.contains($0.kind) } ?? []
      status.rows[at].isUnfit = status.rows[at].isUnfit(given: report)
    }
    return Administration(context).show(status)
  }

  /// Prints the status of each endpoint, for use when no node returns a cluster map. Throws `error`
  /// if no endpoint responds.
  private static func showEndpoints(
    _ context: Context, _ options: CallOptions, _ error: KVError
  ) async throws -> ExitCode {
    if error.kind == .invalidArgument {
      try await MixedEndpoints.show(context, options)
      throw error
    }
    if error.kind == .permissionDenied { throw error }
    let status = await endpointStatus(context, options)
    guard status.hasResponse else { throw error }
    Administration(context).show(status)
    return .unavailable
  }

  private static func endpointStatus(
    _ context: Context, _ options: CallOptions
  ) async -> EndpointStatus {
    let client = context.client
    return await withTaskGroup(of: (Int, EndpointStatus.Row).self) { group in
      let endpoints = context.settings.texts("endpoints").compactMap { Endpoint($0) }
      for (at, endpoint) in endpoints.enumerated() {
        group.addTask {
          let address = endpoint.address
          let outcome = await client.perform(.statusAt(endpoint: address), options)
          guard case .status(let report) = outcome else {
            return (
              at,
              EndpointStatus.Row(address: address, report: nil, problem: KVError(outcome).message)
            )
          }
          return (at, EndpointStatus.Row(address: address, report: report))
        }
      }
      var rows: [(Int, EndpointStatus.Row)] = []
      for await row in group { rows.append(row) }
      return EndpointStatus(rows: rows.sorted { $0.0 < $1.0 }.map(\.1))
    }
  }

  static let version = Kvctl.command(
    "version", "print the version of kvctl",
    examples: [("kvctl version", "for node versions, see 'kvctl status'")]
  ) { context in
    Console.out(
      context.form == .json
        ? JSON.object(["version": .text(ToolVersion.current)]).line + "\n"
        : "kvctl \(ToolVersion.current)\n")
    return .ok
  }

  // MARK: Health

  static let health = Kvctl.command(
    "health", "check whether every node is ready",
    examples: [
      ("kvctl health", "exit with 0 if all nodes are ready"),
      ("kvctl health --wait 30s", "wait up to 30 s for all nodes"),
      ("kvctl health --safe-to-stop 2 --wait 1h", "wait until node 2 can be stopped"),
      ("kvctl health --safe-to-stop zone=east", "check whether all of zone east can be stopped"),
    ],
    flags: [
      Flag("wait", value: "TIME", isSetting: false, "poll for up to TIME until the check passes"),
      Flag(
        "safe-to-stop", value: "ID", isSetting: false,
        "check instead whether every group keeps its quorum without this node, or without all"
          + " nodes of a zone that is given as zone=NAME"),
    ],
    notes: [
      "A node is ready if each of its Raft groups has a leader and it is not shutting down.",
      "Exits with 5 if any node is not ready. Alarms are listed below their node, and do not change"
        + " the exit code. Exits with 7 without the role monitor or admin.",
      "--safe-to-stop exits with 5 and names the groups that would have no quorum, or with 3 if"
        + " the node is not a member. It counts no replica that is behind or still being copied,"
        + " and no node that is down, drained, shutting down or out of disk space. Two replicas"
        + " that cannot reach each other count as one. A group with one or two replicas needs all"
        + " of them, so --wait does not wait for it. With -o json, worth_waiting is false if each"
        + " named group is that small or has no majority already.",
      "--safe-to-stop also warns of each ap keyspace whose default level is all, because that level"
        + " needs every replica. A warning does not change the exit code.",
    ]
  ) { context in
    let wait = try context.settings.duration("wait") ?? .zero
    if let selection = context.settings.text("safe-to-stop") {
      return try await SafeToStop.run(context, selection, wait: wait)
    }
    let clock = ContinuousClock()
    let end = clock.now + wait
    var output = ""
    while true {
      let states = await states(context)
      let isReady = !states.isEmpty && states.allSatisfy(\.isReady)
      if !states.contains(where: \.hasReport), let denial = states.compactMap(\.denial).first {
        throw KVError(.rejected, denial)
      }
      if isReady || clock.now >= end {
        show(states, context)
        return isReady ? .ok : .unavailable
      }
      let line = states.filter { !$0.isReady }.map(\.text).joined(separator: "; ")
      if line != output {
        Console.err(TextLayout.wrapped("waiting: \(line)", width: 80).joined(separator: "\n"))
      }
      output = line
      try await Task.sleep(for: .milliseconds(250))
    }
  }

  private struct State: Sendable {
    var name: String
    var isReady: Bool
    var text: String
    var alarms: [Alarm] = []
    var hasReport = false
    var denial: Failure?
    /// The remedy for a lost majority, on each node that does not respond.
    var advice: String?
  }

  private static func states(_ context: Context) async -> [State] {
    guard let options = try? statusOptions(context) else { return [] }
    let map = await context.client.perform(.map, options)
    guard case .map(let view) = map else {
      let status = await endpointStatus(context, options)
      guard status.hasResponse else {
        return [
          State(name: "cluster", isReady: false, text: KVError(map).message, denial: map.denial)
        ]
      }
      return status.rows.map { row in
        let name = row.report.map { "\($0.node)" } ?? row.address
        let text = row.report == nil ? row.reason : "\(name): \(row.reason)"
        return State(name: name, isReady: false, text: text)
      }
    }
    var found: [State] = []
    var silent: [(at: Int, node: NodeID)] = []
    let requests = view.map.members.map { [client = context.client] member in
      Task { await client.perform(.health(member.node), options) }
    }
    for (node, request) in zip(view.map.members, requests) {
      let outcome = await request.value
      guard case .health(let report) = outcome else {
        silent.append((found.count, node.node))
        found.append(
          State(
            name: "\(node.node)", isReady: false, text: KVError(outcome).message,
            denial: outcome.denial)
        )
        continue
      }
      let state =
        report.isShuttingDown
        ? "shutting down"
        : report.waitsFor.isEmpty
          ? "\(report.groupsWithLeader) of \(report.groups) groups have a leader"
          : report.waitsFor
      found.append(
        State(
          name: "\(node.node)", isReady: report.isReady, text: "\(node.node): \(state)",
          alarms: report.alarms, hasReport: true))
    }
    guard !silent.isEmpty, silent.count < found.count else { return found }
    let status = ClusterStatus(
      view: view, rows: await ClusterStatus.rows(view, context.client, options))
    for (at, node) in silent {
      let row = status.rows.first { $0.node.node == node }
      found[at].text = row.flatMap { status.refusal(of: $0) } ?? found[at].text
      found[at].advice = status.lostMajority
    }
    return found
  }

  private static func show(_ states: [State], _ context: Context) {
    for state in states {
      if context.form == .json {
        let json = JSON.object([
          "node": .text(state.name), "ready": .bool(state.isReady), "detail": .text(state.text),
          "alarms": .array(state.alarms.map { .object($0.jsonMembers) }),
          "advice": state.advice.map { .text($0) } ?? .null,
        ])
        Console.out(json.line + "\n")
      } else {
        show(state.isReady ? "ready    " : "NOT READY", state.text)
        for alarm in state.alarms {
          show("ALARM    ", "\(state.name): \(alarm.kind.name): \(alarm.message)")
        }
      }
    }
    if context.form != .json, let advice = states.compactMap(\.advice).first {
      show("ADVICE   ", advice)
    }
  }

  private static func show(_ label: String, _ text: String) {
    let lines = TextLayout.wrapped(text, width: Console.outputWidth, indent: 11)
    Console.out("\(label)  \(lines.joined(separator: "\n").dropFirst(11))\n")
  }
}
