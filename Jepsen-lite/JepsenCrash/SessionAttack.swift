internal import JepsenCluster
internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVLoop
internal import KVWire

/// The `sessions` scenario: misbehaving clients attack a partition's client session table.
///
/// They try to fill the table. They also use client IDs with future creation times. A partition
/// refuses a new session whose creation time is no later than that of an evicted session, so
/// evicting a session from the future would lock out all other new clients. Well-behaved clients
/// must still be served, and an active client must keep its session.
enum SessionAttack {
  private static let sessions = ReplicaLimits().sessionsPerGroup + 4
  private static let workers = 8
  private static let partition = 0

  static func run(
    _ arguments: CrashArguments, _ cluster: CrashCluster, _ report: inout CrashReport
  ) async throws {
    let key = "session-attack-{\(Probe.tag(for: partition, of: cluster.partitions))}"
    var random = SeededRandom(seed: arguments.seed)
    for ahead in [Limits.creationAheadMilliseconds - 500, 86_400_000, 315_360_000_000] {
      let stamps = (0..<sessions).map { _ in stamp(ahead: ahead, &random) }
      var raw = RawClients(ports: cluster.layout.clientPorts, key: key + "-future")
      let answers = await raw.addEach(stamps)
      report.addLine(
        "\(sessions) commands from clients that claim a creation time \(ahead) ms in the future: "
          + "\(answers.written) written, "
          + "\(answers.refusedUnstarted) rejected before being proposed, "
          + "\(answers.refusedApplied) rejected when applied")
      report.fact("ahead_\(ahead)_written", answers.written)
      if answers.other > 0 {
        report.proves(nothing: "\(answers.other) commands got an unexpected reply or none")
      }
      await serve(cluster, key, "\(ahead) ms ahead", field: "ahead_\(ahead)_served", &report)
    }
    try await cluster.kill(CrashCluster.nodes)
    try await cluster.restartAndElect(CrashCluster.nodes)
    await serve(cluster, key, "after a restart of all nodes", field: "served", &report)
    try await churn(cluster, key, &random, &report)
    try cluster.checkRunning()
  }

  private static func stamp(ahead: UInt64, _ random: inout SeededRandom) -> SessionStamp {
    let created = SystemClock.wallMilliseconds() + ahead
    return SessionStamp(
      client: ClientID(createdMilliseconds: created, random: random.next()), sequence: 1,
      lowestUnacknowledged: 1)
  }

  /// Checks that the attacked partition still serves new clients.
  private static func serve(
    _ cluster: CrashCluster, _ key: String, _ when: String, field: String,
    _ report: inout CrashReport
  ) async {
    var times: [UInt64] = []
    for turn in 0..<20 {
      let began = SystemClock.instant()
      do {
        let client = try Client(endpoints: cluster.endpoints)
        let value = "\(when) \(turn)"
        try await putWithRetries(client, key, value)
        let found = try await client.get(key)
        await client.close()
        if found?.text != value {
          report.violated("\(when): a client did not read back the value that it had written")
        }
        times.append((SystemClock.instant() - began).nanoseconds)
      } catch {
        report.tooSlow("\(when): a well-behaved client was not served: \(error)")
      }
    }
    report.times("new client, \(when)", field, times)
  }

  /// Writes a value. Retries up to 20 times while the partition is unavailable, as during an
  /// election.
  private static func putWithRetries(
    _ client: Client, _ key: String, _ value: String
  ) async throws(KVError) {
    for attempt in 0... {
      do {
        try await client.put(key, value)
        return
      } catch {
        guard error.kind == .unavailable, attempt < 20 else { throw error }
      }
    }
  }

  // MARK: Session churn

  /// Keeps one client active while more short-lived clients arrive than the session table can hold.
  /// The first batch uses the client library, which closes its sessions. The second batch abandons
  /// its sessions.
  private static func churn(
    _ cluster: CrashCluster, _ key: String, _ random: inout SeededRandom,
    _ report: inout CrashReport
  ) async throws {
    var active = ActiveClient(
      raw: RawClients(ports: cluster.layout.clientPorts, key: key + "-active"),
      client: stamp(ahead: 0, &random).client)
    let began = SystemClock.instant()
    let each = (sessions + workers - 1) / workers
    let progress = Locked((running: workers, served: 0, failures: [String]()))
    for worker in 0..<workers {
      let endpoints = cluster.endpoints
      Task.detached {
        for turn in 0..<each {
          do {
            // Like kvctl, run one command and exit. Retry because a busy machine can trigger
            // elections.
            let client = try Client(endpoints: endpoints)
            try await putWithRetries(client, "\(key)-\(worker)", "\(turn)")
            await client.close()
            progress.withLock { $0.served += 1 }
          } catch {
            progress.withLock { $0.failures.append("\(error)") }
          }
        }
        progress.withLock { $0.running -= 1 }
      }
    }
    while progress.withLock({ $0.running }) > 0 {
      await active.add()
      try await Task.sleep(for: .milliseconds(50))
    }
    let (served, failures) = progress.withLock { ($0.served, $0.failures) }
    let seconds = (SystemClock.instant() - began).milliseconds / 1000
    report.addLine(
      "served \(served) short-lived clients in \(seconds) s; "
        + "meanwhile, one long-lived client ran \(active.sequence) commands")
    report.fact("short_clients", served)
    if !failures.isEmpty {
      report.tooSlow(
        "\(failures.count) short-lived clients were not served; first error: \(failures[0])")
    }
    var silent = active.raw
    silent.key += "-silent"
    for _ in 0..<(sessions + 99) / 100 {
      let stamps = (0..<100).map { _ in stamp(ahead: 0, &random) }
      _ = await silent.addEach(stamps)
      await active.add()
    }
    report.addLine(
      "\(sessions) more clients abandoned their sessions; "
        + "the long-lived client ran \(active.sequence) commands in total")
    report.fact("commands_of_the_active", Int(active.sequence))
    for problem in active.problems { report.violated(problem) }
    if active.isUnanswered { report.tooSlow("a command of the long-lived client got no reply") }
  }
}

/// A long-lived client that never changes its ID. If the partition evicted its session, the
/// client's next command would be rejected.
private struct ActiveClient {
  var raw: RawClients
  let client: ClientID
  var sequence: UInt64 = 0
  var problems: [String] = []
  /// The later sums are unknown once a command has had no reply.
  var isUnanswered = false

  mutating func add() async {
    guard !isUnanswered else { return }
    sequence += 1
    let stamp = SessionStamp(
      client: client, sequence: sequence, lowestUnacknowledged: sequence)
    let answers = await raw.addEach([stamp])
    guard answers.replies[0] != nil else {
      isUnanswered = true
      return
    }
    guard case .applied(.added(let sum, _), _)? = answers.replies[0], sum == sequence else {
      problems.append(
        "command \(sequence) of the long-lived client failed: "
          + "\(String(describing: answers.replies[0]))")
      return
    }
  }
}
