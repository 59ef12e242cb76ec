internal import JepsenCluster
internal import JepsenHistory
internal import JepsenSupport
internal import KVCommandLine

/// The metadata in a run's directory. Together with the history and the schedule, it is enough to
/// check or replay the run.
struct StoredRun {
  /// The metadata file. Its presence marks a directory as the output of a run.
  static let file = "run.txt"
  /// The schedule file that lists the faults that were injected, for replay.
  static let schedule = "schedule.txt"

  var arguments: RunArguments
  /// Time at which the final reads were due to start, or `nil` if the run did not finish.
  var finalNanoseconds: UInt64?
  /// Verdicts that required the live nodes and cannot be recomputed from the history.
  var liveVerdicts: [Verdict] = []

  /// Formats the metadata file: the command line, the time of the final reads, and one verdict per
  /// line.
  static func text(_ record: RunRecord) -> String {
    var text = record.command + "\nfinal reads from \(record.finalNanoseconds) ns\n"
    for verdict in record.liveVerdicts {
      let words = [verdict.status.rawValue, verdict.name, verdict.method, verdict.text]
      text +=
        words.map { $0.replacing("\t", with: " ").replacing("\n", with: " ") }
        .joined(separator: "\t") + "\n"
    }
    return text
  }

  /// Reads a run's metadata. Throws if `folder` is not the output directory of a run.
  init(folder: String) throws(SystemProblem) {
    let lines = Scratch.read("\(folder)/\(Self.file)").split(separator: "\n")
    let words = lines.first?.split(separator: " ").map(String.init) ?? []
    guard words.prefix(2) != ["jepsen-lite", "compare"] else {
      throw SystemProblem(
        "\(folder) was written by jepsen-lite compare: specify one keyspace's subdirectory,"
          + " such as \(folder)/cp, or repeat the comparison with"
          + " jepsen-lite compare --schedule \(folder)/\(Self.schedule)")
    }
    guard words.prefix(2) == ["jepsen-lite", "run"] else {
      throw SystemProblem("\(folder) is not a run directory: specify the --out directory of a run")
    }
    do throws(UsageError) {
      arguments = try RunArguments(
        Array(words.dropFirst(2)),
        readFile: { path in
          // Prefer the run's own copy, because the original schedule file may have changed since.
          let own = "\(folder)/\(Self.schedule)"
          return Scratch.exists(own) ? Scratch.read(own) : Scratch.read(path)
        })
    } catch {
      throw SystemProblem("can't parse \(folder)/\(Self.file): \(error)")
    }
    for line in lines.dropFirst() {
      let parts = line.split(separator: "\t", omittingEmptySubsequences: false).map(String.init)
      if parts.count == 4, let status = Verdict.Status(rawValue: parts[0]) {
        liveVerdicts.append(Verdict(parts[1], status, method: parts[2], text: parts[3]))
      } else if line.hasPrefix("final reads from ") {
        finalNanoseconds = UInt64(line.split(separator: " ").dropFirst(3).first ?? "")
      }
    }
  }

  var workload: any Workload { WorkloadCatalog.make(for: arguments) }
}
