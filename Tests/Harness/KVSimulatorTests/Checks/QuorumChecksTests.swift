import KVAPEngine
import KVBase
import KVLeaderless
import KVNodeCore
import KVState
import KVWire
import Testing

@testable import KVSimulator

/// Each test gives the checks of ap keyspaces a history with at most one violation.
@Suite struct QuorumChecksTests {
  private static let partition = PartitionID(0)
  private static let wall: UInt64 = 1_000_000

  private func time(_ milliseconds: UInt64) -> HybridTime { HybridTime(milliseconds: milliseconds) }

  private func version(_ milliseconds: UInt64, _ node: UInt32 = 1) -> Version {
    Version(time: time(milliseconds), replica: ReplicaID(node: NodeID(node)))
  }

  private func update(
    _ milliseconds: UInt64, of node: UInt32 = 1, key: String = "o1", _ value: String? = "v",
    policy: ConflictPolicy = .lastWriteWins
  ) -> APEntry {
    let live = VersionedValue(version(milliseconds, node), value.map { Bytes($0) })
    return .update(
      KeyedRecord(KeyName(key), APRecord(policy, live: [live])), stableTime: .zero, hints: []
    )
  }

  // MARK: Logs

  /// Returns the checks that fail if the first node writes `entries`. The node starts with a
  /// ceiling of 10 ms, and has since made a ceiling of 100 ms durable.
  private func findings(
    _ entries: [APEntry], then: (inout APLogChecks) -> Void = { _ in }
  ) -> [Check] {
    var checks = APLogChecks(nodes: 3, partitions: 1)
    var status = APStatus(partition: Self.partition)
    status.ceiling = time(10)
    checks.recovered([status], by: 0)
    write([.ceiling(time(100))], 1, &checks)
    checks.persisted(1, by: 0)
    for entry in entries { write([entry], 2, &checks) }
    then(&checks)
    return checks.removeFindings().map(\.0)
  }

  private func write(_ entries: [APEntry], _ number: UInt64, _ checks: inout APLogChecks) {
    checks.written(
      [WrittenAPEntries(number: number, partition: Self.partition, entries: entries)],
      wallMilliseconds: 50, by: 0)
  }

  private func merge(_ milliseconds: UInt64, stableTime: UInt64) -> APEntry {
    guard case .update(let record, _, _) = update(milliseconds) else { return .ceiling(.zero) }
    return .merge([record], stableTime: time(stableTime))
  }

  @Test(arguments: [false, true])
  func anOldCoordinatorIsRejectedOnceTheJoinIsApplied(_ isApplied: Bool) throws {
    let entry = update(20, of: 2)
    guard case .update(let record, _, _) = entry else { throw WireError.invalid("no update") }
    let message = APMessage(
      partition: Self.partition, from: ReplicaID(node: NodeID(2)), to: ReplicaID(node: NodeID(1)),
      epoch: Epoch(1), stable: .zero, clock: .zero,
      body: .update(operation: 1, record, stableTime: .zero, isPeriodic: false))
    var status = APStatus(partition: Self.partition)
    status.joined = Epoch(isApplied ? 2 : 1)
    let found = findings([]) { checks in
      checks.applied([.join(Epoch(2))], Self.partition, by: 0)
      checks.finishedApply(status, by: 0)
      checks.sends(message, from: 1)
      self.write([entry], 2, &checks)
    }
    #expect(found.contains(.admission) == isApplied)
  }

