import Foundation
import JepsenSupport
import KVBackup
import KVBase
import KVClientCore
import KVCommandLine
import KVCoordination
import KVDriver
import KVRedisCommands
import KVSimulator
import Testing

@testable import JepsenRun
@testable import JepsenSimulation

@Suite struct SelfTestTests {
  private let fault = SelfTestFault(
    "aFaultWithALongName", "something is wrong | here", [.simulation(profile: "cp")])

  @Test func theCatalogueNamesOnlyExistingProfilesAndChecks() throws {
    let names = SelfTestCatalogue.all.map(\.name)
    #expect(Set(names).count == names.count)
    #expect(names == Planting.table.map(\.name))
    for fault in SelfTestCatalogue.all {
      #expect(fault.text != fault.name, "the case has no raw value that describes the bug")
      #expect(fault.backends.contains { $0.isSimulation }, "\(fault.name)")
      for way in fault.backends {
        switch way {
        case .simulation(let profile): #expect(SimulationProfile.named(profile) != nil)
        case .run(let workload, let nemesis, _):
          #expect(WorkloadCatalog.named(workload) != nil)
          if let text = SelfTestCatalogue.schedule(named: nemesis, seconds: 5) {
            let abilities = ClusterCapabilities(
              nodes: 3, hasFramedLinks: true, usesFaultLibrary: true)
            #expect(NemesisCatalog.problem(with: try FaultSchedule.parse(text), abilities) == nil)
            continue
          }
          for one in nemesis.split(separator: ",") {
            #expect(NemesisCatalog.named(String(one)) != nil)
          }
        }
      }
      // The self-test uses the profile that `sim --plant list` recommends.
      let profile = Planting.table.first { $0.name == fault.name }?.profile ?? ""
      #expect(fault.backends.contains(.simulation(profile: profile)), "\(fault.name)")
    }
  }

  @Test func theCatalogueHasEachFaultThatCanBePlanted() {
    let faults =
      NodeFaults.declarations + RedisFault.declarations + BackupFault.declarations
      + CoordinationFault.declarations + SessionFault.declarations + SagaWorkerFault.declarations
    let names = faults.map(\.name)
    #expect(names.sorted() == SelfTestCatalogue.all.map(\.name).sorted())
    #expect(Set(SelfTestCatalogue.runs.keys).isSubset(of: names))
    // Two faults with the same description would be active together.
    #expect(Set(faults.map(\.text)).count == faults.count)
  }

  @Test func argumentsAreRead() throws {
    let parsed = try SelfTestArguments([
      "--only", "skippedSync,appliedTwice", "--ways", "sim", "--seconds", "15", "--markdown",
      "--bin", "there", "--no-controls",
    ])
    #expect(parsed.only.count == 2 && parsed.backendFilter == .sim && parsed.seconds == 15)
    #expect(parsed.isMarkdown && parsed.bin == "there" && !parsed.hasControls)
    #expect(parsed.faults.map(\.name) == ["skippedSync", "appliedTwice"])
    #expect(parsed.faults.allSatisfy { parsed.backends(of: $0).allSatisfy { $0.isSimulation } })
    let invalid = [
      ["--only", "nothing"], ["--ways", "x"], ["--seconds", "1"], ["--bin"], ["--what"],
      ["--build", "--bin", "there"], ["--tries", "0"],
    ]
    for words in invalid {
      #expect(throws: UsageError.self) { try SelfTestArguments(words) }
    }
  }

