internal import JepsenCluster
internal import JepsenSupport

/// The output directory of a run.
struct RunFolder: Sendable {
  let path: String

  private static let markerFile = StoredRun.file
  private static let files = [
    "history.jsonl", "report.html", "report.txt", "summary.json", "junit.xml", "row.md",
    "faults.jsonl", StoredRun.schedule, RunReports.lostFile, "certs",
  ]

  private static let prefixes = ["node-", "faults-", "before-flips-"]

  /// Creates the directory or, if `replacing` is true, removes an earlier run's files from it.
  /// Throws if the directory is not writable, or is neither empty nor an earlier run that may be
  /// replaced. Also throws if this run would overwrite its own `schedule`.
  init(
    _ path: String, command: String, replacing: Bool = false, schedule: String? = nil,
    advice: String = ", or overwrite it with --force"
  ) throws(SystemProblem) {
    self.path = path.count > 1 && path.hasSuffix("/") ? String(path.dropLast()) : path
    if Scratch.exists(self.path) {
      let names = Scratch.names(in: self.path)
      guard names.isEmpty || names.contains(Self.markerFile) else {
        throw SystemProblem(
          "\(self.path) is not empty and is not from an earlier run: choose another --out")
      }
      guard names.isEmpty || replacing else {
        throw SystemProblem(
          "\(self.path) contains an earlier run: choose another --out\(advice)")
      }
      if let schedule, Scratch.isSame(schedule, file(StoredRun.schedule)) {
        throw SystemProblem(
          "the schedule \(schedule) would be overwritten by this run: choose another --out")
      }
      for name in names
      where Self.files.contains(name)
        || ComparisonArguments.known.contains(where: { $0.name == name })
        || Self.prefixes.contains(where: name.hasPrefix)
      {
        Scratch.remove("\(self.path)/\(name)")
      }
    }
    guard Self.make(self.path), write(Self.markerFile, command + "\n") else {
      throw SystemProblem("can't write to directory \(self.path)")
    }
  }

  func file(_ name: String) -> String { "\(path)/\(name)" }

  func write(_ name: String, _ text: String) -> Bool { Scratch.write(text, to: file(name)) }

  /// Creates a directory and any missing parent directories.
  private static func make(_ path: String) -> Bool {
    if Scratch.exists(path) { return true }
    if let slash = path.lastIndex(of: "/"), slash > path.startIndex, !make(String(path[..<slash])) {
      return false
    }
    return Scratch.makeDirectory(path)
  }
}
