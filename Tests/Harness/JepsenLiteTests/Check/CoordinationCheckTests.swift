import JepsenHistory
import KVCommandLine
import Testing

@testable import JepsenRun

/// Returns an operation that lasts for one millisecond.
private func operation(
  _ kind: HistoryOperation.Kind, _ key: String, at milliseconds: UInt64,
  _ value: HistoryValue? = nil, result: HistoryValue? = nil, version: UInt64? = nil,
  _ outcome: HistoryOperation.Outcome = .ok
) -> HistoryOperation {
  var operation = HistoryOperation(
    process: 0, kind: kind, key: key, value: value, result: result,
    startNanoseconds: milliseconds * 1_000_000,
    endNanoseconds: outcome == .unknown ? nil : (milliseconds + 1) * 1_000_000, outcome: outcome)
  operation.index = version
  return operation
}

private func event(_ key: String, _ version: UInt64, _ value: String?) -> WatchLog.Event {
  WatchLog.Event(key: key, version: version, partition: key == "other" ? 1 : 0, value: value)
}

private func map(_ fields: KeyValuePairs<String, HistoryValue>) -> HistoryValue {
  .map(fields.map { HistoryValue.Field($0, $1) })
}

private func expectViolation(
  _ verdict: Verdict, _ text: String, sourceLocation: SourceLocation = #_sourceLocation
) {
  #expect(
    verdict.status == .violated && verdict.text.contains(text) && verdict.witness != nil,
    "\(verdict.text)", sourceLocation: sourceLocation)
}

@Suite struct WatchCheckTests {
  private let writes = [
    operation(.write, "a", at: 0, "1", version: 1),
    operation(.transfer, "a", at: 2, map(["a": "2", "b": "3"]), version: 2),
    operation(.delete, "a", at: 4, version: 3), operation(.delete, "a", at: 6),
    operation(.write, "b", at: 8, "4", .unknown),
    operation(.write, "other", at: 10, "5", version: 1),
    operation(.write, "a", at: 12, "6", .refused("no quorum")),
  ]
  private let all = [
    event("a", 1, "1"), event("a", 2, "2"), event("b", 2, "3"), event("a", 3, nil),
    event("b", 5, "4"), event("other", 1, "5"),
  ]

  /// Checks `log` beside two correct watchers.
  private func check(_ log: WatchLog) -> Verdict {
    let logs = [
      WatchLog(events: all, resumptions: 1),
      WatchLog(listing: [all[2]], events: Array(all[4...])), log,
    ]
    return WatchCheck.verdict(writes + logs.map { operation(.scan, "", at: 20, $0.historyValue) })
  }

  @Test func partitionsMayInterleave() {
    #expect(check(WatchLog(events: [all[5]] + all[..<5])).status == .passed)
  }

  @Test(arguments: 0..<6) func everyGapIsFound(position: Int) {
    var events = all
    events.remove(at: position)
    expectViolation(check(WatchLog(events: events)), "missed \(all[position].summary)")
  }

  @Test func duplicatesAndReorderingAreFound() {
    expectViolation(check(WatchLog(events: all + [all[5]])), "twice")
    expectViolation(check(WatchLog(events: [0, 1, 3, 2, 4, 5].map { all[$0] })), "out of order")
    expectViolation(check(WatchLog(listing: [all[0]], events: all)), "twice")
  }

  @Test func eventsNeedAWrite() {
    for extra in [event("a", 9, "6"), event("b", 9, "4"), event("a", 9, nil)] {
      expectViolation(check(WatchLog(events: all + [extra])), "no write explains")
    }
    expectViolation(check(WatchLog(events: [event("a", 1, "2")])), "that version is 1")
  }

  @Test func aFailedWatchMayStopButNotSkip() {
    #expect(check(WatchLog(events: Array(all[..<3]), error: "too old")).status == .passed)
    #expect(check(WatchLog(events: Array(all[..<2]), error: "too old")).status == .passed)
    expectViolation(check(WatchLog(events: [all[0], all[4]], error: "too old")), "missed")
  }

  @Test func initialRecordsContinueWithoutAGap() {
    expectViolation(check(WatchLog(listing: [all[0]], events: Array(all[2...]))), "missed put 2")
    expectViolation(check(WatchLog(listing: [], events: Array(all[4...]))), "missed put 3")
  }

  @Test(arguments: [(1, true), (15, false)] as [(UInt64, Bool)])
  func onlyAnEarlierUnknownDeleteExplainsAMissingRecord(start: UInt64, isValid: Bool) {
    let log = WatchLog(listing: [], events: Array(all[1...]))
    let history =
      writes + [operation(.delete, "a", at: start, nil, .unknown)]
      + [operation(.scan, "", at: 20, log.historyValue)]
    #expect((WatchCheck.verdict(history).status != .violated) == isValid)
  }

  @Test func aRunWithoutWatchersIsInvalid() {
    #expect(WatchCheck.verdict(writes).status == .invalid)
  }
}

