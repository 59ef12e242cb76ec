internal import JepsenCluster
internal import JepsenHistory
internal import JepsenReport
internal import JepsenSupport
internal import KVBase
internal import KVCommandLine
internal import KVLoop

/// Executes one run: starts the cluster, applies the workload and the faults, heals the cluster,
/// does the final reads, and checks the history.
struct RunPlan {
  let arguments: RunArguments
  let system: any SystemUnderTest
  let folder: RunFolder
  let workload: any Workload
  private let changes: MemberChanges

  init(_ arguments: RunArguments, _ system: any SystemUnderTest, _ folder: RunFolder) {
    self.arguments = arguments
    self.system = system
    self.folder = folder
    workload = WorkloadCatalog.make(for: arguments)
    changes = MemberChanges(arguments)
  }

  /// Returns the reason why the run is not possible, or `nil` if it is.
  static func problem(_ arguments: RunArguments, _ system: any SystemUnderTest) -> String? {
    let changes = MemberChanges(arguments)
    var abilities = ClusterCapabilities(
      nodes: arguments.nodes, hasFramedLinks: system.hasFramedLinks,
      usesFaultLibrary: usesFaultLibrary(arguments, system),
      changesMembers: !changes.all.isEmpty && system.memberControl != nil, usesTLS: system.usesTLS,
      forwardsAsClient: system.forwardsAsClient)
    if let problem = arguments.unprintableValue ?? changes.problem { return problem }
    if arguments.workload == "transfers", arguments.keys == 1 {
      return "the workload transfers needs at least two accounts: increase --keys"
    }
    if let keys = arguments.keys, WorkloadCatalog.make(for: arguments) is CrossBankWorkload,
      !CrossBankWorkload.accountCounts.contains(keys)
    {
      return "the workload \(arguments.workload) needs 2 to 128 accounts: change --keys"
    }
    if arguments.keyspace.level == .one, changes.all.contains(where: \.kind.losesDisks) {
      return "replacing a node is unsafe with --level one, because it erases a disk that may hold "
        + "the only copy of a write: use --level quorum, or --nemesis grow,shrink"
    }
    guard arguments.faults.isEmpty else {
      abilities.nodes = changes.nodes
      return NemesisCatalog.problem(with: arguments.faults, abilities)
    }
    if let problem = NemesisCatalog.problem(arguments.nemeses, abilities) { return problem }
    guard changes.all.isEmpty else {
      return arguments.groups.map { _ in
        "--groups can't be combined with membership changes: use --schedule instead"
      }
    }
    return FaultSchedule.problem(arguments.nemeses, seconds: arguments.seconds)
  }

  static func usesFaultLibrary(
    _ arguments: RunArguments, _ system: any SystemUnderTest
  ) -> Bool {
    system.loadsLibraries
      && (arguments.faults.contains { $0.action.needsFaultLibrary }
        || arguments.nemeses.contains {
          $0 == "mix" || NemesisCatalog.named($0)?.needsFaultLibrary ?? false
        })
  }

  private var load: Load { Load(arguments) }

  /// Executes the run. Throws an error with a printable message if it cannot be completed.
  func execute() async throws -> RunRecord {
    let cluster = try LocalCluster.prepare(
      folder: folder.path, system: changes.nodes, hasDirectedPorts: system.hasDirectedPorts,
      hasFramedLinks: system.hasFramedLinks, hasSeparatePeerPorts: arguments.system == .etcd,
      usesFaultLibrary: Self.usesFaultLibrary(arguments, system),
      hasLocalClients: arguments.hasLocalClients)
    return try await cluster.shutDownAfter { try await execute(on: cluster) }
  }

