import JepsenHistory
import JepsenReport
import Testing

@testable import JepsenCluster
@testable import JepsenCrash
@testable import JepsenRun

extension StallAccount.Sample {
  static let usableSecond = Self(length: .seconds(1), longestWait: .zero, usagePerCore: .zero)
  static let stalledSecond = Self(
    length: .seconds(1), longestWait: .milliseconds(600), usagePerCore: .milliseconds(100))
}

@Suite struct BusyMachineTests {
  private let late = Verdict("ap replicas come to rest", .violated, method: "", text: "3 hints")

  @Test func theSecondAfterAStallIsNotUsable() {
    var account = StallAccount()
    for isStall in [false, true, false, false, false] {
      account.add(isStall ? .stalledSecond : .usableSecond)
    }
    #expect(account.usable == .seconds(3) && account.stalled == .seconds(2))
  }

  @Test func nodesThatOccupyAllCoresAreNotExcused() {
    var account = StallAccount()
    var sample = StallAccount.Sample.stalledSecond
    sample.usagePerCore = .milliseconds(950)
    account.add(sample)
    #expect(account.stalled == .zero)
  }

  @Test func aStallExtendsAWaitButDoesNotExcuseItsEnd() async {
    let monitor = StallMonitor()
    var attempts = 0
    let verdict = await ClusterWait(.seconds(2), monitor).verdict {
      monitor.add(attempts == 0 ? .stalledSecond : .usableSecond)
      attempts += 1
      return late
    }
    #expect(attempts == 5 && verdict == late)
    #expect(RunPlan.allowsFinalReads([verdict]))
  }

  @Test func theReportNamesTheBusyMachineAndKeepsTheJSONName() {
    var run = RunRecord(
      system: "kvnode", workload: "register", nemeses: [], seed: 1, seconds: 1, rate: 1, clients: 1,
      nodes: 3, command: "", startedAt: "")
    run.verdicts = [late.undecided(after: .seconds(40))]
    #expect(!RunPlan.allowsFinalReads(run.verdicts))
    let text = Report.text(run, network: NetworkView(cuts: [], hasLocalClients: false))
    #expect(text.hasPrefix("UNKNOWN: The machine was too busy to tell"))
    #expect(text.contains("ap replicas have received every write") && !text.contains(late.name))
    #expect(Report.summaryJSON(run).contains(#""name":"ap replicas come to rest""#))
  }

  @Test func aCrashScenarioExcusesOnlyDelays() {
    var report = CrashReport(.leaderKill)
    report.tooSlow("a failover took 9 s")
    report.excuseDelays(after: .zero)
    #expect(report.verdict == .violated)
    var lossy = report
    lossy.violated("a write was lost")
    report.excuseDelays(after: .seconds(9))
    lossy.excuseDelays(after: .seconds(9))
    #expect(report.verdict == .invalid && lossy.verdict == .violated)
  }
}