@Suite struct ExpiryCheckTests {
  private let sound = [
    operation(.write, "a", at: 0, 100), operation(.read, "a", at: 50, "x"),
    operation(.read, "a", at: 150), operation(.read, "a", at: 1000),
  ]
  private let write = operation(.write, "b", at: 10, 100)

  private func check(_ operations: HistoryOperation...) -> Verdict {
    ExpiryCheck.verdict(sound + operations, finalFrom: 1_000_000_000)
  }

  @Test func lateExpiryAndLateWritesPass() {
    #expect(check(write, operation(.read, "b", at: 900, "x")).status == .passed)
    let unknown = operation(.write, "b", at: 10, 100, .unknown)
    let reads = (operation(.read, "b", at: 20), operation(.read, "b", at: 300, "x"))
    #expect(check(unknown, reads.0, reads.1).status == .passed)
  }

  @Test func earlyExpiryIsFound() {
    expectViolation(check(write, operation(.read, "b", at: 90)), "early")
    expectViolation(check(write, operation(.cas, "b", at: 90, 100, .mismatch)), "early")
    #expect(check(write, operation(.read, "b", at: 106)).status == .passed)
  }

  @Test func onlyAnAcknowledgedRenewalCounts() {
    let read = operation(.read, "b", at: 150)
    expectViolation(check(write, operation(.cas, "b", at: 90, 100), read), "early")
    #expect(check(write, operation(.cas, "b", at: 90, 100, .unknown), read).status == .passed)
  }

  @Test func aReturningKeyIsFound() {
    let absent = operation(.read, "b", at: 200)
    expectViolation(check(write, absent, operation(.read, "b", at: 300, "x")), "returned")
    expectViolation(check(write, absent, operation(.cas, "b", at: 300, 100)), "returned")
    expectViolation(check(operation(.read, "b", at: 300, "x")), "not written")
  }

  @Test func onlyPermanentKeysRemain() {
    let persist = operation(.cas, "b", at: 20, ExpiryCheck.permanent)
    let alive = operation(.read, "b", at: 1000, "x")
    expectViolation(check(write, alive), "had not expired")
    #expect(check(write, persist, alive).status == .passed)
    expectViolation(check(write, persist, operation(.read, "b", at: 1000)), "early")
  }

  @Test func aRunWithoutExpiryIsInvalid() {
    #expect(ExpiryCheck.verdict(Array(sound[..<2]), finalFrom: .max).status == .invalid)
  }
}

@Suite struct LeasedLockCheckTests {
  /// The first holder pauses, its lease ends at 100 ms, and the second holder takes over.
  private var history = [
    operation(.acquire, "l", at: 0, result: 1), operation(.write, "l", at: 2, 1, version: 2),
    operation(.acquire, "l", at: 110, result: 5), operation(.write, "l", at: 112, 5, version: 6),
    operation(.cas, "l", at: 114, 5, version: 7), operation(.cas, "l", at: 120, 1, .mismatch),
    operation(.release, "l", at: 122, 1, result: 100_000_000),
  ]
  private var verdict: Verdict { LeasedLockCheck.verdict(history) }

  @Test func aFencedHolderPasses() { #expect(verdict.status == .passed) }

  @Test mutating func overlapIsFound() {
    history[6].result = 115_000_000
    expectViolation(verdict, "was valid")
  }

  @Test mutating func tokensMustRise() {
    history.append(operation(.acquire, "l", at: 200, result: 4))
    expectViolation(verdict, "was issued after")
    history[7].result = 5
    expectViolation(verdict, "twice")
  }

  @Test(arguments: [3, 8]) mutating func anAcceptedStaleWriteIsFound(version: UInt64) {
    history[5] = operation(.cas, "l", at: 120, 1, version: version)
    expectViolation(verdict, "out of order")
  }

  @Test mutating func aRefusedWriteThatTookEffectIsFound() {
    history.append(operation(.read, "l", at: 130, "5"))
    #expect(verdict.status == .passed)
    history.append(operation(.read, "l", at: 132, "1"))
    expectViolation(verdict, "whose write was refused")
  }

  @Test mutating func theHighestTokenMustBeAccepted() {
    history[4].outcome = .mismatch
    expectViolation(verdict, "the highest")
  }

  @Test mutating func aRunWithoutARefusedWriteIsInvalid() {
    history.remove(at: 5)
    #expect(verdict.status == .invalid)
  }
}

@Suite struct VersionOrderCheckTests {
  /// A saga debits `a` at version 2 and is undone at version 4. A transaction runs in between.
  private var events = [
    event("a", 1, "10"), event("a", 2, "7"), event("a", 3, "6"), event("b", 3, "1"),
    event("a", 4, "9"),
  ]
  private var history = [
    Self.transaction(at: 0, 2, reads: ["a": "7", "b": ""]),
    Self.transaction(at: 2, 3, reads: ["a": "7"], adds: ["a": -1, "b": 1]),
    Self.transaction(at: 100, 4, reads: ["a": "9", "b": "1"]),
    operation(.transfer, "saga-1", at: 0, result: "undone"),
    operation(.transfer, "saga-2", at: 0, result: "completed"),
  ]