  @Test func versionsRiseBetweenCeilings() {
    #expect(findings([update(20), update(30)]) == [])
    #expect(findings([update(20), update(20, key: "o2")]) == [.versions])
    #expect(findings([update(30), update(20)]) == [.versions])
    #expect(findings([update(10)]) == [.versions])
    #expect(findings([update(101)]) == [.versions])
    #expect(findings([.ceiling(time(200)), update(101)]) == [.versions])
    #expect(
      findings([.ceiling(time(200))]) { checks in
        checks.persisted(2, by: 0)
        self.write([self.update(101)], 3, &checks)
      } == [])
  }

  @Test func aVersionTooFarInTheFutureIsReported() {
    let latest = 50 + APLogChecks.leadMilliseconds
    #expect(findings([update(latest, of: 2)]) == [])
    #expect(findings([update(latest + 1, of: 2)]) == [.versions])
    #expect(findings([merge(latest + 1, stableTime: 0)]) == [.versions])
    // The highest clock reading counts, even after the clock is set back.
    let found = findings([]) { checks in
      checks.observeClock(wallMilliseconds: 51)
      for number in [2, 3] as [UInt64] {
        self.write([self.update(latest + 1, of: 2)], number, &checks)
      }
    }
    #expect(found == [])
  }

  @Test func fencesAndStableTimesAreEnforced() {
    #expect(findings([.fence(time(20)), update(21, of: 2), .commit(time(20))]) == [])
    #expect(findings([.fence(time(20)), update(20, of: 2)]) == [.stableTime])
    #expect(findings([.fence(time(20)), .commit(time(21))]) == [.stableTime])
    #expect(findings([merge(15, stableTime: 1)]) == [.stableTime])
    #expect(findings([.fence(time(20)), .commit(time(20)), merge(15, stableTime: 20)]) == [])
  }

  private func message(
    _ body: APMessage.Body, from: UInt32, to: UInt32
  ) -> APMessage {
    APMessage(
      partition: Self.partition, from: ReplicaID(node: NodeID(from)),
      to: ReplicaID(node: NodeID(to)), epoch: Epoch(1), stable: .zero, clock: .zero, body: body)
  }

  private func mark(_ milliseconds: UInt64) -> APMessage {
    message(.round(.mark(round: 1, time(milliseconds))), from: 1, to: 2)
  }

  @Test func aLowWaterMarkMustBeBelowAllWritesInFlight() {
    #expect(findings([update(20)]) { $0.sends(self.mark(19), from: 0) } == [])
    #expect(findings([update(20)]) { $0.sends(self.mark(20), from: 0) } == [.stableTime])
    #expect(
      findings([update(20)]) { checks in
        checks.applied([self.update(20)], Self.partition, by: 0)
        checks.sends(self.mark(20), from: 0)
      } == [])
    #expect(
      findings([]) { checks in
        checks.sends(self.mark(20), from: 0)
        self.write([self.update(20)], 2, &checks)
      } == [.stableTime])
  }

  /// The second replica sends a request. The first responds either before or after it syncs its
  /// log.
  @Test func aResponseBeforeTheSyncIsReported() {
    guard case .update(let record, _, _) = update(20, of: 2) else { return }
    let cases: [(APMessage.Body, APEntry, APMessage.Body)] = [
      (
        .update(operation: 7, record, stableTime: .zero, isPeriodic: false), update(20, of: 2),
        .updateAnswer(operation: 7, .stored)
      ),
      (
        .merge(transfer: 7, [record]), .merge([record], stableTime: .zero),
        .mergeAnswer(transfer: 7)
      ),
      (
        .round(.fence(round: 7, through: time(30))), .fence(time(30)),
        .round(.fenced(round: 7, nil))
      ),
    ]
    for (question, entry, answer) in cases {
      func findings(isDurable: Bool) -> [Check] {
        self.findings([]) { checks in
          checks.sends(self.message(question, from: 2, to: 1), from: 1)
          self.write([entry], 2, &checks)
          if isDurable { checks.persisted(2, by: 0) }
          checks.sends(self.message(answer, from: 1, to: 2), from: 0)
        }
      }
      #expect(findings(isDurable: false) == [.sentBeforeDurable], "\(answer)")
      #expect(findings(isDurable: true) == [], "\(answer)")
    }
  }

  // MARK: Records

  private func checks() -> APChecks { APChecks(nodes: 3, partitions: 1) }

  private func write(_ entry: APEntry, by nodes: [Int], _ checks: inout APChecks) {
    for node in nodes {
      checks.written([entry], by: node, trueMilliseconds: 0)
      checks.applied([entry], Self.partition, by: node)
    }
  }

  private func acknowledge(
    _ version: Version, of key: String, at level: Consistency, shown: [Version] = [],
    known: APChecks.Known? = nil, isPeriodic: Bool = false, _ checks: inout APChecks
  ) {
    checks.acknowledged(
      PlannedOperation(kind: .write("v"), key: key),
      APReceipt(
        level: level, node: version.replica.node, partition: Self.partition, version: version,
        clock: version.time, responders: []),
      shown: shown, known: known, isPeriodic: isPeriodic)
  }

  @Test func anAcknowledgementRequiresAsManyCopiesAsItsLevel() {
    for (level, needed) in [(Consistency.one, 1), (.quorum, 2), (.all, 3)] {
      for count in 1...3 {
        var checks = checks()
        write(update(20), by: Array(0..<count), &checks)
        acknowledge(version(20), of: "o1", at: level, &checks)
        #expect(checks.hasFound == (count < needed), "\(count) copies at '\(level)'")
      }
    }
  }

  /// A periodic write is appended to the log at the next tick.
  @Test func aWriteAcknowledgedEarlyMustEventuallyBeLogged() {
    for isWritten in [false, true] {
      var checks = checks()
      acknowledge(version(20), of: "o1", at: .one, isPeriodic: true, &checks)
      #expect(!checks.hasFound)
      if isWritten { write(update(20), by: [0], &checks) }
      guard case .update(let record, _, _) = update(20) else { return }
      checks.checkEnd(isWritten ? [record] : [], holds: { _ in true }, "n1")
      #expect(checks.removeFindings().map(\.0) == (isWritten ? [] : [.acknowledgedWrite]))
    }
  }

  @Test(arguments: [true, false], [[0], [0, 1]])
  func aWriteAtOneMayBeLostOnlyWithItsOnlyDisk(isLost: Bool, holders: [Int]) {
    var checks = checks()
    write(update(20), by: holders, &checks)
    acknowledge(version(20), of: "o1", at: .one, &checks)
    checks.forget(0, isLost: isLost)
    checks.checkEnd([], holds: { _ in true }, "n3")
    #expect(checks.hasFound != (isLost && holders == [0]))
  }

  @Test(arguments: [19, 20] as [UInt64])
  func aWriteReplicatedByAntiEntropyMustSurviveTheLossOfItsFirstDisk(stable: UInt64) {
    var checks = APChecks(nodes: 3, partitions: 1, changesMembers: true)
    write(update(20), by: [0], &checks)
    acknowledge(version(20), of: "o1", at: .one, &checks)
    var status = APStatus(partition: Self.partition)
    status.stable = time(stable)
    status.fence = time(stable)
    _ = checks.reported(status, by: 1, "n2")
    checks.forget(0, isLost: true)
    checks.checkEnd([], holds: { _ in true }, "n3")
    #expect(checks.hasFound == (stable == 20))
  }

  @Test(arguments: [false, true])
  func aSiblingMayReappearOnlyIfAllWritesThatSupersededItAreLost(isSupersededTwice: Bool) {
    var checks = checks()
    let writes = [10, 20, 30].map { update($0, policy: .siblings) }
    for (entry, holders) in zip(writes, [[1, 2], [0], [1, 2]]) {
      write(entry, by: holders, &checks)
    }
    acknowledge(version(20), of: "o1", at: .one, shown: [version(10)], &checks)
    acknowledge(
      version(30), of: "o1", at: .quorum, shown: isSupersededTwice ? [version(10)] : [], &checks)
    checks.forget(0, isLost: true)
    let live = [10, 30].map { VersionedValue(version($0), Bytes("v")) }
    let record = KeyedRecord(KeyName("o1"), APRecord(.siblings, live: live))
    checks.checkEnd([record], holds: { _ in true }, "n3")
    #expect(checks.hasFound == isSupersededTwice)
  }

  @Test func aLaterWriteHasAHigherVersion() {
    var checks = checks()
    write(update(20, key: "r1"), by: [0, 1], &checks)
    write(update(30, key: "r1"), by: [0, 1], &checks)
    let before = checks.known(of: KeyName("r1"))
    acknowledge(version(30), of: "r1", at: .quorum, known: before, &checks)
    acknowledge(version(20), of: "r1", at: .quorum, known: before, &checks)
    #expect(!checks.hasFound)
    let after = checks.known(of: KeyName("r1"))
    acknowledge(version(20), of: "r1", at: .quorum, known: after, &checks)
    #expect(checks.removeFindings().map(\.0) == [.realTime])
  }

  private func report(_ stable: UInt64, by node: Int, _ checks: inout APChecks) {
    var status = APStatus(partition: Self.partition)
    status.fence = time(stable)
    status.stable = time(stable)
    _ = checks.reported(status, by: node, "n\(node + 1)")
  }

  @Test func allReplicasMustAgreeWhenTheFirstAdvancesItsStableTime() {
    for holders in 2...3 {
      var checks = checks()
      write(update(20), by: Array(0..<holders), &checks)
      report(19, by: 0, &checks)
      #expect(!checks.hasFound)
      report(20, by: 0, &checks)
      #expect(checks.removeFindings().map(\.0) == (holders == 3 ? [] : [.stableTime]))
    }
  }

  /// A write can reach a log without the node's knowledge, for example if its sync reports a
  /// failure.
  @Test func aWriteCountsOnceAnyLogContainsIt() {
    var checks = checks()
    guard case .update(let record, _, _) = update(20) else { return }
    checks.checkEnd([record], holds: { _ in true }, "n1")
    #expect(!checks.hasFound)
    checks.written([update(30)], by: 1, trueMilliseconds: 0)
    checks.checkEnd([record], holds: { _ in true }, "n1")
    #expect(checks.removeFindings().map(\.0) == [.acknowledgedWrite])
    checks.written([update(20)], by: 1, trueMilliseconds: 0)
    checks.checkEnd([record], holds: { _ in true }, "n1")
    #expect(!checks.hasFound)
  }

  // MARK: Siblings

  @Test func onlySiblingsThatAClientReadAreSuperseded() {
    let key = KeyName("o1")
    let first = version(20)
    let second = version(30)
    let third = version(40)
    var checks = SiblingChecks()
    func judge(_ live: [Version]) -> Int {
      checks.check(live, of: key, after: checks.known(of: key)).count
    }
    checks.acknowledged(key, first, shown: [])
    checks.acknowledged(key, second, shown: [])
    #expect(judge([first, second]) == 0)
    #expect(judge([second]) == 1)
    // A write whose context includes the first version is in flight.
    checks.begins(key, shown: [first])
    #expect(judge([second]) == 0)
    #expect(judge([first, second]) == 0)
    checks.acknowledged(key, third, shown: [first])
    #expect(judge([second, third]) == 0)
    #expect(judge([first, second, third]) == 1)
    #expect(judge([third]) == 1)
  }
}
