import KVBase
import KVCommand
import KVState
import TestSupport
import Testing

/// The sessions that a partition evicts, and the clients that it admits afterwards
/// (Sources/Storage/KVState/Sessions/README.md).
@Suite struct StateEvictionTests {
  private let group = GroupID(1)

  private func put(_ key: Bytes = "k") -> CommandBody {
    .mutate(keyspace: .default, key: key, .put(value: "v"))
  }

  private func stamp(_ client: ClientID, _ sequence: UInt64 = 1) -> SessionStamp {
    SessionStamp(client: client, sequence: sequence, lowestUnacknowledged: sequence)
  }

  private func client(_ created: UInt64, _ random: UInt64 = 1) -> ClientID {
    ClientID(createdMilliseconds: created, random: random)
  }

  private func fresh(limit: Int) throws -> (StateMachines<MemoryState>, StateTestLog) {
    let machines = StateMachines(
      store: MemoryState(), limits: ReplicaLimits { $0.sessionsPerGroup = limit })
    try machines.createGroup(group)
    return (machines, StateTestLog(group))
  }

  /// Compares a table of four sessions with a model. Clients with skewed clocks arrive, leave,
  /// retry and reuse sequence numbers, while the node restarts and installs snapshots.
  @Test(arguments: StoreKind.allCases, Effort.sample(2, of: 0..<12 as Range<UInt64>))
  func aSmallTableMatchesTheModel(_ kind: StoreKind, _ seed: UInt64) throws {
    func body<F: StoreFixture>(_ fixture: F) throws {
      var random = SeededRandom(seed: seed)
      var clients = RandomClients(5, &random)
      clients.lifetime = 8
      var log = StateTestLog(group, time: 100_000)
      var model = NaiveGroup(time: log.time)
      model.limit = 4
      var machines = StateMachines(
        store: fixture.store, limits: ReplicaLimits { $0.sessionsPerGroup = 4 })
      var generation = firstGeneration
      try machines.createGroup(group)
      var evictions = 0
      var refusals = 0
      for batch in 0..<200 {
        let before = log.lastIndex
        var expected: [CommandResult] = []
        for _ in 0...random.below(6) {
          if random.chance(1, in: 3) { log.time += random.below(40) }
          model.time = log.time
          // Some clients are created slightly ahead of log time.
          clients.time = log.time - 10
          let command = clients.next(&random)
          let cutoff = model.cutoff
          let entry = log.append(.command, encoded(command))
          expected.append(model.apply(command, at: entry.index))
          if model.cutoff > cutoff { evictions += 1 }
          if case .createdAhead = expected[expected.count - 1] { refusals += 1 }
        }
        let results = try machines.apply([log.request(after: before, generation: generation)])
        #expect(results[0].results == expected, "\(kind), seed \(seed), batch \(batch)")
        let status = try #require(machines.status(of: group))
        #expect(status.sessionCount == model.sessions.count)
        #expect(status.sessionCutoffMilliseconds == model.cutoff)
        #expect(status.sessionCutoffMilliseconds <= status.logTimeMilliseconds)
        if random.chance(1, in: 12) {
          machines = StateMachines(
            store: fixture.store, limits: ReplicaLimits { $0.sessionsPerGroup = 4 })
          _ = try machines.open(group, generation: generation)
        }
        if random.chance(1, in: 20) {
          generation = generation.next
          try machines.install(machines.snapshot(group), group, generation)
        }
      }
      #expect(evictions > 20 && refusals > 0, "\(evictions) evictions, \(refusals) refusals")
    }
    try body(kind.make())
  }