  private static func transaction(
    at time: UInt64, _ version: UInt64, reads: KeyValuePairs<String, HistoryValue>,
    adds: KeyValuePairs<String, HistoryValue> = [:]
  ) -> HistoryOperation {
    operation(
      .transfer, VersionOrderCheck.key, at: time, map(adds), result: map(reads), version: version)
  }

  private func check(total: Int64 = 10) -> Verdict {
    let watcher = operation(.scan, "", at: 200, WatchLog(events: events).historyValue)
    return VersionOrderCheck.verdict(history + [watcher], total: total, finalFrom: 100_000_000)
  }

  @Test func sagaStepsAreVisible() { #expect(check().status == .passed) }

  @Test mutating func anUnfinishedSagaLeavesTheTotalUndecided() {
    var saga = operation(.transfer, "running", at: 50, map([:]))
    saga.outcome = .unknown
    history.append(saga)
    #expect(check(total: 11).status == .invalid)
  }

  @Test mutating func aStaleValueIsFound() {
    history[1].result = map(["a": "10"])
    expectViolation(check(), "the watch shows 7")
  }

  @Test mutating func aStaleVersionIsFound() {
    history.append(Self.transaction(at: 10, 2, reads: ["a": "7"]))
    expectViolation(check(), "had already ended")
  }

  @Test mutating func aMissedSagaIsFound() {
    events.append(event("order", 5, "placed"))
    history[4] = operation(.transfer, "2", at: 100, map(["order": "placed"]), result: "completed")
    #expect(check().status == .passed)
    history[4] = operation(.transfer, "2", at: 50, map(["order": "placed"]), result: "completed")
    expectViolation(check(), "had already completed")
  }

  @Test mutating func aPartialWriteIsFound() {
    events.remove(at: 3)
    expectViolation(check(), "but the watch has")
  }

  @Test func lostMoneyIsFound() { expectViolation(check(total: 11), "add up to 10") }

  @Test mutating func aRunWithoutEventsIsInvalid() {
    events = []
    #expect(check().status == .invalid)
  }
}

@Suite struct AuditCheckTests {
  /// Returns the verdict of `two-banks` on the bank with `prefix`, which opens with a total of 10.
  /// The audit by `method` finds `balances` at `time`, and the others are final and exact.
  private func check(
    _ prefix: String, _ balances: [Int64], by method: PlainAudit? = nil, at time: UInt64 = 9
  ) -> Verdict {
    let methods: [PlainAudit?] = [nil] + (prefix == "balance-" ? PlainAudit.allCases : [])
    let audits: [HistoryOperation] = methods.map { own in
      let reads: [RegisterStep] = (own == method ? balances : [7, 3]).enumerated().map {
        RegisterStep(isWrite: false, key: "\(prefix)\($0)", value: .integer($1))
      }
      var audit: HistoryOperation = operation(
        .txn, "", at: own == method ? time : 9, RegisterStep.transaction(reads))
      audit.result = own.map { .text($0.rawValue) }
      return audit
    }
    let history = [
      operation(.write, "balance-0", at: 0, 10), operation(.write, "account-0", at: 0, 10),
      operation(.transfer, prefix + "0", at: 2, result: "completed"),
    ]
    let checks = CrossBankWorkload(accounts: 2, comparesSagas: true).checks
    let verdicts = RunChecker(history + audits, finalFrom: 8_000_000).verdicts(of: checks)
    return verdicts[prefix == "balance-" ? 0 : 1]
  }

  @Test func onlySagasMayShowHalfOfATransfer() {
    #expect(check("balance-", [7, 3]).status == .passed)
    #expect(check("account-", [7, 3]).status == .passed)
    #expect(check("balance-", [7, 0]).statusLabel == "violated")
    #expect(check("account-", [7, 0]).statusLabel == "allowed")
  }

  @Test(arguments: PlainAudit.allCases) func aPlainReadMustHaveTheTotal(method: PlainAudit) {
    expectViolation(check("balance-", [7, 0], by: method), "1 of 2 plain reads")
    #expect(check("balance-", [7, 3], by: method, at: 4).status == .invalid)
  }

  @Test func anOverdraftIsFound() { expectViolation(check("balance-", [-1, 11]), "negative") }

  @Test func aFinalAuditIsRequired() {
    #expect(check("balance-", [7, 3], at: 4).status == .invalid)
  }
}

@Suite struct LibraryWorkloadTests {
  @Test(arguments: WorkloadCatalog.all.filter(\.usesLibrary).map(\.name))
  func otherSystemsAreRefused(workload: String) {
    let flags = ["--out", "x", "--workload", workload, "--system", "etcd", "--bin", "x"]
    let error = #expect(throws: UsageError.self) { try RunArguments(flags) { _ in nil } }
    #expect(error?.description.contains("client library") == true)
  }
}