  private func execute(on cluster: LocalCluster) async throws -> RunRecord {
    log("starting \(arguments.nodes) nodes with replication factor \(system.replication)")
    try await cluster.start(system)
    try await system.prepare()
    var connections: [any SystemClient] = []
    for at in 0...arguments.clients { connections.append(try await connect(at, cluster.layout)) }
    let own = connections.removeLast()
    var record = RunRecord(
      system: system.name, workload: arguments.workload, nemeses: arguments.nemeses,
      seed: arguments.seed, seconds: arguments.seconds, rate: arguments.rate,
      clients: arguments.clients, nodes: arguments.nodes,
      command: arguments.shortCommand ?? arguments.command,
      startedAt: UTCTime.formatted("%Y-%m-%d %H:%M:%S UTC"))
    record.settings = settings
    record.replication = system.replication
    let clock = RunClock()
    let recorder = try Recorder(clock: clock, file: folder.file("history.jsonl"))
    let caller = load.caller(own, arguments.clients, recorder)
    await workload.prepare(caller)
    let stop = StopFlag()
    let hints = Task { () -> (hints: [HintTotals], held: [HintTotals]) in
      guard arguments.mode == .ap, let system = system as? KVSystem else { return ([], []) }
      return await HintCounter.measure(system, clock)
    }
    let stalledBefore = cluster.stalls.account.stalled
    record.faults = await runLoadAndFaults(cluster, connections, recorder, stop)
    record.loadEndNanoseconds = clock.now
    let loadCounts = recorder.counts
    log("healing")
    let healed = await cluster.heal()
    let stalled = cluster.stalls.account.stalled - stalledBefore
    let finalFrom = clock.now
    record.finalNanoseconds = finalFrom
    let copies = healed.status == .passed ? await readFinalState(cluster, caller, recorder) : []
    recorder.flush()
    record.nodeStates = cluster.nodeStates
    let inspections =
      healed.status == .passed ? await system.inspect(cluster.layout, cluster.stalls) : []
    hints.cancel()
    record.hints = await hints.value.hints
    record.heldWrites = await hints.value.held
    for client in connections + [own] { await client.close() }
    record.history = recorder.history()
    record.replicaSets = system.replicaSets(of: record.history.map(\.key))
    if arguments.keyspace.lastWriteWins {
      record.lastWriteWinsAdditions = Guarantees(record.history).additions(finalFrom: finalFrom)
    }
    log("checking \(record.history.count) operations")
    record.verdicts = RunChecker(record.history, finalFrom: finalFrom).verdicts(of: workload.checks)
    record.liveVerdicts = [healed] + copies + inspections
    if let ends = RunValidity.verdict(ofEnds: cluster.unexpectedExits()) {
      record.liveVerdicts.append(ends)
    }
    if !changes.all.isEmpty {
      let members = MembershipVerdicts(changes, faults: record.faults)
      record.liveVerdicts.append(members.completion(needsOverlap: arguments.faults.isEmpty))
      // A front end stops with its node, so a removal may fail the calls of its clients.
      if arguments.frontEnd == nil, let service = members.service(record.history) {
        record.liveVerdicts.insert(
          service.isGuaranteed ? service.undecided(after: stalled) : service, at: 0)
      }
    }
    var validity = validity(recorder, loadCounts, record, finalFrom: finalFrom, stop)
    validity.stalled = stalled
    record.liveVerdicts.append(validity.verdict)
    record.verdicts += record.liveVerdicts
    return record
  }

  private func readFinalState(_ cluster: LocalCluster, _ caller: Caller, _ recorder: Recorder) async
    -> [Verdict]
  {
    caller.stalls = cluster.stalls
    var found = await workload.awaitQuiescence(caller, cluster.stalls)
    // Compare the replicas first, because read repair during quorum reads would hide differences.
    log("comparing the replicas on all nodes")
    found += await checkReplicas(cluster, recorder.history())
    guard Self.allowsFinalReads(found) else { return found }
    log("running the final reads")
    await workload.finish(caller, recorder.history())
    return found
  }

  /// The checks take the final reads for the final state. If the machine kept the cluster from
  /// reaching that state, a write that is merely late would look lost.
  static func allowsFinalReads(_ verdicts: [Verdict]) -> Bool {
    !verdicts.contains(where: \.wasMachineBusy)
  }

  /// Connects a client. The last one is the harness's own, which reaches every node.
  private func connect(_ number: Int, _ layout: Layout) async throws -> any SystemClient {
    guard arguments.hasLocalClients, number < arguments.clients, let system = system as? KVSystem
    else { return try await system.connect(client: number, layout) }
    return try system.connect(
      client: number, to: arguments.keyspace,
      beside: ComparisonRecord.localNode(of: number, arguments.nodes), layout)
  }

  private func checkReplicas(_ cluster: LocalCluster, _ history: [HistoryOperation]) async
    -> [Verdict]
  {
    var reads = ReplicaReads(cluster: cluster, firstClient: arguments.clients + 1) {
      try await system.connectToReplica(on: $1, client: $0, cluster.layout)
    }
    guard arguments.mode == .ap else { return [await reads.verdict(history)] }
    let copies = await reads.verdict(history)
    reads.level = .linearizable
    var served = await reads.verdict(history)
    served.name = "every node serves reads at \(arguments.level.name)"
    served.method = "separate reads through each node"
    return [copies, served]
  }

