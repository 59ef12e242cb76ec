import KVBackup
import KVBackupClient
import KVBase
import KVClientCore
import KVCommand
import KVLog
import KVWire

/// Runs `kvctl backup create` or `kvctl export --snapshot` again and again during the load, through
/// a client of its own.
struct BackupOperator {
  private let polled: PolledClient
  private let nodes: [SimulatedNode]
  private let increments: IncrementChecks = IncrementChecks()

  init(_ client: SimulatedClient, nodes: [SimulatedNode]) {
    polled = PolledClient(client)
    self.nodes = nodes
  }

  var client: SimulatedClient { polled.client }

  func wake(_ world: World) { polled.wake(world) }
  func receive(_ arrival: ClientArrival, _ world: World) { polled.receive(arrival, world) }

  func act(_ world: World) {
    guard world.time < world.loadEnds else { return }
    let isBadDay: Bool = world.options.profile.isBadDay
    let pause: UInt64 = client.random.below(isBadDay ? 3_000_000_000 : 400_000_000)
    world.schedule(.backupOperatorStep, at: world.time + pause)
    guard polled.isIdle, let map = nodes.newestMap, map.version.isServed
    else { return }
    let run = BackupRun(random: client.random.fork(), nodes: nodes.map(\.id), world)
    let process = OperatorProcess(
      polled, plant: nodes[0].plant, world, intercept: run.willSend
    ) { [increments, takesSnapshots = world.options.profile.takesSnapshots] process in
      if takesSnapshots {
        try await run.export(process)
      } else {
        try await run.create(process, increments)
      }
    }
    // The short timeout lets an attempt get past an unreachable node before the fault ends.
    if client.random.chance(3, in: 4) { process.longestTimeout = .milliseconds(200) }
    // This is the default of `kvctl`.
    if isBadDay { process.longestTimeout = .seconds(5) }
    process.advance()
  }
}

/// One run of `BackupTaker` under `BackupChecks`. The process sometimes stalls between two phases
/// of a cut, like a `kvctl` that is suspended, and it can crash at every step.
private final class BackupRun {
  private let world: World
  private var random: SeededRandom
  private var checks = BackupChecks()
  private var attempts: [UInt64] = []
  private var phase = ""
  private var stallEnd: UInt64 = 0
  private var isReleasing = false
  private var isInspecting = false
  private var recreatesKeyspace: Bool = false
  private let nodes: [NodeID]
  /// The number of pages after which a snapshot loses its views, so that it needs another cut.
  private var pagesUntilLoss: UInt64?

  init(random: SeededRandom, nodes: [NodeID], _ world: World) {
    self.nodes = nodes
    self.random = random
    self.world = world
  }

  func create(_ process: OperatorProcess, _ increments: IncrementChecks) async throws {
    let directory = MemoryDirectory()
    var accepted = BackupCut()
    try await countingCuts(process) { taker in
      _ = try await taker.run(into: increments.target(beside: directory)) { cut, map, reader in
        accepted = cut
        try await inspect(cut) {
          // The views of a sick node would take so long that the backup seemed to make no progress.
          guard !world.options.profile.isBadDay else { return }
          try await checks.checkViews(of: cut, map, reader, world)
        }
      }
      try Task.checkCancellation()
      let backup = try SimulatedBackup(in: directory)
      try checks.checkFiles(of: backup, accepted, world)
      try increments.check(against: backup, world)
    }
  }

  func export(_ process: OperatorProcess) async throws {
    var snapshots = SnapshotChecks(&random)
    recreatesKeyspace = snapshots.recreatesKeyspace
    if random.chance(1, in: 4) { pagesUntilLoss = 2 + random.below(3) }
    try await countingCuts(process) { taker in
      try await taker.run(into: snapshots.spool) { cut, map, reader in
        try await inspect(cut) { try await snapshots.readViews(of: cut, map, reader) }
        snapshots.copyStarts(atWallMilliseconds: process.now.wallMilliseconds)
      }
      try Task.checkCancellation()
      try snapshots.check(world)
    }
  }

  private func inspect(_ cut: BackupCut, _ body: () async throws -> Void) async throws {
    isInspecting = true
    defer { isInspecting = false }
    checks.checkInstant(of: cut, world)
    try await body()
  }

  private func countingCuts(_ process: OperatorProcess, _ body: (BackupTaker) async throws -> Void)
    async throws
  {
    var isAccepted = false
    defer {
      if process.wasKilled { world.observer.counts.abandonedCuts += 1 }
      let failed = attempts.dropLast(isAccepted || process.wasKilled ? 1 : 0)
      world.observer.counts.invalidCuts += UInt64(failed.count)
    }
    let timeout: TimeAmount = max(.seconds(2), process.longestTimeout)
    try await body(BackupTaker(host: process, options: CallOptions(timeout: timeout)))
    isAccepted = true
    world.observer.counts.acceptedCuts += 1
  }

  func willSend(_ operation: ClientOperation, _ process: OperatorProcess) async throws -> String? {
    guard case .admin(.backup(let request), _, _, _) = operation, !isInspecting else { return nil }
    if attempts.last != request.attempt {
      attempts.append(request.attempt)
      phase = "prepare"
      isReleasing = false
      // The command has already resolved the name.
      if exchange(&recreatesKeyspace, with: false) {
        await SnapshotChecks.recreateKeyspace(process)
      }
    }
    if case .read = request.action, let pages: UInt64 = pagesUntilLoss {
      pagesUntilLoss = pages == 0 ? nil : pages - 1
      let close = BackupRequest(attempt: request.attempt, .close)
      for node in nodes where pages == 0 {
        _ = await process.perform(.backup(node, close), PolledClient.options)
      }
    }
    let step = step(of: request.action)
    if step != phase {
      phase = step
      if step == "hold" { checks.willHold(world) }
      if step == "open" || step == "release", !world.options.profile.isBadDay,
        random.chance(1, in: 16)
      {
        stallEnd = world.time + random.below(2_000_000_000)
      }
    }
    if world.time < stallEnd {
      try await process.sleep(for: TimeAmount(nanoseconds: stallEnd - world.time))
    }
    if step == "release", !isReleasing {
      isReleasing = true
      checks.willRelease(world)
    }
    return "backup \(step)"
  }

  private func step(of action: BackupRequest.Action) -> String {
    switch action {
    case .release: phase == "prepare" ? "prepare" : "release"
    case .renew: "renew"
    case .hold: "hold"
    case .open: "open"
    case .read: "read"
    case .close: "close"
    }
  }
}
