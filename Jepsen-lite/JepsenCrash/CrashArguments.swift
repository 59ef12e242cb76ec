internal import JepsenCluster
internal import JepsenSupport
internal import KVCommandLine

/// The scenarios that `jepsen-lite crash` runs against real node processes.
enum CrashScenario: String, Sendable, CaseIterable {
  case leaderKill = "leader-kill"
  case term
  case killAll = "kill-all"
  case twoDown = "two-down"
  case wipe
  case badInput = "bad-input"
  case sessions

  static let choices =
    "all, or a comma-separated list of " + allCases.map(\.rawValue).joined(separator: ", ")
}

/// Command-line arguments of `jepsen-lite crash`.
struct CrashArguments: Sendable {
  let scenarios: [CrashScenario]
  private(set) var nodeSettings = KVSystem.Settings()
  /// Directory for logs and data. `nil` means a temporary directory that is removed if the run
  /// passes.
  let directory: String?
  private let rounds: Int
  let clients: Int
  /// Target number of operations that each background writer starts per second.
  let rate: Int
  let valueBytes: Int
  let basePort: UInt16
  let seed: UInt64
  /// How long the stopped node stays down in the `leader-kill` and `term` scenarios.
  let downMilliseconds: UInt64
  /// Longest acceptable outage in the `leader-kill` and `term` scenarios.
  let limitMilliseconds: UInt64
  let isJSON: Bool
  /// Planted fault for `kill-all`: the nodes' data directories are copied after the first kill and
  /// restored from these copies after every later kill.
  let plantsRollback: Bool

  init(_ arguments: [String]) throws(UsageError) {
    let settings = try CrashCommand.spec.settings(arguments)
    scenarios = try settings.value("scenario", expected: CrashScenario.choices) { _ in
      let names = settings.texts("scenario").map { $0.lowercased() }
      if names == ["all"] { return CrashScenario.allCases }
      let named = names.map { CrashScenario(rawValue: $0) }
      return named.isEmpty || named.contains(nil) ? nil : named.compactMap(\.self)
    }
    let standard = scenarios.count == 1 && scenarios != [.leaderKill] ? 10 : 50
    rounds = try settings.integer("rounds", in: 1...100_000) ?? standard
    directory = settings.text("dir")
    clients = try settings.number("clients", 1...256)
    rate = try settings.number("rate", 1...10_000)
    valueBytes = try settings.value("value-bytes", expected: "a size from 32 bytes to 1MB") {
      (Int($0) ?? Measure.bytes($0)).flatMap { (32...1_000_000).contains($0) ? $0 : nil }
    }
    basePort = try settings.number("base-port", 1024...65_000)
    seed = try settings.number("seed", 0...UInt64(Int.max))
    downMilliseconds = UInt64(
      try settings.duration("down", 100...600_000, unit: .milliseconds(1), isWhole: true))
    limitMilliseconds = UInt64(
      try settings.duration("limit", 1...60_000, unit: .milliseconds(1), isWhole: true))
    isJSON = try settings.word("output", among: ["simple", "json"]) == "json"
    plantsRollback = try settings.word("plant", among: ["rollback"]) == "rollback"
    nodeSettings.bin = settings.text("bin")
    _ = try settings.bytes("log-keep")
    nodeSettings.logKeep = settings.text("log-keep")
    nodeSettings.reads = try settings.word("linearizable-reads", among: ["read-index", "lease"])
  }

  /// Returns the number of rounds that a scenario runs.
  func rounds(of scenario: CrashScenario) -> Int {
    switch scenario {
    case .leaderKill: rounds
    case .term, .killAll: scenarios.count == 1 ? rounds : max(1, rounds / 5)
    case .twoDown: min(rounds, 3)
    case .wipe, .badInput, .sessions: 1
    }
  }
}
