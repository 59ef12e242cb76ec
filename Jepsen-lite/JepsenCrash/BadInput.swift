internal import Glibc
internal import JepsenCluster
internal import JepsenSupport
internal import KVBase
internal import KVLoop

/// The `bad-input` scenario: sends malformed, half-open and idle connections to one node, which
/// must continue to serve its clients and peers.
enum BadInput {
  private static let victim = 1
  private static let fileLimit = 1024
  private static let badConnections = 450
  private static let idleConnections = 1100

  static func run(
    _ arguments: CrashArguments, _ cluster: CrashCluster, _ report: inout CrashReport
  ) async throws {
    let logAt = Scratch.size(cluster.layout.log(of: victim))
    let began = SystemClock.instant()
    let service = AvailabilityClients(endpoint: cluster.endpoints[victim - 1], keys: keys(cluster))
    try service.start()
    try await Task.sleep(for: .milliseconds(300))

    // Run each attack on its own thread, because raw sockets block.
    let port = cluster.layout.clientPorts[victim - 1]
    let seed = arguments.seed
    async let halfOpen = onThread { HalfOpen.measure(port: port) }
    let attack = await onThread {
      var attack = BadBytes(seed: seed)
      attack.attack(port: port, times: badConnections)
      return attack
    }
    check(attack, &report)
    check(await halfOpen, &report)
    let quiet = await service.takeResults()
    report.add(quiet, "bad bytes", servesNew: true)

    try await flood(.silent, port, cluster, service, &report)
    try await flood(.greeting, port, cluster, service, &report)
    await service.stop()
    try cluster.checkRunning()
    let seconds = (SystemClock.instant() - began).milliseconds / 1000
    checkLog(Scratch.read(cluster.layout.log(of: victim), from: logAt), seconds, &report)
  }

  /// Exhausts the node's connection limit with idle connections. A peer is restarted during the
  /// flood and must still be able to reconnect.
  private static func flood(
    _ kind: IdleFlood.Kind, _ port: UInt16, _ cluster: CrashCluster, _ service: AvailabilityClients,
    _ report: inout CrashReport
  ) async throws {
    async let held = onThread {
      IdleFlood.hold(kind, port: port, connections: idleConnections, milliseconds: 13_000)
    }
    try await Task.sleep(for: .seconds(1))
    let peer = 3
    try await cluster.kill([peer])
    let caughtUp = try await cluster.restartAndCatchUp(
      peer, reconnects: false, within: .seconds(20))
    let flood = await held
    report.addLine(
      "\(kind.rawValue) flood: opened \(flood.opened) idle connections to a node limited to "
        + "\(fileLimit) open files; it closed \(flood.closed) of them, "
        + "the first after \(flood.firstClosed) ms")
    report.fact("\(kind.rawValue)_opened", flood.opened)
    report.fact("\(kind.rawValue)_closed", flood.closed)
    if flood.opened < idleConnections {
      report.proves(
        nothing: "\(kind.rawValue) flood: only \(flood.opened) of \(idleConnections) idle "
          + "connections could be opened")
    }
    report.times("catch-up time of restarted peer", "\(kind.rawValue)_peer", [caughtUp])
    if caughtUp > 5_000_000_000 {
      report.tooSlow(
        "a restarted peer took \(DurationSummary.text(caughtUp)) ms to catch up during the "
          + "connection flood")
    }
    let lap = await service.takeResults()
    report.add(lap, "\(kind.rawValue) flood", servesNew: kind == .silent)
    if kind == .greeting {
      let refusal = lap.failures.first { $0.contains("limit of open files") }
      report.addLine("error returned to a client at the connection limit: \(refusal ?? "none")")
      if refusal == nil {
        report.violated(
          "no client error during the connection flood mentions the node's open file limit; "
            + "errors: \(lap.failures)")
      }
      // The flood has ended, so the node must accept new clients again.
      try await Task.sleep(for: .seconds(2))
      report.add(await service.takeResults(), "after the flood", servesNew: true, fewest: 3)
    }
  }

  // MARK: Verdicts

  private static func check(_ attack: BadBytes, _ report: inout CrashReport) {
    for (kind, tally) in zip(BadBytes.Kind.allCases, attack.tallies) {
      report.addLine(
        "\(kind.rawValue): \(tally.made) connections; the node closed \(tally.closed) of them "
          + "and sent an error on \(tally.explained) of them"
      )
      report.fact(kind.rawValue, tally.made)
    }
    for problem in attack.problems { report.violated(problem) }
    for delay in attack.delays { report.tooSlow(delay) }
    let made = attack.tallies.reduce(0) { $0 + $1.made }
    if made < badConnections * 9 / 10 {
      report.proves(nothing: "only \(made) of \(badConnections) bad connections could be opened")
    }
  }

