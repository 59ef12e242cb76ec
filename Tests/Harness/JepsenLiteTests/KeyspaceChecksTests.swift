import JepsenCluster
import JepsenHistory
import JepsenReport
import KVBase
import Testing

@testable import JepsenRun

@Suite struct KeyspaceChecksTests {
  @Test(arguments: ComparisonArguments.known.map(\.keyspace))
  func theHistoryDecidesLinearizabilityInEveryMode(keyspace: KVKeyspace) {
    let workload = ShopWorkload(keys: nil, in: keyspace.level == nil ? nil : keyspace)
    func checks(register: HistoryValue?, set: [HistoryValue], calls: Int = 4) -> KeyspaceChecks {
      let steps: [(kind: HistoryOperation.Kind, key: String, value: HistoryValue?)] = [
        (.write, "hot-0", "a"), (.add, "set-0", "a"), (.read, "hot-0", register),
        (.read, "set-0", .list(set)),
      ]
      let history = steps.prefix(calls).enumerated().map { at, step in
        HistoryOperation(
          process: 0, kind: step.kind, key: step.key, value: step.value,
          startNanoseconds: UInt64(2 * at), endNanoseconds: UInt64(2 * at + 1), outcome: .ok)
      }
      return KeyspaceChecks(workload.checks, history, finalFrom: 100)
    }
    #expect(checks(register: "a", set: ["a"]).linearizability.overall == .yes)
    #expect(checks(register: "a", set: ["a"], calls: 3).linearizability.overall == .undecided)
    let staleRegister = checks(register: nil, set: ["a"]).linearizability
    #expect(
      keyspace.conflict != .lastWriteWins
        ? staleRegister.registers == nil : staleRegister.overall == .no)
    let staleSet = checks(register: "a", set: [])
    #expect(staleSet.linearizability.overall == .no)
    #expect((Verdict.Status(of: staleSet.verdicts) == .violated) == (keyspace.level == nil))
  }
}
