internal import JepsenHistory

/// `jepsen-lite check`: checks a recorded history and prints the verdict.
package enum CheckCommand {
  package static func run(_ arguments: [String]) -> SimulationCommand.ExitCode {
    if arguments == ["--help"] || arguments == ["-h"] {
      SimulationCommand.show(CheckArguments.usage)
      return .passed
    }
    let parsed: CheckArguments
    do throws(CheckArguments.Problem) {
      parsed = try CheckArguments(arguments)
    } catch {
      SimulationCommand.printError("jepsen-lite check: \(error.text)\n" + CheckArguments.usage)
      return .usage
    }
    do throws(CheckInput.Failure) {
      return try check(parsed)
    } catch {
      SimulationCommand.printError("jepsen-lite check: \(error.text)")
      return .usage
    }
  }

  private static func check(
    _ arguments: CheckArguments
  ) throws(CheckInput.Failure) -> SimulationCommand.ExitCode {
    let report = try makeReport(arguments)
    SimulationCommand.show(arguments.isJSON ? report.json : report.text)
    if let file = arguments.witnessFile, let witness = report.verdict.witness {
      do throws(CheckInput.Failure) {
        try CheckInput.write(witness.operations.map { $0.jsonLine + "\n" }.joined(), to: file)
        SimulationCommand.printError(
          "wrote the witness to \(file); to check it again, pass it to jepsen-lite check")
      } catch {
        // The exit code reports the verdict, so a failure to write the witness file does not change
        // it.
        SimulationCommand.printError("jepsen-lite check: \(error.text)")
      }
    }
    return exitCode(report.verdict.status)
  }

  static func makeReport(_ arguments: CheckArguments) throws(CheckInput.Failure) -> CheckReport {
    let clock = RunClock()
    let recorded = try CheckInput.read(arguments.file, arguments.readingOptions)
    let read = clock.now
    let model = arguments.model ?? LinearizabilityChecker.Model.inferred(in: recorded.operations)
    let initial = try initial(arguments, recorded.operations, model)
    let started = clock.now
    let decided = CheckDecision.decide(
      recorded.operations, model, initial: initial, arguments)
    let decision = clock.now - started
    return CheckReport(
      file: arguments.file, recorded: recorded, readNanoseconds: read, model: model,
      isModelGiven: arguments.model != nil,
      verdict: CheckDecision.invalidatingIfVacuous(decided, recorded.operations, model),
      decisionNanoseconds: decision)
  }

  private static func initial(
    _ arguments: CheckArguments, _ history: [HistoryOperation],
    _ model: LinearizabilityChecker.Model
  ) throws(CheckInput.Failure) -> HistoryValue? {
    guard let text = arguments.initial else { return nil }
    let value: HistoryValue?
    do throws(HistoryProblem) {
      value = try HistoryValue.typed(text, like: history)
    } catch {
      throw CheckInput.Failure(
        text: "invalid --initial value: \(error.text); pass text, a number or JSON")
    }
    guard let value else { return nil }
    switch (model, value) {
    case (.register, _), (.bank, .map): return value
    case (.counter, _) where value.integer != nil: return value
    case (.counter, _):
      throw CheckInput.Failure(text: "--initial must be an integer for a counter, not \(text)")
    case (.bank, _):
      throw CheckInput.Failure(
        text: "--initial must be a map of balances for a bank, such as {\"a\":10,\"b\":10},"
          + " not \(text)")
    case (.list, _), (.set, _), (.scan, _), (.ids, _), (.locks, _):
      throw CheckInput.Failure(
        text: "--initial applies only to registers, counters and banks; the \(model.rawValue)"
          + " model starts empty, so record any initial contents as operations")
    }
  }

  static func exitCode(_ status: Verdict.Status) -> SimulationCommand.ExitCode {
    switch status {
    case .passed: .passed
    case .violated: .violated
    case .unknown: .unknown
    case .invalid: .invalid
    }
  }
}
