internal import JepsenSupport
internal import KVSimulator

/// Handles the argument of `--plant`.
enum PlantedFaultNames {
  /// Returns `nil` if `name` is a planted fault of this build. Otherwise prints an error, or all
  /// names if `name` is `list`, and returns the exit code.
  static func problem(with name: String) -> HarnessExit? {
    let known = Planting.all
    if known.isEmpty {
      Terminal.printError(
        "this build has no planted faults: build it with `swift build --traits PlantedFaults`")
      return .usage
    }
    if name == "list" {
      for fault in known {
        Terminal.show("\(fault.name) (caught with --profile \(fault.profile))")
      }
      return .passed
    }
    if !known.contains(where: { $0.name == name }) {
      Terminal.printError(
        "unknown planted fault \(name); choose from: \(known.map(\.name).joined(separator: ", "))")
      return .usage
    }
    return nil
  }
}
