package import JepsenSupport
package import KVCommandLine
internal import KVSimulator

/// `jepsen-lite moves`: runs `MoveCrashSweep` for each membership change, in cp and ap mode.
package struct MovesCommand: HarnessCommand {
  package static let spec = CommandSpec(
    "jepsen-lite moves",
    "test that membership changes survive a power loss, in a simulated five-node cluster under "
      + "load",
    examples: [("jepsen-lite moves --every 199", "test a sample of the crash points")],
    flags: [
      Flag(
        "change", value: "NAME",
        "test only this membership change: "
          + MoveScenario.allCases.map(\.rawValue).joined(separator: ", ")),
      Flag("mode", value: "cp|ap", "test only this keyspace mode"),
      Flag(
        "seed", value: "N", default: "1",
        "random seed; also selects the node that leaves or is replaced"),
      Flag(
        "every", value: "N", default: "1",
        "test only every Nth crash point; avoid multiples of 5, which would always crash the same "
          + "node"
      ),
      Flag("trace", value: "N", "test only crash point N and print its event trace"),
    ],
    notes: [
      "A first run without faults finds the log writes that the change causes. The change is then "
        + "repeated once per crash point: one node loses power at the start or end of one of "
        + "these writes.",
      "exit codes: 0 passed, 1 a guarantee was violated, 2 usage error",
    ])

  private let seed: UInt64
  private let every: Int
  private let traced: Int?

  package static func execute(_ arguments: [String]) throws -> HarnessExit {
    let settings = try spec.settings(arguments)
    let only: MoveScenario? = try settings.choice("change")
    let changes = only.map { [$0] } ?? MoveScenario.allCases
    let modes = try settings.choice("mode", [("cp", ["cp"]), ("ap", ["ap"])]) ?? ["cp", "ap"]
    let command = MovesCommand(
      seed: try settings.number("seed", 0...UInt64(UInt32.max)),
      every: try settings.number("every", 1...Int(UInt32.max)),
      traced: try settings.integer("trace", in: 0...Int(UInt32.max)))
    var failures = 0
    do {
      for change in changes {
        for mode in modes { failures += try command.sweep(change, mode) }
      }
    } catch {
      Terminal.printError("cannot set up the simulation: \(error)")
      return .violated
    }
    Terminal.show(failures == 0 ? "PASSED" : "VIOLATED")
    return failures == 0 ? .passed : .violated
  }

  /// Tests one membership change in one keyspace mode, and returns the number of failed runs. A
  /// problem in the initial run without a crash, or an empty selection of crash points, counts as
  /// one failure. `--trace` ignores violations in the initial run.
  private func sweep(_ change: MoveScenario, _ mode: String) throws -> Int {
    let name = "--change \(change.rawValue) --mode \(mode) --seed \(seed)"
    let sweep = try MoveCrashSweep(change, isAp: mode == "ap", seed: seed)
    if traced == nil, let violation = sweep.violations.first {
      Terminal.show("\(name): violation in the run without a crash: \(violation.what)")
      return 1
    }
    guard !sweep.isVacuous else {
      let event = change == .join ? "snapshot transfer" : "aborted replica move"
      Terminal.show("\(name): invalid run: no \(event) occurred, so none was tested")
      return 1
    }
    let crashes = sweep.crashes.filter { traced == nil ? $0 % every == every / 2 : $0 == traced }
    var failures = 0
    var longest: UInt64 = 0
    for crash in crashes {
      let report = try sweep.run(crash: crash, keepsTrace: traced != nil)
      for line in report.traceLines { Terminal.show(line) }
      longest = max(longest, report.simulatedNanoseconds)
      let problems =
        report.violations.map { "\($0.check.rawValue): \($0.what)" }
        + report.undecided.map { "inconclusive: no linearizability verdict for key \($0)" }
      guard let problem = problems.first else { continue }
      failures += 1
      Terminal.show(
        "failed run: \(problem); reproduce it with jepsen-lite moves \(name) --trace \(crash)")
    }
    Terminal.show(
      "\(change.rawValue), \(mode): \(crashes.count) of \(sweep.crashes.count) crash points "
        + "tested, \(failures) failed; the longest run took "
        + "\(Tenths.text(Double(longest) / 1e9)) simulated seconds")
    return crashes.isEmpty ? 1 : failures
  }
}
