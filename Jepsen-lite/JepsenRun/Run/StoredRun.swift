internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport
internal import KVCommandLine
internal import KVText

/// The metadata in a run's directory. Together with the history and the schedule, it is enough to
/// check or replay the run.
struct StoredRun {
  /// The metadata file. Its presence marks a directory as the output of a run.
  static let file = "run.txt"
  /// The schedule file that lists the faults that were injected, for replay.
  static let schedule = "schedule.txt"

  private static let finalReadsPrefix = "final reads from "

  var arguments: RunArguments
  /// Time at which the final reads were due to start, or `nil` if the run did not finish.
  var finalNanoseconds: UInt64?
  /// Verdicts that required the live nodes and cannot be recomputed from the history.
  var liveVerdicts: [Verdict] = []

  /// Formats the metadata file: the command line, the time of the final reads, and one verdict per
  /// line.
  static func text(_ record: RunRecord) -> String {
    var text = record.command + "\n\(finalReadsPrefix)\(record.finalNanoseconds) ns\n"
    for verdict in record.liveVerdicts {
      let fields = [verdict.statusLabel, verdict.name, verdict.method, verdict.text]
      text +=
        fields.map { $0.replacing("\t", with: " ").replacing("\n", with: " ").escaped }
        .joined(separator: "\t") + "\n"
    }
    return text
  }

  /// Reads a run's metadata. Throws if `folder` is not the output directory of a run.
  init(folder: String) throws(SystemProblem) {
    let path = "\(folder)/\(Self.file)"
    let text: String
    do throws(UsageError) {
      text = try RunCommand.read(path) ?? ""
    } catch {
      throw SystemProblem(error.description)
    }
    // `TextLine` does not apply, because a verdict or an unquoted path may contain ` #`.
    let lines = text.split(separator: "\n", omittingEmptySubsequences: false).enumerated()
      .filter { ![nil, "#"].contains($1.trimmed.first) }
    let words = lines.first?.element.trimmed.split(separator: " ", maxSplits: 2) ?? []
    guard words.prefix(2) != ["jepsen-lite", "compare"] else {
      throw SystemProblem(
        "\(folder) was written by jepsen-lite compare: specify one keyspace's subdirectory,"
          + " such as \(folder)/cp, or repeat the comparison with"
          + " jepsen-lite compare --schedule \("\(folder)/\(Self.schedule)".shellWord)")
    }
    guard words.count == 3, words.prefix(2) == ["jepsen-lite", "run"] else {
      throw SystemProblem("\(folder) is not a run directory: specify the --out directory of a run")
    }
    // Prefer the run's own schedule, because the original file may have changed since.
    let own = "\(folder)/\(Self.schedule)"
    let flags = StoredCommand.arguments(words[2]).map {
      $0.hasPrefix("--schedule=") && Scratch.exists(own) ? "--schedule=\(own)" : $0
    }
    do throws(UsageError) {
      arguments = try RunArguments(flags, readFile: RunCommand.read)
    } catch {
      throw SystemProblem("can't parse \(path): \(error)")
    }
    for (index, line) in lines.dropFirst() {
      if let verdict = Self.verdict(line) {
        liveVerdicts.append(verdict)
      } else if line.hasPrefix(Self.finalReadsPrefix),
        let time = UInt64(line.dropFirst(Self.finalReadsPrefix.count).prefix { $0 != " " })
      {
        finalNanoseconds = time
      } else {
        // Skipping the line could drop a violation.
        throw SystemProblem(
          "\(path), line \(index + 1): expected a verdict with four tab-separated fields, "
            + "but found '\(line.escaped)'")
      }
    }
  }

  private static func verdict(_ line: Substring) -> Verdict? {
    let fields = line.split(separator: "\t", omittingEmptySubsequences: false).map(\.escaped)
    let isAllowed = fields[0] == "allowed"
    guard fields.count == 4,
      let status = isAllowed ? .violated : Verdict.Status(rawValue: fields[0])
    else { return nil }
    var verdict = Verdict(fields[1], status, method: fields[2], text: fields[3])
    verdict.isGuaranteed = !isAllowed
    return verdict
  }

  var workload: any Workload { WorkloadCatalog.make(for: arguments) }
}