  /// Runs the load and injects the faults concurrently.
  private func runLoadAndFaults(
    _ cluster: LocalCluster, _ connections: [any SystemClient], _ recorder: Recorder,
    _ stop: StopFlag
  ) async -> [FaultRecord] {
    let clock = recorder.clock
    let end = UInt64(arguments.seconds * 1e9)
    let isOver = StopFlag()
    let live = LiveReport(arguments, [("", recorder)])
    cluster.observeFaults { live.note($0) }
    let faults = Task {
      let records = await inject(on: cluster, clock)
      if !changes.all.isEmpty {
        // Keep the load running beyond the last membership change, so that it exercises the final
        // placement.
        _ = await clock.wait(until: max(end, clock.now + LocalCluster.minimumGapNanoseconds))
        isOver.set()
      }
      return records
    }
    let watcher = Task {
      var lastFlushed: UInt64 = 0
      while !Task.isCancelled {
        try? await Task.sleep(for: .milliseconds(100))
        if Interrupt.isRequested, !stop.isSet {
          log(
            "interrupted: ending the faults, then checking the history so far "
              + "(interrupt again to exit)")
          stop.set()
          isOver.set()
          faults.cancel()
        }
        let now = clock.now
        if now - lastFlushed >= 1_000_000_000 {
          lastFlushed = now
          // Flush every second, so that little history is lost if the harness is killed.
          recorder.flush()
        }
        live.tick()
      }
    }
    await load.run(workload, connections, recorder, until: changes.all.isEmpty ? end : .max, isOver)
    let records = await faults.value
    watcher.cancel()
    live.finish()
    return records
  }

  private func inject(on cluster: LocalCluster, _ clock: RunClock) async -> [FaultRecord] {
    guard arguments.faults.isEmpty else {
      return await cluster.inject(arguments.faults, clock: clock, hotKey: workload.hotKey)
    }
    guard changes.all.isEmpty else {
      cluster.startMonitor(clock: clock, hotKey: workload.hotKey)
      var nemesis = MembershipNemesis(
        arguments.nemeses, seed: arguments.seed, on: cluster, clock: clock)
      return await nemesis.run(changes.all, seconds: arguments.seconds)
    }
    return await cluster.runNemeses(
      arguments.nemeses, groups: arguments.groups, seconds: arguments.seconds,
      seed: arguments.seed, clock: clock, hotKey: workload.hotKey)
  }

  private var settings: [(name: String, value: String)] {
    var all = [(name: "operation time-out", value: "\(arguments.timeoutMilliseconds) ms")]
    if arguments.mode == .ap {
      all.append(
        (
          name: "keyspace",
          value: "ap, at level \(arguments.level.name)"
            + ", conflict policy \(arguments.conflict.name)"
            + (arguments.isSloppy ? ", sloppy" : "")
        ))
    } else if arguments.system == .kvnode {
      all.append((name: "linearizable reads", value: arguments.reads))
    }
    if arguments.hasLocalClients { all.append((name: "clients", value: "placed at the nodes")) }
    if let via = arguments.frontEnd { all.append((name: "front end", value: via.rawValue)) }
    if arguments.redelivers { all.append((name: "redelivery", value: "on")) }
    if system.usesTLS { all.append((name: "security", value: "TLS, clients with a token")) }
    if let keys = arguments.keys { all.append((name: "keys", value: "\(keys)")) }
    if let counts = arguments.workers {
      all.append((name: "workers", value: counts.map(String.init).joined(separator: ", ")))
    }
    if let keep = arguments.logKeep { all.append((name: "log kept", value: keep)) }
    if let plant = arguments.plant { all.append((name: "planted fault", value: plant)) }
    return all
  }

  private func validity(
    _ recorder: Recorder, _ counts: RecordedCounts, _ record: RunRecord, finalFrom: UInt64,
    _ stop: StopFlag
  ) -> RunValidity {
    var problems: [String] = []
    if let call = recorder.unsupported {
      problems.append("\(system.name) does not support this call: \(call)")
    }
    if let problem = recorder.fileProblem { problems.append(problem) }
    let lasted = Double(record.loadEndNanoseconds) / 1e9
    let seconds = changes.all.isEmpty ? min(arguments.seconds, lasted) : lasted
    return RunValidity(
      counts: counts, seconds: seconds, requiredRate: arguments.requiredRate,
      nemeses: arguments.faultNemeses, faults: record.faults.filter { !$0.changesMembers },
      finalReadsFailed: Self.unreadKeyCount(record.history, from: finalFrom),
      wasInterrupted: stop.isSet, wasFull: recorder.isFull, otherProblems: problems,
      history: record.history.filter { $0.startNanoseconds < record.loadEndNanoseconds },
      kinds: workload.kinds)
  }

  /// Counts the keys for which no final read succeeded.
  static func unreadKeyCount(_ history: [HistoryOperation], from finalFrom: UInt64) -> Int {
    let last = history.filter {
      $0.startNanoseconds >= finalFrom && ($0.kind == .read || $0.kind == .scan)
    }
    let read = Set(last.filter { $0.outcome == .ok }.map(\.key))
    return Set(last.map(\.key)).subtracting(read).count
  }

  private func log(_ text: String) { Terminal.printError(text) }
}