  private static func check(_ half: HalfOpen, _ report: inout CrashReport) {
    report.times("half-open, until closed", "half_open_closed", half.closedAfter)
    if half.stillOpen > 0 {
      report.tooSlow(
        "\(half.stillOpen) connections with an incomplete handshake were still open after 13 s")
    }
    if let early = half.closedAfter.min(), early < 9_500_000_000 {
      report.violated(
        "a connection with an incomplete handshake was closed too early: after "
          + "\(DurationSummary.text(early)) ms, expected about 10 s")
    }
  }

  private static func checkLog(_ text: String, _ seconds: UInt64, _ report: inout CrashReport) {
    let lines = text.split(separator: "\n")
    report.addLine("node log: \(lines.count) lines in \(seconds) s, including:")
    // The log is rate-limited, so it may name only the connection limit or only the client limit.
    for expected in ["protocol violation", "no HELLO", "limit reached"] {
      guard let line = lines.first(where: { $0.contains(expected) }) else {
        report.violated("the node's log does not contain '\(expected)'")
        continue
      }
      report.addLine("  \(line)")
    }
    report.fact("log_lines", lines.count)
    if lines.count > Int(seconds) * 4 + 20 {
      report.violated("the node's log was flooded: \(lines.count) lines in \(seconds) s")
    }
  }

  // MARK: Helpers

  /// Returns one key for each partition whose preferred leader is the node under test.
  private static func keys(_ cluster: CrashCluster) -> [String] {
    cluster.partitions(preferring: victim).map {
      "bad-input-{\(Probe.tag(for: $0, of: cluster.partitions))}"
    }
  }

  /// Raises the harness's own soft limit on open files to the hard limit (at most 65,536). Returns
  /// the limits for the nodes.
  static func prepareFileLimits() throws -> [Int: Int] {
    var limit = rlimit()
    let files = __rlimit_resource_t(7)
    guard unsafe getrlimit(files, &limit) == 0, limit.rlim_max >= 4096 else {
      throw ClusterFailure("bad-input needs 4096 open files: raise the hard limit (ulimit -Hn)")
    }
    limit.rlim_cur = min(limit.rlim_max, 65_536)
    _ = unsafe setrlimit(files, &limit)
    return [victim: fileLimit]
  }

  static func onThread<Value: Sendable>(
    _ body: @escaping @Sendable () -> Value
  ) async -> Value {
    await withCheckedContinuation { continuation in
      _ = NamedThread(name: "attack") { continuation.resume(returning: body()) }
    }
  }
}

/// Measures when the node closes connections that send nothing or only half of a HELLO.
struct HalfOpen: Sendable {
  private(set) var closedAfter: [UInt64] = []
  private(set) var stillOpen = 0

  /// Opens both kinds of connection and waits for the node to close them. Blocks for about 10 s.
  static func measure(port: UInt16) -> HalfOpen {
    var result = HalfOpen()
    let hello = BadBytes.hello()
    let began = SystemClock.instant()
    let first = RawSocket(port: port)
    let second = RawSocket(port: port)
    second?.send(Array(hello.prefix(hello.count / 2)))
    for socket in [first?.release(), second?.release()] {
      guard let socket else { continue }
      let held = RawSocket(adopting: socket)
      if held.readToEnd(within: 13_000).ending == .closed {
        result.closedAfter.append((SystemClock.instant() - began).nanoseconds)
      } else {
        result.stillOpen += 1
      }
    }
    return result
  }
}

/// Holds many idle connections to a node and records when the node closes them.
struct IdleFlood: Sendable {
  enum Kind: String, Sendable {
    /// The connections never send anything.
    case silent
    /// The connections send a client HELLO and nothing else.
    case greeting
  }

  private(set) var opened = 0
  private(set) var closed = 0
  /// Milliseconds until the node closed the first connection.
  private(set) var firstClosed: UInt64 = 0

  /// Opens the connections and blocks for `milliseconds`.
  static func hold(
    _ kind: Kind, port: UInt16, connections: Int, milliseconds: UInt64
  ) -> IdleFlood {
    var result = IdleFlood()
    let began = SystemClock.instant()
    let hello = BadBytes.hello()
    var open: [pollfd] = []
    for _ in 0..<connections {
      guard let socket = RawSocket(port: port) else { continue }
      if kind == .greeting { socket.send(hello) }
      open.append(pollfd(fd: socket.release(), events: Int16(POLLIN), revents: 0))
    }
    result.opened = open.count
    while (SystemClock.instant() - began).milliseconds < milliseconds {
      guard unsafe poll(&open, nfds_t(open.count), 100) > 0 else { continue }
      for position in open.indices where open[position].revents != 0 {
        var piece = [UInt8](repeating: 0, count: 1024)
        guard unsafe recv(open[position].fd, &piece, piece.count, 0) <= 0 else { continue }
        close(open[position].fd)
        open[position].fd = -1
        if result.closed == 0 {
          result.firstClosed = (SystemClock.instant() - began).milliseconds
        }
        result.closed += 1
      }
    }
    for entry in open where entry.fd >= 0 { close(entry.fd) }
    return result
  }
}
