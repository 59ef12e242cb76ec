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
      ("jepsen-lite check txn.edn --isolation read-committed", "check a weaker isolation level"),
    ],
    positionals: [Positional("FILE", "a recorded history; - reads standard input")],
    flags: [
      Flag(
        "model", value: "MODEL",
        "register, string, list, set, counter, bank, scan, ids, locks, list-append or rw-register, "
          + "or another tool's name: \(CheckModel.aliases.map(\.key).joined(separator: ", ")) "
          + "(default: every model that fits the operations; their verdicts must agree)"
      ),
      Flag(
        "isolation", value: "LEVEL", default: Isolation.strictSerializable.rawValue,
        "transactions only: \(Isolation.allCases.map(\.rawValue).joined(separator: ", "))"),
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
      Flag(
        "encoding", value: "NAME",
        "encoding of a file without a byte-order mark, such as windows-1252 (default: UTF-8)"),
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
        + "(the history proves nothing, or its model is unclear)"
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
        notes: ["\(report.size); model: \(report.model?.rawValue ?? "undetermined")"]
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
    guard let witness = report.verdict.witness, let model = report.model else {
      return Terminal.printError("did not write \(file), because there is no witness".escaped)
    }
    let operations =
      switch model {
      case .listAppend: ListAppendChecker.standalone(witness, in: report.recorded.operations)
      case .rwRegister: RWRegisterChecker.standalone(witness, in: report.recorded.operations)
      default: witness.operations
      }
    let text = operations.map { $0.jsonLine(hasTimes: report.recorded.hasTimes) + "\n" }.joined()
    guard write(text, to: file, flag: "witness", keeping: [arguments.file]) else { return }
    let command = arguments.command(checking: file, as: model)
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
    var recorded = try CheckInput.read(arguments.file, arguments.readingOptions)
    let read = clock.now
    recorded.citeLinesIfUntimed()
    if arguments.model?.isTransactional ?? true,
      let transactions = RecordedSteps.transactions(in: recorded.operations)
    {
      recorded.operations = transactions
    }
    // A search's tables briefly need twice their size when they grow. Half of the remaining memory
    // lets a search give up on its key before the whole check exceeds the limit.
    let decision = CheckDecision(
      arguments: arguments, hasTimes: recorded.hasTimes,
      searchBytes: arguments.memoryBytes.map { max(0, $0 - usedBytes()) / 2 })
    let result: (model: CheckModel?, verdict: Verdict)
    if let model = arguments.model {
      result = (model, try decision.verdict(recorded.operations, model))
    } else {
      result = try ModelSelection(recorded: recorded, decision: decision).decide()
    }
    let decided = clock.now
    return CheckReport(
      file: arguments.file, recorded: recorded, readNanoseconds: read, model: result.model,
      isModelGiven: arguments.model != nil, isolation: arguments.isolation, verdict: result.verdict,
      warnings: result.model.map { CheckWarnings.all(recorded, $0, result.verdict, arguments) }
        ?? recorded.warnings,
      decisionNanoseconds: decided - read)
  }
}
