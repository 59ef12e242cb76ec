internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVWire

/// `kvctl keyspace set`, which changes the default level of an ap keyspace.
enum KeyspaceSetCommand {
  /// Covers the writes that a node had admitted at the old level but not yet given a version.
  private static let admissionTime = Duration.seconds(1)

  static let command = Kvctl.command(
    "keyspace set", "change the default level of an ap keyspace",
    examples: [("kvctl keyspace set carts --level one", "favor availability from now on")],
    positionals: [Positional("NAME", "ap keyspace to change")],
    flags: [
      Flag(
        "level", value: "LEVEL", isSetting: false,
        "the consistency level of requests that do not specify a level: one, quorum or all"
      ).offering(APFlags.levels.map(\.name)),
      Flag(
        "wait", value: "TIME", default: "60s", isSetting: false,
        "when leaving level one, how long to wait for the replicas; exits with 6 on timeout"),
      MemberChanges.forceFlag,
    ],
    notes: [
      "The nodes apply the default, so running clients, front ends and sagas use the new one.",
      "A write at level one may be on a single replica, where quorum reads and backups can miss"
        + " it. A change from level one therefore waits until the earlier writes are on all"
        + " replicas. It fails with exit code 4 while a node is down. Setting quorum or all again"
        + " repeats the wait.",
    ]
  ) { context in
    let name = context.positional(0) ?? ""
    guard let level = try context.settings.choice("level", APFlags.levels) else {
      throw UsageError("nothing to change: pass --level one, quorum or all")
    }
    let cluster = Administration(context)
    let wait = try context.settings.duration("wait") ?? .zero
    let wouldLeaveOne = { (status: ClusterStatus) -> Bool in
      let old = status.view.map.keyspace(named: name)
      return old?.mode == .ap && old?.apSettings.level == .one && level != .one
    }
    let status = try await cluster.confirmedStatus(if: wouldLeaveOne)
    let old = status.view.map.keyspace(named: name)
    let leavesOne = wouldLeaveOne(status)
    // An earlier attempt may have changed the level and then failed to finish its wait.
    let mayBeRetry = old?.apSettings.level == level && level != .one
    let down = leavesOne ? status.unresponsive : []
    if !down.isEmpty {
      try MemberChanges.refuse(
        "writes at level one may exist only on nodes that are not responding (\(down.listed))",
        context)
    }
    let change = ClientOperation.changeMembers(.setDefaultLevel(name: name, level))
    let outcome = await context.client.perform(change, try context.options())
    guard case .applied(.keyspace(let changed), _) = outcome else { throw KVError(outcome) }
    if leavesOne || mayBeRetry, !context.settings.isOn("force"),
      try await !awaitEarlierWrites(before: changed, cluster, for: wait)
    {
      Console.reportError(
        "kvctl",
        "the default level has changed, but earlier writes may still be on a single replica; check"
          + " 'kvctl health', and run 'kvctl repair -k \(changed.name)' before the next backup")
      return .unknown
    }
    Console.out(context.form == .json ? JSON.object(changed.jsonMembers).line + "\n" : "OK\n")
    return .ok
  }

  /// Waits until every node uses the new level, and anti-entropy has confirmed all earlier writes.
  private static func awaitEarlierWrites(
    before changed: KeyspaceDescriptor, _ cluster: Administration, for time: Duration
  ) async throws -> Bool {
    var adopted: ContinuousClock.Instant?
    var epoch: Epoch?
    var queried = ContinuousClock.now
    return try await cluster.wait(time) { status in
      defer { queried = .now }
      if epoch == nil, status.view.map.keyspaces.contains(changed) { epoch = status.view.map.epoch }
      let reports = status.rows.compactMap(\.report)
      guard let epoch, status.unresponsive.isEmpty, reports.allSatisfy({ $0.epoch >= epoch }) else {
        return false
      }
      let since = adopted ?? .now
      adopted = since
      // The lag is the age of a node's oldest unconfirmed write, measured after `queried`.
      return reports.allSatisfy {
        .milliseconds($0.apReport.stableLagMilliseconds) + admissionTime < queried - since
      }
    }
  }
}
