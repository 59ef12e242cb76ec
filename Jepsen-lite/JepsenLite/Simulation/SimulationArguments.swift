internal import KVSimulator

/// The parsed arguments of `jepsen-lite sim`.
package struct SimulationArguments: Sendable {
  package var seeds: ClosedRange<UInt64> = 1...20
  package var seconds: UInt64 = 60
  package var profile = "cp"
  /// Number of nodes; `nil` uses the profile's.
  package var nodes: Int?
  package var jobs = 2
  package var plant: String?
  package var isReplay = false
  /// The subset of the planned faults to inject (`--faults`). Only valid with `--replay`.
  package var faults: FaultSelection?
  /// A nonzero value keeps the fault plan but changes the run's other random choices (`--variant`).
  /// Only valid with `--replay`.
  package var variant: UInt64 = 0
  package var isTraced = false
  package var continuesAfterViolation = false
  package var showsPlan = false
  package var endsAtFirst = false
  package var mayShrink = true

  /// Whether to shrink a failing run's faults. False with `--no-shrink` or `--go-on`, if the
  /// options ask to inspect one specific run, or if the profile has no fault plan.
  package var shrinks: Bool {
    mayShrink && !isTraced && !showsPlan && !continuesAfterViolation && faults == nil
      && variant == 0 && !hasNoPlan
  }

  /// Whether the profile runs without nodes, and therefore without a fault plan.
  var hasNoPlan: Bool { profile == SagaRulesRun.profile }

  /// A usage error, with a message for the user.
  package struct Problem: Error { package var text: String }

  package init() {}

  package init(_ arguments: [String]) throws(Problem) {
    var remaining = arguments[...]
    while let flag = remaining.popFirst() {
      switch flag {
      case "--trace": isTraced = true
      case "--go-on": continuesAfterViolation = true
      case "--plan": showsPlan = true
      case "--first": endsAtFirst = true
      case "--no-shrink": mayShrink = false
      case "--seeds", "--replay", "--faults", "--variant", "--seconds", "--profile", "--nodes",
        "--jobs",
        "--plant":
        guard let value = remaining.popFirst() else { throw Problem(text: "\(flag) needs a value") }
        try apply(flag, value)
      default: throw Problem(text: "unknown option \(flag)")
      }
    }
    if isTraced || showsPlan || faults != nil || variant > 0, !isReplay {
      throw Problem(text: "--trace, --plan, --faults and --variant require --replay SEED")
    }
    if isTraced || showsPlan || faults != nil || variant > 0, hasNoPlan {
      throw Problem(
        text: "profile \(profile) simulates no nodes, so it has no trace or fault plan")
    }
  }

  private mutating func apply(_ flag: String, _ value: String) throws(Problem) {
    switch flag {
    case "--seeds": seeds = try Self.range(value)
    case "--replay":
      let seed = try Self.number(flag, value, atLeast: 0)
      seeds = seed...seed
      isReplay = true
      jobs = 1
    case "--faults":
      guard let selection = FaultSelection(parsing: value) else {
        throw Problem(
          text: "invalid --faults value '\(value)': expected 'none' or ascending fault numbers "
            + "such as 3,7,12; write 7:120 to inject fault 7 for 120 ms")
      }
      faults = selection
    case "--variant": variant = try Self.number(flag, value, atLeast: 0)
    case "--seconds": seconds = try Self.number(flag, value, atLeast: 1)
    case "--jobs": jobs = Int(clamping: try Self.number(flag, value, atLeast: 1))
    case "--nodes":
      guard let count = Int(value), count == 3 || count == 5 else {
        throw Problem(text: "--nodes must be 3 or 5, not \(value)")
      }
      nodes = count
    case "--profile":
      guard SimulationProfile.named(value) != nil else {
        throw Problem(
          text: "unknown profile \(value); choose from: "
            + SimulationProfile.names.joined(separator: ", "))
      }
      profile = value
    default: plant = value
    }
  }

  private static func number(
    _ flag: String, _ value: String, atLeast least: UInt64
  ) throws(Problem) -> UInt64 {
    guard let number = UInt64(value), number >= least else {
      throw Problem(text: "\(flag) needs a number of at least \(least), not \(value)")
    }
    return number
  }

  private static func range(_ value: String) throws(Problem) -> ClosedRange<UInt64> {
    let ends = value.split(separator: ".", omittingEmptySubsequences: true).map { UInt64($0) }
    let isRange = value.contains("..") && ends.count == 2
    guard isRange || (ends.count == 1 && !value.contains(".")), let first = ends.first ?? nil,
      let last = ends.last ?? nil, first <= last
    else { throw Problem(text: "--seeds needs a range like 1..100, not \(value)") }
    return first...last
  }

  /// Returns the command line that replays `seed`. If `seed` is `nil`, the line ends after
  /// `--replay` so that the caller can append a seed.
  package func replayCommand(
    seed: UInt64?, faults: FaultSelection? = nil, variant: UInt64 = 0
  ) -> String {
    var command = "jepsen-lite sim --seconds \(seconds) --profile \(profile)"
    if let nodes { command += " --nodes \(nodes)" }
    if let plant { command += " --plant \(plant)" }
    if let faults { command += " --faults \(faults.text)" }
    if variant > 0 { command += " --variant \(variant)" }
    command += " --replay "
    if let seed { command += String(seed) }
    return command
  }
}
