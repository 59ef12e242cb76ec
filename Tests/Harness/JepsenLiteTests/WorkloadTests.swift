import JepsenHistory
import KVBase
import TestSupport
import Testing

@testable import JepsenCluster
@testable import JepsenRun
@testable import JepsenSupport

/// Runs workloads on an in-memory store. The tests run one at a time, because the clients of each
/// one keep the machine busy.
@Suite(.ownProcess) struct WorkloadTests {
  private struct Result {
    var verdicts: [Verdict]
    var history: [HistoryOperation]
  }

  private func judge(
    _ name: String, _ store: FakeStore, operations: Int = 800
  ) async throws -> Result {
    let entry = try #require(WorkloadCatalog.named(name))
    return try await judge(entry.make(name == "register" ? 12 : nil), store, operations)
  }

  private func judge(
    _ workload: any Workload, _ store: FakeStore, _ operations: Int
  ) async throws -> Result {
    let recorder = try Recorder(clock: RunClock(), file: nil)
    let load = Load(clients: 5, rate: 0, timeout: .seconds(1), seed: 5)
    let client = FakeClient(store: store)
    let own = load.caller(client, load.clients, recorder)
    await workload.prepare(own)
    let stop = StopFlag()
    let watcher = Task {
      while recorder.counts.all < operations { try await Task.sleep(for: .milliseconds(2)) }
      stop.set()
    }
    await load.run(
      workload, [any SystemClient](repeating: client, count: load.clients), recorder,
      until: 3_600_000_000_000, stop)
    watcher.cancel()
    let finalFrom = recorder.clock.now
    await workload.finish(own, recorder.history())
    let history = recorder.history()
    #expect(recorder.unsupported == nil && history.count >= operations)
    return Result(
      verdicts: RunChecker(history, finalFrom: finalFrom).verdicts(of: workload.checks),
      history: history)
  }

