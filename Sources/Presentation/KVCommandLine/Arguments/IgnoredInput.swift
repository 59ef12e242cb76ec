internal import KVBase
internal import KVText

/// Warnings about input that a command accepts but does not use. Such input is not an error,
/// because earlier releases accepted it.
package struct IgnoredInput {
  private let settings: Settings
  package private(set) var warnings: [String] = []

  /// Starts with the variables that misspell a setting, or that name a flag which is not a setting.
  /// Other variables are not reported, because Kubernetes, for example, sets `KVNODE_PORT`.
  ///
  /// - Parameter flags: The flags of the command.
  /// - Parameter otherFlags: The flags of the tool's other commands.
  package init(
    _ settings: Settings, flags: [Flag], otherFlags: [Flag] = [], environmentPrefix prefix: String,
    environment: [String: String]
  ) {
    self.settings = settings
    func names(_ flags: [Flag]) -> [String] {
      flags.map { Settings.variable($0.name, prefix: "").lowercased() }
    }
    let all = flags + otherFlags
    for variable in environment.keys.filter({ $0.hasPrefix(prefix) }).sorted() {
      let name = variable.dropFirst(prefix.count).lowercased()
      if variable == SecurityFlags.tokenVariable || name == "config" { continue }
      if let at = names(flags).firstIndex(of: name), !flags[at].isSetting {
        guard settings.setting(flags[at].name).origin != .flag else { continue }
        add(variable, "pass --\(flags[at].name) as a flag")
      } else if !names(all).contains(name),
        let meant = Suggestion.nearest(to: name, among: names(all.filter(\.isSetting))),
        // One edit turns a short name into another word, such as `ID` into `IP`.
        meant.count > 3 || meant.sorted() == name.sorted()
      {
        add(variable, "did you mean \(prefix)\(meant.uppercased())?")
      }
    }
  }

  /// Reports those of `flags` that are on the command line. The environment and the config file
  /// serve several commands, so their settings are not reported.
  package mutating func add(flags: [String], _ reason: String) {
    for setting in settings.all where setting.origin == .flag && flags.contains(setting.name) {
      add("--\(setting.name)", reason)
    }
  }

  package mutating func add(_ input: String, _ reason: String) {
    warnings.append(Self.warning(input, reason))
  }

  package static func warning(_ input: String, _ reason: String) -> String {
    "warning: \(input.escaped) is ignored: \(reason)"
  }

  /// Reports the arguments of a command that takes none, such as `version`. They are not quoted,
  /// because one of them may be a token.
  package static func report(extra arguments: some Collection<String>, after command: String) {
    guard !arguments.isEmpty else { return }
    Console.err(warning("the rest of the command line", "'\(command)' takes no more arguments"))
  }
}
