internal import Glibc
internal import JepsenHistory
internal import JepsenReport
package import JepsenSupport
internal import JepsenTransactions
package import KVCommandLine
internal import KVText

/// `jepsen-lite check`: checks a recorded history and prints the verdict.
package enum CheckCommand: HarnessCommand {
  package static let acceptsHelpAsValue = true
  package static let spec = CommandSpec(
    "jepsen-lite check", "check a recorded history",
    examples: [
      ("jepsen-lite check history.jsonl", "infer the model and check the history"),
      ("jepsen-lite check history.edn --html history.html", "also draw its timeline"),
    ],
    positionals: [Positional("FILE", "a recorded history; - reads standard input")],
    flags: [
      Flag(
        "model", value: "MODEL",
        "register, string, list, set, counter, bank, scan, ids, locks, list-append or rw-register, "
          + "or another tool's name: \(CheckModel.aliases.map(\.key).joined(separator: ", ")) "
          + "(default: inferred from the operations)"
      ),
      Flag(
        "initial", value: "VALUE",
        "initial value of every register, string or counter, or a JSON map of a bank's initial "
          + "account balances (default: absent; 0 for a counter)"
      ),
      Flag(
        "failed-cas", value: "HOW",
        "observed: a failed cas saw a different value; ignored: a failed cas carries no "
          + "information (default: observed for kvstore's operations, ignored for Jepsen's events; "
          + "a cas that failed with an error is always ignored)"
      ),
      Flag(
        "nil-read", value: "HOW", default: "observed",
        "register only: observed: a read of nil saw an absent key; ignored: it carries no "
          + "information, as in Knossos"),
      Flag(
        "format", value: "FORMAT",
        "json (kvstore's operations or Jepsen's events, as lines or as an array) or edn (default: "
          + "detected from the first bytes)"
      ),
      Flag("independent", "Jepsen's events only: every value is a [key value] vector"),
      Flag(
        "lease", value: "DURATION",
        "locks only: time after which another process may take a held lock (default: never)"),
      Flag("no-overdraft", "bank only: balances must never be negative"),
      Flag("seconds", value: "DURATION", default: "60", "time limit for the check"),
      Flag(
        "memory", value: "SIZE",
        "memory limit for reading and checking; a bare number is MiB (default: 90% of the "
          + "machine's memory, and at most 2GiB for searches)"
      ),
      Flag("witness", value: "FILE", "write a violation's operations to FILE as JSON lines"),
      Flag("html", value: "FILE", "write the verdict and a zoomable timeline to FILE"),
      Flag("output", short: "o", value: "FORM", default: "text", "text or json"),
    ],
    notes: [
      "exit codes: 0 passed, 1 violated, 2 usage error or unreadable file, 3 unknown, 4 invalid "
        + "(the history proves nothing)"
    ])

  package static func execute(_ words: [String]) throws -> HarnessExit {
    let arguments = try CheckArguments(words)
    let report = try makeReportWithinMemoryLimit(arguments)
    Terminal.show(arguments.isJSON ? report.json : report.text)
    for warning in report.warnings { Terminal.printError("jepsen-lite check: warning: \(warning)") }
    if let file = arguments.witnessFile { writeWitness(of: report, to: file, arguments) }
    if let file = arguments.htmlFile {
      let page = HistoryPage(
        title: CheckInput.name(report.file), report.recorded, report.verdict,
        notes: ["\(report.size); model: \(report.model.rawValue)"]
          + report.warnings.map { "Warning: \($0)" })
      let kept = [arguments.file] + (arguments.witnessFile.map { [$0] } ?? [])
      if write(page.html, to: file, flag: "html", keeping: kept) {
        Terminal.printError("wrote the timeline to \(file)".escaped)
      }
    }
    return HarnessExit(report.verdict.status)
  }

  private static func writeWitness(
    of report: CheckReport, to file: String, _ arguments: CheckArguments
  ) {
    guard let witness = report.verdict.witness else {
      return Terminal.printError("did not write \(file), because there is no witness".escaped)
    }
    let operations =
      switch report.model {
      case .listAppend: ListAppendChecker.standalone(witness, in: report.recorded.operations)
      case .rwRegister: RWRegisterChecker.standalone(witness, in: report.recorded.operations)
      default: witness.operations
      }
    let text = operations.map { $0.jsonLine + "\n" }.joined()
    guard write(text, to: file, flag: "witness", keeping: [arguments.file]) else { return }
    let command = arguments.command(checking: file, as: report.model)
    Terminal.printError("wrote the witness to \(file); to check it again, run: \(command)".escaped)
  }

  /// The exit code reports the verdict, so a failure to write a file does not change it.
  private static func write(_ text: String, to file: String, flag: String, keeping kept: [String])
    -> Bool
  {
    do throws(UsageError) {
      try CheckInput.write(text, to: file, flag: flag, keeping: kept)
      return true
    } catch {
      Terminal.printError("jepsen-lite check: \(error)".escaped)
      return false
    }
  }

  /// Ends the process with the verdict `unknown` if it exceeds its memory limit.
  private static func makeReportWithinMemoryLimit(
    _ arguments: CheckArguments
  ) throws(UsageError) -> CheckReport {
    let limit = arguments.memoryBytes ?? MemoryMonitor.physicalBytes / 10 * 9
    let refusal = CheckReport.memoryRefusal(arguments, limitBytes: limit)
    let monitor = MemoryMonitor(limitBytes: limit) {
      Terminal.show(refusal)
      _exit(HarnessExit.unknown.rawValue)
    }
    defer { monitor.stop() }
    return try makeReport(arguments) { monitor.usedBytes }
  }

  static func makeReport(
    _ arguments: CheckArguments, usedBytes: () -> Int = { 0 }
  ) throws(UsageError) -> CheckReport {
    let clock = RunClock()
    let recorded = try CheckInput.read(arguments.file, arguments.readingOptions)
    let read = clock.now
    let model = arguments.model ?? CheckModel.inferred(in: recorded.operations)
    let initial = try initial(arguments, recorded.operations, model)
    let started = clock.now
    // A search's tables briefly need twice their size when they grow. Half of the remaining memory
    // lets a search give up on its key before the whole check exceeds the limit.
    let searchBytes = arguments.memoryBytes.map { max(0, $0 - usedBytes()) / 2 }
    var checked = recorded.operations
    if model == .register, arguments.ignoresNilReads { checked.removeAll(where: \.isNilRead) }
    let decided = CheckDecision.decide(
      checked, model, initial: initial, searchBytes: searchBytes, arguments)
    let decision = clock.now - started
    let verdict = CheckDecision.invalidatingIfVacuous(
      decided, recorded.operations, checked: checked, model)
    return CheckReport(
      file: arguments.file, recorded: recorded, readNanoseconds: read, model: model,
      isModelGiven: arguments.model != nil,
      verdict: verdict,
      warnings: CheckWarnings.all(recorded, model, verdict, arguments),
      decisionNanoseconds: decision)
  }

  private static func initial(
    _ arguments: CheckArguments, _ history: [HistoryOperation],
    _ model: CheckModel
  ) throws(UsageError) -> HistoryValue? {
    guard let text = arguments.initial else { return nil }
    let value: HistoryValue?
    do throws(HistoryProblem) {
      value = try HistoryValue.typed(text, like: model == .string ? [] : history)
    } catch {
      throw UsageError("invalid --initial value: \(error.text); pass text, a number or JSON")
    }
    guard let value else { return nil }
    switch (model, value) {
    case (.register, _), (.rwRegister, _), (.bank, .map), (.string, .text): return value
    case (.counter, _) where value.integer != nil: return value
    case (.counter, _):
      throw UsageError("--initial must be an integer for a counter, not \(text)")
    case (.string, _): throw UsageError("--initial must be text for a string, not \(text)")
    case (.bank, _):
      throw UsageError(
        "--initial must be a map of balances for a bank, such as {\"a\":10,\"b\":10},"
          + " not \(text)")
    case (.list, _), (.set, _), (.scan, _), (.ids, _), (.locks, _), (.listAppend, _):
      throw UsageError(
        "--initial applies only to registers, strings, counters and banks; the"
          + " \(model.rawValue) model starts empty, so record any initial contents as operations")
    }
  }
}