  @Test(arguments: WorkloadCatalog.all.filter { !$0.usesLibrary }.map(\.name))
  func soundStoresPass(workload: String) async throws {
    let result = try await judge(workload, FakeStore())
    #expect(!result.verdicts.isEmpty)
    for verdict in result.verdicts { #expect(verdict.status == .passed, "\(verdict)") }
    #expect(result.history.allSatisfy { $0.outcome != .unknown })
  }

  @Test(arguments: WorkloadCatalog.all.filter { !$0.usesLibrary }.map(\.name))
  func unknownOutcomesAreNotViolations(workload: String) async throws {
    let store = FakeStore(unknownPerThousand: 30)
    let result = try await judge(workload, store)
    for verdict in result.verdicts { #expect(verdict.status == .passed, "\(verdict)") }
    let unknown = result.history.filter { $0.outcome == .unknown }
    #expect(!unknown.isEmpty && unknown.allSatisfy { $0.endNanoseconds == nil })
    // A process makes no further operation after one with an unknown outcome.
    for operation in unknown {
      #expect(
        !result.history.contains {
          $0.process == operation.process && $0.startNanoseconds > operation.startNanoseconds
        })
    }
  }

  @Test(arguments: [
    ("register", FakeStore.Fault.staleRead), ("register", .lostWrite), ("register", .resurrection),
    ("list", .lostReplace), ("list", .staleRead), ("list", .replaceAnyVersion),
    ("set", .lostReplace), ("set", .staleRead), ("counter", .doubleAdd), ("counter", .repeatedSum),
    ("bank", .lostReplace), ("bank", .replaceAnyVersion), ("ids", .repeatedSum),
    ("scan", .shortScan),
    ("scan", .resurrection), ("session", .staleRead), ("session", .lostWrite),
    ("transfers", .halfWorkflow), ("transfers", .repeatedWorkflow), ("transfers", .doubleAdd),
    ("orders", .halfWorkflow), ("orders", .leakedRecord), ("queue", .lostWrite),
    ("queue", .shortJob), ("journals", .repeatedStep), ("journals", .remainingStep),
    ("journals", .lostReplace),
  ])
  func plantedFaultsAreFound(workload: String, fault: FakeStore.Fault) async throws {
    try await expectViolation(judge(workload, FakeStore(fault), operations: 2000))
  }

  private func expectViolation(_ result: Result) throws {
    let violated = result.verdicts.filter { $0.status == .violated }
    #expect(!violated.isEmpty, "\(result.verdicts)")
    for verdict in violated {
      #expect(!verdict.text.isEmpty)
      #expect(verdict.witness.map { !$0.operations.isEmpty } ?? false, "\(verdict)")
    }
  }

  @Test(arguments: [FakeStore.Fault.replaceAnyVersion, .deleteAnyVersion])
  func locksOnFaultyStoresAreFound(fault: FakeStore.Fault) async throws {
    let workload = LockWorkload(keys: 1, lease: .milliseconds(5))
    let store = FakeStore(fault, pauseMicroseconds: 2000)
    try await expectViolation(judge(workload, store, 2000))
  }

  @Test func locksWithoutFencingAreFound() async throws {
    let workload = LockWorkload(keys: 2, lease: .milliseconds(5), isFenced: false)
    try await expectViolation(judge(workload, FakeStore(), 2000))
    let fenced = LockWorkload(keys: 2, lease: .milliseconds(5))
    let result = try await judge(fenced, FakeStore(), 2000)
    for verdict in result.verdicts { #expect(verdict.status == .passed, "\(verdict)") }
  }

  @Test(arguments: [
    ("completed", ["s", "c"], true, true), ("completed", ["s", "c", "s"], true, false),
    ("completed", ["c"], true, false), ("undone", ["c"], true, true),
    ("undone", ["s", "c"], true, false), ("resolved", ["s", "c"], true, true),
    ("resolved", ["s", "c", "s"], true, false), ("resolved", ["s"], false, false),
  ])
  func aJournalMustMatchTheOutcome(end: String, lines: [String], isContested: Bool, passes: Bool) {
    func operation(_ kind: HistoryOperation.Kind, _ value: HistoryValue, at start: UInt64)
      -> HistoryOperation
    {
      HistoryOperation(
        process: 0, kind: kind, key: kind == .transfer ? "w" : "j", value: value,
        result: kind == .transfer ? .text(end) : nil, startNanoseconds: start,
        endNanoseconds: start + 1, outcome: .ok)
    }
    var history = [operation(.transfer, .map([.init("j", .list([.text("s")]))]), at: 0)]
    if isContested { history.append(operation(.append, .text("c"), at: 0)) }
    history.append(operation(.read, .list(lines.map { .text($0) }), at: 10))
    var check = WorkflowCheck(history, finalFrom: 10)
    #expect(check.verdict().status == (passes ? .passed : .violated))
  }

  /// A workflow with an unknown outcome is neither a violation nor a success. The others are still
  /// checked.
  @Test func unfinishedWorkflowsAreNotChecked() {
    func operation(
      _ kind: HistoryOperation.Kind, _ key: String, _ value: HistoryValue, result: String? = nil,
      at start: UInt64
    ) -> HistoryOperation {
      let isOpen = kind == .transfer && result == nil
      return HistoryOperation(
        process: 0, kind: kind, key: key, value: value, result: result.map { .text($0) },
        startNanoseconds: start, endNanoseconds: isOpen ? nil : start + 1,
        outcome: isOpen ? .unknown : .ok)
    }
    func status(_ b: Int64) -> Verdict.Status {
      var check = WorkflowCheck(
        [
          operation(.write, "a", 5, at: 0), operation(.write, "b", 5, at: 1),
          operation(.transfer, "w1", .map([.init("a", 1)]), at: 2),
          operation(.transfer, "w2", .map([.init("b", 1)]), result: "completed", at: 3),
          operation(.read, "a", 9, at: 10), operation(.read, "b", .integer(b), at: 11),
        ], finalFrom: 10)
      return check.verdict().status
    }
    #expect(status(6) == .unknown)
    #expect(status(5) == .violated)
  }

  @Test func staleReadsAreMeasuredAndAreNotViolations() async throws {
    let result = try await judge("stale", FakeStore(.staleRead))
    #expect(result.verdicts.first?.status == .passed, "\(result.verdicts)")
  }

  @Test(arguments: [QuorumLevel.one, .quorum, .all])
  func registersWithoutConsensusAreCheckedByLevel(level: QuorumLevel) async throws {
    let sound = try await judge(RegisterWorkload(keys: 12, level: level), FakeStore(), 800)
    for verdict in sound.verdicts { #expect(verdict.status == .passed, "\(verdict)") }
    #expect(Set(sound.history.map(\.kind)) == [.read, .write, .delete])
    let faulty = try await judge(
      RegisterWorkload(keys: 12, level: level), FakeStore(.lostWrite), 2000)
    guard level == .one else { return try expectViolation(faulty) }
    // Level `one` does not guarantee this, so the losses are only counted.
    #expect(Verdict.Status(of: faulty.verdicts) == .passed, "\(faulty.verdicts)")
    #expect(faulty.verdicts.contains { $0.statusLabel == "allowed" && $0.witness != nil })
    #expect(
      faulty.verdicts.contains { $0.text.contains("final reads lack an acknowledged write") })
  }

  @Test func rotationGivesEveryKeyItsShare() {
    let wheel = RotatingKeys("k", keys: 2, usesPerKey: 10)
    var random = SeededRandom(seed: 4)
    for _ in 0..<100 { _ = wheel.use(&random) }
    #expect((9...12).contains(wheel.all.count) && wheel.all.first == "k-0")
  }

  @Test func openSchedulesKeepTheirRate() async throws {
    let entry = try #require(WorkloadCatalog.named("ids"))
    let recorder = try Recorder(clock: RunClock(), file: nil)
    let load = Load(clients: 4, rate: 400, timeout: .seconds(1), seed: 5)
    let client = FakeClient(store: FakeStore())
    await load.run(
      entry.make(nil), [any SystemClient](repeating: client, count: 4), recorder,
      until: 1_000_000_000, StopFlag())
    #expect((150...450).contains(recorder.counts.all), "\(recorder.counts)")
  }
}
