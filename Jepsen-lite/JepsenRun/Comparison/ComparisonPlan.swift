internal import JepsenCluster
internal import JepsenHistory
internal import JepsenReport
internal import JepsenSupport
internal import KVBase
internal import KVCommandLine
internal import KVLoop

/// Runs one comparison: starts the cluster, applies the load and the faults, heals the cluster, and
/// checks the history of each keyspace.
struct ComparisonPlan {
  /// How long `ConvergenceProbe` waits for the replicas to converge after the last fault.
  private static let convergence: Duration = .seconds(30)

  let arguments: ComparisonArguments
  let system: KVSystem
  let folder: RunFolder

  /// One column of the report: a keyspace, its clients and their recorded history.
  private struct Column: Sendable {
    var name: String
    var about: String
    var keyspace: KVKeyspace
    var arguments: RunArguments
    var workload: any Workload
    var recorder: Recorder
    var connections: [any SystemClient]
    /// The harness's own client, which writes the initial data and does the final reads.
    var harnessClient: any SystemClient

    var load: Load { Load(arguments) }
  }

  /// Runs the comparison. Throws an error with a printable message if it cannot be completed.
  func execute() async throws -> ComparisonRecord {
    let load = arguments.load
    let cluster = try LocalCluster.prepare(
      folder: folder.path, system: load.nodes, hasDirectedPorts: true,
      hasFramedLinks: system.hasFramedLinks,
      hasSeparatePeerPorts: false, usesFaultLibrary: RunPlan.usesFaultLibrary(load, system),
      hasLocalClients: true)
    return try await cluster.shutDownAfter { try await execute(on: cluster) }
  }

  private func execute(on cluster: LocalCluster) async throws -> ComparisonRecord {
    log("starting \(arguments.load.nodes) nodes with replication factor \(system.replication)")
    try await cluster.start(system)
    try await system.prepare()
    let clock = RunClock()
    var columns: [Column] = []
    for column in arguments.columns {
      columns.append(try makeColumn(column.name, column.text, column.keyspace, cluster, clock))
    }
    for column in columns {
      let caller = column.load.caller(column.harnessClient, column.load.clients, column.recorder)
      await column.workload.prepare(caller)
    }
    var run = RunRecord(
      system: system.name, workload: "comparison",
      nemeses: arguments.requestedNemeses.isEmpty
        ? arguments.load.nemeses : arguments.requestedNemeses,
      seed: arguments.load.seed, seconds: arguments.load.seconds, rate: arguments.load.rate,
      clients: arguments.load.clients, nodes: arguments.load.nodes, command: arguments.command,
      startedAt: UTCTime.formatted("%Y-%m-%d %H:%M:%S UTC"))
    run.replication = system.replication
    let stop = StopFlag()
    let held = Task { system.hasHolders ? await HintCounter.measure(system, clock).held : [] }
    let stalledBefore = cluster.stalls.account.stalled
    let (faults, converged, loadEnd) = await runLoadAndFaults(cluster, columns, clock, stop)
    run.faults = faults
    run.loadEndNanoseconds = loadEnd
    let stalled = cluster.stalls.account.stalled - stalledBefore
    log("healing")
    let healed = await cluster.heal()
    held.cancel()
    run.heldWrites = await held.value
    run.finalNanoseconds = clock.now
    run.nodeStates = cluster.nodeStates
    var keyspaces: [ComparedKeyspace] = []
    var queried: [[Verdict]] = []
    for (column, result) in zip(columns, converged) {
      log("running the final reads and checks for keyspace \(column.name)")
      let (keyspace, liveVerdicts) = await conclude(
        column, result, healed, cluster, run, stop, stalled)
      keyspaces.append(keyspace)
      queried.append(liveVerdicts)
    }
    run.replicaSets = system.replicaSets(of: keyspaces.flatMap { $0.history.map(\.key) })
    var record = ComparisonRecord(run: run, keyspaces: keyspaces)
    record.cuts = NodeCuts.all(in: run)
    record.stalledNanoseconds = UInt64(stalled / .nanoseconds(1))
    record.run.liveVerdicts = [healed]
    if let ends = RunValidity.verdict(ofEnds: cluster.unexpectedExits()) {
      record.run.liveVerdicts.append(ends)
    }
    if healed.status == .passed {
      record.run.liveVerdicts += await system.inspect(cluster.layout, cluster.stalls)
    }
    record.run.verdicts = record.run.liveVerdicts + keyspaces.flatMap(\.verdicts)
    for (column, liveVerdicts) in zip(columns, queried) { store(column, liveVerdicts, record.run) }
    return record
  }