  /// The session cutoff stays at or below log time. A client that adopts the time in a refusal is
  /// therefore admitted, however many sessions have future creation times.
  @Test(.fullOnly) func aClientThatAdoptsTheTimeOfARefusalIsAdmitted() throws {
    var (machines, log) = try fresh(limit: 8)
    log.time = 5_000
    for round in 0..<500 as Range<UInt64> {
      for number in 0..<8 as Range<UInt64> {
        let attacker = client(log.time + 1 + round % 4, 1_000 + round * 8 + number)
        _ = try machines.apply(put(), stamp(attacker), to: &log)
      }
      let correct = client(log.time, round)
      var result = try machines.apply(put(), stamp(correct), to: &log)
      // Log time advances while the refusal is in flight.
      log.time += 1
      if case .sessionExpired(let renewAt) = result {
        result = try machines.apply(put(), stamp(client(renewAt, round)), to: &log)
      }
      #expect(result == .written(version: log.lastIndex), "round \(round)")
      let status = try #require(machines.status(of: group))
      #expect(status.sessionCutoffMilliseconds <= status.logTimeMilliseconds)
    }
  }

  /// Every command of an evicted client is refused with a time. A client that adopts that time
  /// starts a new session.
  @Test func anEvictedClientReceivesARenewalTime() throws {
    var (machines, log) = try fresh(limit: 2)
    let evicted = client(900)
    for (number, one) in [evicted, client(901), client(902)].enumerated() {
      let result = try machines.apply(put(), stamp(one), to: &log)
      #expect(result == .written(version: LogIndex(UInt64(number) + 1)))
    }
    let refused = CommandResult.sessionExpired(renewAt: 1_000)
    for sequence in 1...2 as ClosedRange<UInt64> {
      #expect(try machines.apply(put(), stamp(evicted, sequence), to: &log) == refused)
    }
    let again = try machines.apply(put(), stamp(client(1_000), 2), to: &log)
    #expect(again == .written(version: log.lastIndex))
  }

  /// An ended session is evicted first, however recently it was used. Its late commands are
  /// refused.
  @Test func endedSessionsAreEvictedFirst() throws {
    var (machines, log) = try fresh(limit: 3)
    let idle = client(1)
    let left = client(2)
    let active = client(3)
    for one in [idle, left, active] { _ = try machines.apply(put(), stamp(one), to: &log) }
    let end = SessionStamp(client: left, sequence: 0, lowestUnacknowledged: 0)
    #expect(try machines.apply(.endSession, end, to: &log) == .done)
    #expect(try machines.apply(.endSession, end, to: &log) == .done)
    // Send a late retry, and a command that the partition has never seen.
    for sequence in [1, 2] as [UInt64] {
      #expect(try machines.apply(put(), stamp(left, sequence), to: &log) == .sequenceTooLow)
    }
    let cutoff = machines.status(of: group)?.sessionCutoffMilliseconds
    #expect(cutoff == 0)
    _ = try machines.apply(put(), stamp(client(4)), to: &log)
    for one in [idle, active] {
      let result = try machines.apply(put(), stamp(one, 2), to: &log)
      #expect(result == .written(version: log.lastIndex))
    }
    let refused = CommandResult.sessionExpired(renewAt: 1_000)
    #expect(try machines.apply(put(), stamp(left, 3), to: &log) == refused)
  }

  /// Ending an unknown session stores nothing and locks no client out.
  @Test func theEndOfAnUnknownSessionLeavesNothing() throws {
    var (machines, log) = try fresh(limit: 3)
    #expect(try machines.apply(.endSession, stamp(client(7)), to: &log) == .done)
    #expect(machines.status(of: group)?.sessionCount == 0)
    let result = try machines.apply(put(), stamp(client(7)), to: &log)
    #expect(result == .written(version: LogIndex(2)))
  }

  /// The session cutoff never rises above log time.
  @Test func expiryNeverPassesLogTime() throws {
    var (machines, log) = try fresh(limit: 3)
    _ = try machines.apply(put(), stamp(client(1_500)), to: &log)
    let body = CommandBody.expireSessions(createdThroughMilliseconds: .max)
    #expect(try machines.apply(body, to: &log) == .done)
    let status = try #require(machines.status(of: group))
    #expect(status.sessionCutoffMilliseconds == 1_000 && status.sessionCount == 1)
  }

}
