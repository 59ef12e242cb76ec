internal import JepsenSupport
internal import KVBase
internal import KVCommandLine
internal import KVSimulator

/// The parsed arguments of `jepsen-lite sim`.
struct SimulationArguments: Sendable {
  /// The longest run or fault. The fault plan of a whole run is kept in memory.
  static let maximumSeconds: UInt64 = 30 * 86_400

  var seeds: ClosedRange<UInt64> = 1...20
  var seconds: UInt64 = 60
  var profile = "cp"
  /// Number of nodes; `nil` uses the profile's.
  var nodes: Int?
  /// The numbers of workers among which each start of a node chooses; `nil` uses the profile's.
  var workers: [Int]?
  var jobs = 2
  var plant: String?
  var isReplay = false
  /// The subset of the planned faults to inject (`--faults`). Only valid with `--replay`.
  var faults: FaultSelection?
  /// A nonzero value keeps the fault plan but changes the run's other random choices (`--variant`).
  /// Only valid with `--replay`.
  var variant: UInt64 = 0
  var isTraced = false
  var continuesAfterViolation = false
  var showsPlan = false
  var endsAtFirst = false
  var mayShrink = true

  /// Whether to shrink a failing run's faults. False with `--no-shrink` or `--go-on`, if the
  /// options ask to inspect one specific run, or if the profile has no fault plan.
  var shrinks: Bool {
    mayShrink && !isTraced && !showsPlan && !continuesAfterViolation && faults == nil
      && variant == 0 && !hasNoPlan
  }

  /// Whether the profile runs without nodes, and therefore without a fault plan.
  var hasNoPlan: Bool { profile == SagaRulesRun.profile }

  init() {}

  init(_ arguments: [String]) throws(UsageError) {
    let settings = try SimulationCommand.spec.settings(arguments)
    seeds = try settings.value(
      "seeds", expected: "a range such as 1..100, with fewer than 2^63 seeds", Self.range)
    seconds = UInt64(
      try settings.duration("seconds", 1...Double(Self.maximumSeconds), isWhole: true))
    profile = try settings.word("profile", among: SimulationProfile.names)
    nodes = try settings.choice("nodes", [("3", 3), ("5", 5)])
    workers = try settings.workerCounts()
    jobs = try settings.number("jobs", 1...65_536)
    plant = settings.text("plant").map(Planting.canonicalName)
    variant = try settings.number("variant", 0...UInt64.max)
    isTraced = settings.isOn("trace")
    continuesAfterViolation = settings.isOn("go-on")
    showsPlan = settings.isOn("plan")
    endsAtFirst = settings.isOn("first")
    mayShrink = !settings.isOn("no-shrink")
    if settings.has("faults") {
      let expected =
        "'none' or ascending fault numbers such as 3,7,12; write 7:120 to inject fault 7 for 120 ms"
        + " (at most 30 days)"
      faults = try settings.value("faults", expected: expected) { FaultSelection(parsing: $0) }
    }
    if let seed = try settings.integer("replay", in: 0...UInt64.max) {
      isReplay = true
      // Both flags select the seeds, so the later one overrides the other.
      let last = arguments.last { $0.hasPrefix("--seeds") || $0.hasPrefix("--replay") }
      if last?.hasPrefix("--replay") == true { seeds = seed...seed }
      if !settings.isExplicit("jobs") { jobs = 1 }
    }
    if isTraced || showsPlan || faults != nil || variant > 0, !isReplay {
      throw UsageError("--trace, --plan, --faults and --variant require --replay SEED")
    }
    if isTraced || showsPlan || faults != nil || variant > 0, hasNoPlan {
      throw UsageError("profile \(profile) simulates no nodes, so it has no trace or fault plan")
    }
  }

  private static func range(_ value: String) -> ClosedRange<UInt64>? {
    let ends = value.split(separator: ".", omittingEmptySubsequences: true).map { UInt64($0) }
    let isRange = value.contains("..") && ends.count == 2
    guard isRange || (ends.count == 1 && !value.contains(".")), let first = ends.first ?? nil,
      let last = ends.last ?? nil, first <= last, last - first < Int.max
    else { return nil }
    return first...last
  }

  static var profileLines: [String] {
    SimulationProfile.names.map { name in
      let space = String(repeating: " ", count: max(1, 13 - name.utf8.count))
      return name + space + SimulationProfile.text(of: name)
    }
  }

  /// Returns the command line that replays `seed`. If `seed` is `nil`, the line ends after
  /// `--replay` so that the caller can append a seed.
  func replayCommand(
    seed: UInt64?, faults: FaultSelection? = nil, variant: UInt64 = 0
  ) -> String {
    var command = "jepsen-lite sim --seconds \(seconds) --profile \(profile)"
    if let nodes { command += " --nodes \(nodes)" }
    if let workers { command += " --workers " + workers.map(String.init).joined(separator: ",") }
    if let plant { command += " --plant \(plant)" }
    if let faults { command += " --faults \(faults.text)" }
    if variant > 0 { command += " --variant \(variant)" }
    command += " --replay "
    if let seed { command += String(seed) }
    return command
  }
}