  private func makeColumn(
    _ name: String, _ about: String, _ keyspace: KVKeyspace, _ cluster: LocalCluster,
    _ clock: RunClock
  ) throws -> Column {
    var run = arguments.asRun(keyspace)
    run.out = folder.file(name)
    // A sloppy keyspace lowers the default for the others too, which a replay must repeat.
    if system.replication < run.nodes { run.replication = system.replication }
    guard Scratch.makeDirectory(run.out) else {
      throw ClusterFailure("can't create directory \(run.out)")
    }
    let clients = try (0..<run.clients).map { number in
      // Assign the clients to nodes round-robin, starting with n1. During a network partition, a
      // client is on its node's side.
      try system.connect(
        client: number, to: keyspace, beside: ComparisonRecord.localNode(of: number, run.nodes),
        cluster.layout)
    }
    return Column(
      name: name, about: about, keyspace: keyspace, arguments: run,
      workload: ShopWorkload(keys: run.keys, in: keyspace.level == nil ? nil : keyspace),
      recorder: try Recorder(clock: clock, file: "\(run.out)/history.jsonl"),
      connections: clients,
      harnessClient: try system.connect(client: run.clients, to: keyspace, cluster.layout))
  }

  // MARK: Load and faults

  private func runLoadAndFaults(
    _ cluster: LocalCluster, _ columns: [Column], _ clock: RunClock, _ stop: StopFlag
  ) async -> (faults: [FaultRecord], [ConvergenceProbe.Result], loadEnd: UInt64) {
    let load = arguments.load
    let end = UInt64(load.seconds * 1e9)
    let live = LiveReport(load, columns.map { ($0.name, $0.recorder) })
    cluster.observeFaults { live.note($0) }
    let faults = Task {
      await cluster.inject(load.faults, clock: clock, hotKey: columns[0].workload.hotKey)
    }
    let watcher = Task {
      while !Task.isCancelled {
        try? await Task.sleep(for: .milliseconds(100))
        if clock.now < end { live.tick() }
        guard Interrupt.isRequested, !stop.isSet else { continue }
        log(
          "interrupted: ending the faults, then checking the history so far "
            + "(interrupt again to exit now)")
        stop.set()
        faults.cancel()
      }
    }
    let loadEnd = Locked(UInt64(0))
    let converged = await withTaskGroup(of: (Int, ConvergenceProbe.Result?).self) { group in
      for (at, column) in columns.enumerated() {
        group.addTask {
          await column.load.run(
            column.workload, column.connections, column.recorder, until: end, stop)
          column.recorder.flush()
          loadEnd.withLock { $0 = max($0, clock.now) }
          return (at, nil)
        }
        group.addTask {
          let probe = ConvergenceProbe(
            system: system, layout: cluster.layout,
            keyspace: column.keyspace.counters ?? column.keyspace)
          let marks = ConvergenceProbe.Markers()
          let writing = Task { await probe.write(marks, clock) }
          let done = await faults.value
          writing.cancel()
          let last = done.map(\.endNanoseconds).max() ?? clock.now
          let result = await probe.awaitAll(
            marks.keys(during: done), since: last, within: Self.convergence, clock)
          await writing.value
          return (at, result)
        }
      }
      var results = [ConvergenceProbe.Result?](repeating: nil, count: columns.count)
      for await case (let at, let result?) in group { results[at] = result }
      return results.map { $0 ?? ConvergenceProbe.Result(records: 0, nanoseconds: nil) }
    }
    let records = await faults.value
    watcher.cancel()
    live.finish()
    return (records, converged, loadEnd.withLock { $0 })
  }

  // MARK: Final reads and checks