  @Test func theOutputOfChildProcessesIsParsed() {
    let simulation = SelfTestBackend.simulation(profile: "lease")
    let seed = """
      progress: 100 of 400 runs finished, 0 with a violation
      seed 10 at 14.866353: real-time order: c5's read of r2-0: was old
        replay: jepsen-lite sim
      caught by an expected check: real-time order
      VIOLATED by 1 of 11 seeds
      """
    let caught = SelfTestOutput(text: seed, backend: simulation).finding(.code(1))
    #expect(caught.outcome == .violated && caught.text == "seed 10: real-time order")
    let run = SelfTestBackend.run(workload: "register", nemesis: "none")
    let violated = SelfTestOutput(
      text: "passed   heals: yes\nviolated linearizability of registers: hot-0: no\nVIOLATED\n",
      backend: run)
    #expect(violated.finding(.code(1)).text == "linearizability of registers")
    #expect(violated.finding(.code(1)).outcome == .violated)
    #expect(SelfTestOutput(text: "PASSED", backend: run).finding(.code(0)).outcome == .passed)
    let invalid = SelfTestOutput(text: "invalid  rate: too low\nINVALID\n", backend: run)
    #expect(
      invalid.finding(.code(4)).outcome == .inconclusive("exit code 4: invalid  rate: too low"))
    #expect(invalid.finding(nil).outcome == .inconclusive("timed out"))
    #expect(invalid.finding(.signal(9)).outcome == .inconclusive("killed by signal 9"))
  }

  @Test func everyRunFitsIntoTheDefaultDuration() throws {
    let seconds = Double(try SelfTestArguments([]).seconds)
    for case .run(_, let nemesis, _) in SelfTestCatalogue.runs.values.joined() {
      let names = nemesis.split(separator: ",").map(String.init)
      #expect(FaultSchedule.problem(names, seconds: seconds) == nil)
    }
  }

  /// It is not enough that some check fails. It must be a check that is meant to catch the fault.
  @Test func onlyAFaultsOwnChecksCatchIt() throws {
    let simulation = SelfTestBackend.simulation(profile: "lease")
    let other = """
      seed 10 at 14.866353: node stopped: n1 stopped
      an unexpected check caught the planted fault: node stopped (expected: real-time order)
      VIOLATED by 1 of 11 seeds
      """
    let found = SelfTestOutput(text: other, backend: simulation).finding(.code(1))
    #expect(found.outcome == .inconclusive("wrong check failed: seed 10: node stopped"))
    let control = SelfTestOutput(text: other, backend: simulation, isPlanted: false)
    #expect(control.finding(.code(1)).outcome == .violated)
    let run = SelfTestBackend.run(workload: "counter", nemesis: "none")
    let ended = "violated nodes end only by faults: n1 ended by itself\nVIOLATED\n"
    #expect(SelfTestOutput(text: ended, backend: run).finding(.code(1)).outcome != .violated)
    let both = "violated linearizability of counters: no\n" + ended
    #expect(SelfTestOutput(text: both, backend: run).finding(.code(1)).outcome == .violated)

    var report = try Simulation(
      SimulationOptions(seed: 1, profile: SimulationProfile(name: "calm"), seconds: 1)
    ).run()
    report.violations = [Violation(timeNanoseconds: 1, check: .liveness, what: "late")]
    #expect(
      SimulationCommand.plantedFaultVerdict(of: "nonsense", report).hasPrefix(
        "an unexpected check caught the planted fault"))
  }

  private func row(
    _ fault: SelfTestFault?, _ outcome: SelfTestRunner.Finding.Outcome, _ text: String = "x"
  ) -> SelfTestTable.Row {
    SelfTestTable.Row(
      fault: fault, backend: .simulation(profile: "cp"),
      finding: SelfTestRunner.Finding(outcome: outcome, text: text, seconds: 1.25, tries: 2))
  }

  @Test func onlyACaughtFaultAndAPassedControlAreGood() {
    var table = SelfTestTable()
    #expect(!table.isGood)
    table.rows = [row(fault, .passed), row(fault, .violated), row(nil, .passed)]
    #expect(table.isGood)
    #expect(table.conclusion == "1 of 1 planted faults caught; 1 of 1 controls passed")
    table.rows = [row(fault, .passed), row(nil, .passed)]
    #expect(table.missed == ["aFaultWithALongName"] && !table.isGood)
    table.rows = [row(fault, .inconclusive("why"))]
    #expect(!table.isGood)
    for outcome in [SelfTestRunner.Finding.Outcome.violated, .inconclusive("why")] {
      table.rows = [row(fault, .violated), row(nil, outcome)]
      #expect(table.failedControls.count == 1 && !table.isGood)
    }
  }

  @Test func theTableFitsTheScreen() {
    let long = String(repeating: "a long reason ", count: 20)
    for row in [
      row(fault, .violated, long), row(nil, .inconclusive(long)), row(fault, .passed, ""),
    ] {
      #expect(SelfTestTable.line(row).count <= 100)
      #expect(!SelfTestTable.line(row).hasSuffix(" "))
    }
    for fault in SelfTestCatalogue.all {
      #expect(fault.name.count < 25)
    }
    var table = SelfTestTable()
    table.rows = [row(fault, .violated, "a|b"), row(fault, .passed)]
    #expect(table.markdown.count == 4)
    #expect(table.markdown[2].contains("a\\|b (run 2)"))
    #expect(table.markdown[3].hasPrefix("|  |  | sim cp | MISSED"))
  }
}
