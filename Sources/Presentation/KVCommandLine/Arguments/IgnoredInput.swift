internal import KVBase

/// Input that a command does not use. It is refused if the command could otherwise change the wrong
/// data, give a wrong answer or lack a protection. Other unused input causes a warning.
package struct IgnoredInput {
  private let settings: Settings
  package private(set) var warnings: [String] = []

  /// Throws if a variable misspells a setting, or names a flag that is not a setting. A variable
  /// that resembles no setting, such as `KVNODE_PID`, belongs to the caller.
  ///
  /// - Parameter flags: The flags of the command.
  /// - Parameter otherFlags: The flags of the tool's other commands.
  package init(
    _ settings: Settings, flags: [Flag], otherFlags: [Flag] = [], environmentPrefix prefix: String,
    environment: [String: String]
  ) throws(UsageError) {
    self.settings = settings
    func names(_ flags: [Flag]) -> [String] { flags.map { Settings.variable($0.name, prefix: "") } }
    let all = flags + otherFlags
    for variable in environment.keys.filter({ $0.hasPrefix(prefix) }).sorted() {
      let name = String(variable.dropFirst(prefix.count))
      if variable == SecurityFlags.tokenVariable || name == "CONFIG" { continue }
      if let at = names(flags).firstIndex(of: name), !flags[at].isSetting {
        guard settings.setting(flags[at].name).origin != .flag else { continue }
        throw UsageError(
          "\(variable) cannot be set in the environment: pass --\(flags[at].name) as a flag")
      }
      if names(all).contains(name) || Self.describesService(name) { continue }
      var known = names(all.filter(\.isSetting))
      if prefix + "TOKEN" == SecurityFlags.tokenVariable { known.insert("TOKEN", at: 0) }
      guard let meant = Suggestion.nearest(to: name.uppercased(), among: known),
        // One edit turns a short name into another word, such as `ID` into `IP`.
        meant.count > 3 || meant.sorted() == name.uppercased().sorted()
      else { continue }
      throw UsageError(
        "unknown variable \(RawText.escaped(variable)): did you mean \(prefix)\(meant)? Rename or"
          + " unset it")
    }
  }

  /// Whether Kubernetes sets such a variable for a Service. For the Service `kvnode-peers`, it
  /// sets `KVNODE_PEERS_SERVICE_HOST`, `KVNODE_PEERS_PORT` and `KVNODE_PEERS_PORT_7401_TCP`.
  private static func describesService(_ name: String) -> Bool {
    name.split(separator: "_").contains { $0 == "SERVICE" || $0 == "PORT" }
  }

  /// Throws if one of `flags` is on the command line.
  package func refuse(flags: [String], _ reason: String) throws(UsageError) {
    guard let flag = given(flags).first else { return }
    throw UsageError("\(flag) would have no effect: \(reason). Correct the command, or remove it")
  }

  /// Warns about those of `flags` that are on the command line.
  package mutating func add(flags: [String], _ reason: String) {
    warnings += given(flags).map { Self.warning($0, reason) }
  }

  /// The environment and the config file serve several commands, so their settings do not count.
  private func given(_ flags: [String]) -> [String] {
    settings.all.filter { $0.origin == .flag && flags.contains($0.name) }.map(\.source)
  }

  package static func warning(_ input: String, _ reason: String) -> String {
    "warning: \(input) is ignored: \(reason)"
  }

  /// Reports the arguments of a command that takes none, such as `version`. They are not quoted,
  /// because one of them may be a token.
  package static func report(extra arguments: some Collection<String>, after command: String) {
    guard !arguments.isEmpty else { return }
    Console.err(warning("the rest of the command line", "'\(command)' takes no more arguments"))
  }
}