  private func conclude(
    _ column: Column, _ converged: ConvergenceProbe.Result, _ healed: Verdict,
    _ cluster: LocalCluster,
    _ run: RunRecord, _ stop: StopFlag, _ stalled: Duration
  ) async -> (ComparedKeyspace, liveVerdicts: [Verdict]) {
    let inLoad = column.recorder.history()
    var liveVerdicts: [Verdict] = []
    if healed.status == .passed {
      let reads = ReplicaReads(cluster: cluster, firstClient: column.arguments.clients + 1) {
        try system.connectToReplica(of: column.keyspace, on: $1, client: $0, cluster.layout)
      }
      liveVerdicts.append(await reads.verdict(inLoad))
      let caller = column.load.caller(column.harnessClient, column.load.clients, column.recorder)
      if RunPlan.allowsFinalReads(liveVerdicts) { await column.workload.finish(caller, inLoad) }
    }
    column.recorder.flush()
    for client in column.connections + [column.harnessClient] { await client.close() }
    let history = column.recorder.history()
    liveVerdicts.append(validity(column, history, run, stop, stalled))
    let checks = KeyspaceChecks(column.workload.checks, history, finalFrom: run.finalNanoseconds)
    let sets = Guarantees(history.filter(KeyPart.sets.has))
    var keyspace = ComparedKeyspace(
      name: column.name, about: column.about,
      lastWriteWins: column.keyspace.lastWriteWins,
      history: inLoad, verdicts: checks.verdicts + liveVerdicts,
      additions: sets.additions(finalFrom: run.finalNanoseconds),
      staleness: sets.setStaleness(
        finalFrom: run.finalNanoseconds, ignoresRaces: column.keyspace.lastWriteWins),
      probeRecords: converged.records, convergenceNanoseconds: converged.nanoseconds)
    keyspace.survivorStaleness = sets.setStaleness(
      finalFrom: run.finalNanoseconds, survivorsOnly: true)
    keyspace.racedReads =
      sets.setStaleness(finalFrom: run.finalNanoseconds).staleReads - keyspace.staleness.staleReads
    keyspace.increments = Guarantees(CounterDigits.asSets(history.filter(KeyPart.counters.has)))
      .additions(finalFrom: run.finalNanoseconds)
    keyspace.linearizability = checks.linearizability
    return (keyspace, liveVerdicts)
  }

  /// Checks that the run was a meaningful test of the keyspace.
  private func validity(
    _ column: Column, _ history: [HistoryOperation], _ run: RunRecord, _ stop: StopFlag,
    _ stalled: Duration
  ) -> Verdict {
    let inLoad = history.filter { $0.startNanoseconds < run.loadEndNanoseconds }
    var counts = RecordedCounts()
    for operation in inLoad { counts.add(operation) }
    return RunValidity(
      counts: counts, seconds: Double(run.loadEndNanoseconds) / 1e9,
      // An outage is a result of the comparison, so only the time without faults needs calls.
      requiredRate: column.arguments.requiredRate * run.faultFreeShare,
      nemeses: arguments.load.faults.isEmpty ? [] : [NemesisCatalog.schedule], faults: run.faults,
      finalReadsFailed: RunPlan.unreadKeyCount(history, from: run.finalNanoseconds),
      wasInterrupted: stop.isSet, wasFull: column.recorder.isFull,
      otherProblems: column.recorder.fileProblem.map { [$0] } ?? [], history: inLoad,
      kinds: column.workload.kinds, stalled: stalled
    ).verdict
  }

  /// Stores the keyspace's results as a run directory that `jepsen-lite judge` can read.
  private func store(_ column: Column, _ liveVerdicts: [Verdict], _ run: RunRecord) {
    var stored = run
    stored.workload = column.arguments.workload
    stored.command = column.arguments.command
    stored.liveVerdicts = run.liveVerdicts + liveVerdicts
    _ = Scratch.write(StoredRun.text(stored), to: "\(column.arguments.out)/\(StoredRun.file)")
    _ = Scratch.write(
      RunReports.schedule(run.faults), to: "\(column.arguments.out)/\(StoredRun.schedule)")
  }

  private func log(_ text: String) { Terminal.printError(text) }
}
