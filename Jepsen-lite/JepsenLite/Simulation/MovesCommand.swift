internal import KVSimulator

/// `jepsen-lite moves`: runs `MoveCrashSweep` for each membership change, in cp and ap mode.
package struct MovesCommand {
  private static let changeNames = MoveScenario.allCases.map(\.rawValue).joined(separator: ", ")
  private static let usage = """
    usage: jepsen-lite moves [options]
    Tests that membership changes survive a power loss, in a simulated five-node
    cluster under load. A first run without faults finds the log writes that the
    change causes. The change is then repeated once per crash point: one node loses
    power at the start or end of one of these writes. Defaults are in parentheses.
      --change NAME    membership change to test (all), one of:
                       \(changeNames)
      --mode cp|ap     keyspace mode (both)
      --seed N         random seed; also selects the node that leaves or is
                       replaced (1)
      --every N        test only every Nth crash point (1); avoid multiples of 5,
                       which would always crash the same node
      --trace N        test only crash point N and print its event trace
    exit codes: 0 passed, 1 a guarantee was violated, 2 usage error
    """

  private var changes = MoveScenario.allCases
  private var modes = ["cp", "ap"]
  private var seed: UInt64 = 1
  private var every = 1
  private var traced: Int?

  package static func run(_ arguments: [String]) -> SimulationCommand.ExitCode {
    var command = MovesCommand()
    var remaining = arguments[...]
    while let flag = remaining.popFirst() {
      if flag == "--help" || flag == "-h" {
        SimulationCommand.show(usage)
        return .passed
      }
      let value = remaining.popFirst() ?? ""
      guard command.apply(flag, value) else {
        SimulationCommand.printError("'\(flag) \(value)' is not a valid option\n" + usage)
        return .usage
      }
    }
    var failures = 0
    do {
      for change in command.changes {
        for mode in command.modes { failures += try command.sweep(change, mode) }
      }
    } catch {
      SimulationCommand.printError("cannot set up the simulation: \(error)")
      return .violated
    }
    SimulationCommand.show(failures == 0 ? "PASSED" : "VIOLATED")
    return failures == 0 ? .passed : .violated
  }

  /// Applies one option. Returns false if the flag or its value is invalid.
  private mutating func apply(_ flag: String, _ value: String) -> Bool {
    switch (flag, UInt32(value)) {
    case ("--change", _): changes.removeAll { $0.rawValue != value }
    case ("--mode", _): modes.removeAll { $0 != value }
    case ("--seed", let number?): seed = UInt64(number)
    case ("--every", let number?): every = Int(number)
    case ("--trace", let number?): traced = Int(number)
    default: return false
    }
    return !changes.isEmpty && !modes.isEmpty && every > 0
  }

  /// Tests one membership change in one keyspace mode, and returns the number of failed runs. A
  /// problem in the initial run without a crash, or an empty selection of crash points, counts as
  /// one failure. `--trace` ignores violations in the initial run.
  private func sweep(_ change: MoveScenario, _ mode: String) throws -> Int {
    let name = "--change \(change.rawValue) --mode \(mode) --seed \(seed)"
    let sweep = try MoveCrashSweep(change, isAp: mode == "ap", seed: seed)
    if traced == nil, let violation = sweep.violations.first {
      SimulationCommand.show("\(name): violation in the run without a crash: \(violation.what)")
      return 1
    }
    guard !sweep.isVacuous else {
      let event = change == .join ? "snapshot transfer" : "aborted replica move"
      SimulationCommand.show("\(name): invalid run: no \(event) occurred, so none was tested")
      return 1
    }
    let crashes = sweep.crashes.filter { traced == nil ? $0 % every == every / 2 : $0 == traced }
    var failures = 0
    var longest: UInt64 = 0
    for crash in crashes {
      let report = try sweep.run(crash: crash, keepsTrace: traced != nil)
      for line in report.traceLines { SimulationCommand.show(line) }
      longest = max(longest, report.simulatedNanoseconds)
      let problems =
        report.violations.map { "\($0.check.rawValue): \($0.what)" }
        + report.undecided.map { "inconclusive: no linearizability verdict for key \($0)" }
      guard let problem = problems.first else { continue }
      failures += 1
      SimulationCommand.show(
        "failed run: \(problem); reproduce it with jepsen-lite moves \(name) --trace \(crash)")
    }
    SimulationCommand.show(
      "\(change.rawValue), \(mode): \(crashes.count) of \(sweep.crashes.count) crash points "
        + "tested, \(failures) failed; the longest run took "
        + "\(Tenths.text(Double(longest) / 1e9)) simulated seconds")
    return crashes.isEmpty ? 1 : failures
  }
}
