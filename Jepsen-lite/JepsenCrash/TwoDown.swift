internal import KVBase
internal import KVClient
internal import KVLoop

/// The `two-down` scenario: kills two of three nodes. The survivor must promptly report that it has
/// no quorum, with a reason, and must still serve stale reads. The cluster must recover when the
/// other nodes return.
enum TwoDown {
  /// Twice the maximum election timeout, in nanoseconds.
  private static let bound: UInt64 = 1_200_000_000

  private struct TimedCall: Sendable {
    var isPut: Bool
    var began: UInt64
    var ended: UInt64
    var error: KVError?
  }

  static func run(
    _ arguments: CrashArguments, _ cluster: CrashCluster, _ report: inout CrashReport
  ) async throws {
    let crew = try await BackgroundWriters(arguments, cluster)
    defer { crew.addViolations(to: &report) }
    crew.start()
    try await Task.sleep(for: .seconds(1))
    var puts: [UInt64] = []
    var gets: [UInt64] = []
    var recovered: [UInt64] = []
    var stale = 0
    for round in 1...arguments.rounds(of: .twoDown) {
      let survivor = CrashCluster.nodes[round % CrashCluster.nodes.count]
      let down = CrashCluster.nodes.filter { $0 != survivor }
      let client = try Client(endpoints: cluster.endpoints)
      // Connect the client and write values for the stale reads.
      for key in 0..<32 { try await client.put("two-down-\(key)", "round \(round)") }
      try await cluster.waitUntilApplied()
      let killedAt = try await cluster.kill(down)
      let answers = await issueCalls(client, since: killedAt)
      check(answers, round, &puts, &gets, &report)
      stale += await readStale(client, &report)
      await client.close()
      recovered.append(try await cluster.restartAndElect(down))
      try await cluster.waitUntilBalanced()
    }
    for problem in try await crew.readBack() { report.violated(problem) }
    report.times("kill to UNAVAILABLE, put", "put_unavailable", puts)
    report.times("kill to UNAVAILABLE, get", "get_unavailable", gets)
    report.times("time to elect all leaders", "recovered", recovered)
    report.addLine("stale reads served by the surviving node: \(stale)")
    report.fact("stale_reads", stale)
    await crew.finish(&report)
  }

  /// Issues a put and a linearizable get every 50 ms for two seconds, cycling through the keys.
  private static func issueCalls(_ client: Client, since killedAt: Instant) async -> [TimedCall] {
    await withTaskGroup(of: TimedCall.self) { group in
      for turn in 0..<40 {
        for isPut in [true, false] {
          group.addTask { await issueCall(client, turn, isPut, since: killedAt) }
        }
        try? await Task.sleep(for: .milliseconds(50))
      }
      var answers: [TimedCall] = []
      for await answer in group { answers.append(answer) }
      return answers.sorted { $0.ended < $1.ended }
    }
  }

  @concurrent
  private static func issueCall(
    _ client: Client, _ turn: Int, _ isPut: Bool, since killedAt: Instant
  ) async -> TimedCall {
    let key = "two-down-\(turn % 32)"
    let began = (SystemClock.instant() - killedAt).nanoseconds
    var answer = TimedCall(isPut: isPut, began: began, ended: began)
    do {
      if isPut {
        try await client.put(key, "without quorum")
      } else {
        _ = try await client.get(key)
      }
    } catch {
      answer.error = error
    }
    answer.ended = (SystemClock.instant() - killedAt).nanoseconds
    return answer
  }

  private static func check(
    _ answers: [TimedCall], _ round: Int, _ puts: inout [UInt64], _ gets: inout [UInt64],
    _ report: inout CrashReport
  ) {
    for isPut in [true, false] {
      let name = isPut ? "put" : "get"
      let mine = answers.filter { $0.isPut == isPut }
      // Ignore calls that started within 50 ms of the kill, because a majority may still have
      // served them.
      let served = mine.filter { $0.error == nil && $0.began > 50_000_000 }
      if !served.isEmpty {
        report.violated("round \(round): \(served.count) \(name)s succeeded without a majority")
      }
      let refused = mine.filter { $0.error?.kind == .unavailable && $0.error?.isNoQuorum == true }
      guard let first = refused.first, let error = first.error else {
        let output = mine.first { $0.error != nil }?.error?.message ?? "none"
        report.tooSlow(
          "round \(round): no \(name) failed with UNAVAILABLE; first error: \(output)")
        continue
      }
      if isPut { puts.append(first.ended) } else { gets.append(first.ended) }
      if first.ended > bound {
        report.tooSlow(
          "round \(round): quorum loss was reported too late: the first \(name) failed with "
            + "UNAVAILABLE \(DurationSummary.text(first.ended)) ms after the kill; "
            + "the limit is 1200 ms (two election timeouts)")
      }
      let late = refused.filter { $0.ended - $0.began > bound }
      if !late.isEmpty {
        report.tooSlow("round \(round): \(late.count) \(name)s took longer than 1200 ms to fail")
      }
      if let unsure = refused.first(where: {
        $0.error?.outcome == .unknown && (!isPut || $0.began > bound)
      }) {
        report.tooSlow(
          "round \(round): a \(name) that started \(DurationSummary.text(unsure.began)) ms after "
            + "the kill had an unknown outcome; expected a definite failure")
      }
      if round == 1, let last = refused.last?.error {
        report.addLine("error message for \(name): \(last.message)")
        report.fact("\(name)_sentence", .text(last.message))
      }
      if let problem = problem(withMessageOf: error) {
        report.violated("round \(round): \(problem)")
      }
    }
  }

  /// Checks that the error names its cause and a remedy. A put that was in flight during the kill
  /// can have an unknown outcome, and its remedy is then to read the key.
  static func problem(withMessageOf error: KVError) -> String? {
    let remedy = error.outcome == .unknown ? "read the key" : "retry"
    if error.message.contains("quorum"), error.message.contains(remedy) { return nil }
    return
      "the UNAVAILABLE error must contain 'quorum' and '\(remedy)', but it is: \(error.message)"
  }

  private static func readStale(_ client: Client, _ report: inout CrashReport) async -> Int {
    var answered = 0
    var wrong = 0
    for key in 0..<32 {
      do {
        let found = try await client.find("two-down-\(key)", consistency: .stale())
        if found.value != nil, found.receipt.served == "stale" { answered += 1 } else { wrong += 1 }
      } catch {
        report.tooSlow("a stale read of two-down-\(key) failed: \(error.message)")
      }
    }
    if wrong > 0 {
      report.violated(
        "\(wrong) of 32 stale reads returned no value, or were not served as stale reads")
    }
    return answered
  }
}
