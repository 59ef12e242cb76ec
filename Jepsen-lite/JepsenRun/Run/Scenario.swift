internal import JepsenSupport
internal import KVCommandLine
internal import KVText

/// A ready-made test: a schedule file that may also contain settings of `jepsen-lite run`.
///
///     # The opening comment describes the expected result.
///     workload = bank
///     at 5 s: cut n3 for 15 s
struct Scenario {
  static let positional = Positional(
    "SCENARIO", optional: true,
    "a ready-made test in Jepsen-lite/scenarios, such as isolated-node, or the path of a scenario "
      + "file; flags override its settings")

  private static let suffix = ".txt"
  /// A scenario describes a test. It cannot choose the programs to run or the files to write.
  private static let allowed = [
    "workload", "mode", "level", "conflict", "reads", "nodes", "clients", "local-clients", "rate",
    "min-rate", "keys", "seed", "sloppy", "replication", "zones",
  ]

  /// The file's name without its directory and suffix.
  let name: String
  let path: String
  /// The opening comment.
  let about: String
  let settings: [Settings.Setting]
  /// The file's text with the settings left blank, so that line numbers stay the same.
  let schedule: String

  /// - Parameter argument: The name of a ready-made scenario, or a path.
  init(_ argument: String, readFile: RunArguments.FileReader) throws(UsageError) {
    let hasSuffix = argument.hasSuffix(Self.suffix)
    var paths = argument.contains("/") || hasSuffix ? [argument] : []
    if !argument.contains("/"), let folder = Self.folder {
      paths.append("\(folder)/\(argument)\(hasSuffix ? "" : Self.suffix)")
    }
    var found: (path: String, text: String)?
    for path in paths where found == nil { found = try readFile(path).map { (path, $0) } }
    guard let (path, text) = found else {
      throw UsageError("scenario '\(argument.escaped)' not found: \(Self.advice)")
    }
    self.path = path
    let file = path.split(separator: "/").last ?? ""
    name = String(file.hasSuffix(Self.suffix) ? file.dropLast(Self.suffix.count) : file)
    let lines = text.split(omittingEmptySubsequences: false) { $0 == "\n" || $0 == "\r\n" }
    about = lines.prefix { $0.first == "#" }.map { $0.dropFirst().trimmed.escaped }
      .joined(separator: "\n")
    let assignments = Set(TextLine.all(in: text).filter { $0.text.contains("=") }.map(\.number))
    func part(hasSettings: Bool) -> String {
      lines.enumerated().map { assignments.contains($0 + 1) == hasSettings ? $1 : "" }
        .joined(separator: "\n")
    }
    schedule = part(hasSettings: false)
    settings = try RunConfig.settings(in: part(hasSettings: true), path: path)
    if let other = settings.first(where: { !Self.allowed.contains($0.name) }) {
      throw UsageError(
        "\(other.origin): a scenario can't set '\(other.name)': use --\(other.name) instead")
    }
  }

  /// Tells the user which scenarios exist, or how to get them.
  static var advice: String {
    guard let folder else {
      return "the ready-made scenarios are not installed with this program. Run it inside a "
        + "checkout of kvstore, or give the path of a file in Jepsen-lite/scenarios"
    }
    let names = Scratch.names(in: folder).filter { $0.hasSuffix(suffix) }
    return "choose one of \(names.map { $0.dropLast(suffix.count) }.joined(separator: ", ")), "
      + "or give the path of a file"
  }

  /// The directory of the ready-made scenarios: in the checkout or the installation that contains
  /// this program, or else in the checkout that contains the working directory.
  static var folder: String? {
    for start in [Scratch.executableDirectory, Scratch.workingDirectory] {
      var path = start[...]
      while true {
        let places = ["\(path)/Jepsen-lite/scenarios", "\(path)/share/kvstore/scenarios"]
        if let found = places.first(where: Scratch.exists) { return found }
        guard let slash = path.lastIndex(of: "/") else { break }
        path = path[..<slash]
      }
    }
    return nil
  }
}
