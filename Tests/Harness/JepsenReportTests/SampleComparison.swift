import JepsenHistory
import JepsenReport

/// A synthetic comparison of 30 s, in which n3 is isolated from 10 s to 20 s. Each of the three
/// nodes has one client, which makes ten calls per second.
enum SampleComparison {
  static let second = SampleRun.second

  static func make() -> ComparisonRecord {
    var run = RunRecord(
      system: "kvnode 1.0", workload: "comparison", nemeses: ["schedule"], seed: 1, seconds: 30,
      rate: 30, clients: 3, nodes: 3, command: "jepsen-lite compare",
      startedAt: "2026-01-31 12:00:00 UTC")
    run.loadEndNanoseconds = 30 * second
    run.faults = [fault(10, 20)]
    run.verdicts = [Verdict("heals", .passed, method: "polling", text: "healthy")]
    var cp = keyspace("cp")
    for at in cp.history.indices where isIsolated(cp.history[at]) {
      cp.history[at].outcome = .refused("no quorum")
    }
    cp.linearizability.sets = .yes
    cp.linearizability.registers = .yes
    var one = keyspace("one")
    one.additions.lost = one.history.filter { isIsolated($0) && $0.kind == .add }
      .map { .init(write: $0, survivor: nil) }
    one.linearizability.registers = .no
    one.staleness = .init(versions: [0, 0, 0, 2], times: [0, 0, 0, second], unwritten: 0)
    return ComparisonRecord(run: run, keyspaces: [cp, one, keyspace("siblings")])
  }

  static func fault(_ from: UInt64, _ to: UInt64) -> FaultRecord {
    FaultRecord(
      nemesis: "cut", summary: "n3 cut off", nodes: [3], startNanoseconds: from * second,
      endNanoseconds: to * second, proof: "bytes blocked", tookEffect: true)
  }

  private static func isIsolated(_ operation: HistoryOperation) -> Bool {
    operation.process == 2 && (10 * second..<20 * second).contains(operation.startNanoseconds)
  }

  private static func keyspace(_ name: String) -> ComparedKeyspace {
    let history = (0..<900).map { number in
      let start = UInt64(number / 3) * second / 10
      return HistoryOperation(
        process: number % 3, kind: number.isMultiple(of: 2) ? .read : .add,
        key: "set-\(number % 3)",
        value: .text("\(number)"), startNanoseconds: start, endNanoseconds: start + 2_000_000,
        outcome: .ok)
    }
    var additions = Guarantees.AdditionCounts()
    additions.acknowledged = 450
    return ComparedKeyspace(
      name: name, about: "a keyspace", lastWriteWins: name == "one", history: history, verdicts: [],
      additions: additions, staleness: .init(versions: [0], times: [0], unwritten: 0),
      probeRecords: 100, convergenceNanoseconds: 400_000_000)
  }
}
