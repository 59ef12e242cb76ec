internal import Glibc

/// The scenarios that `jepsen-lite crash` runs against real node processes.
package enum CrashScenario: String, Sendable, CaseIterable {
  case leaderKill = "leader-kill"
  case term
  case killAll = "kill-all"
  case twoDown = "two-down"
  case wipe
  case badInput = "bad-input"
  case sessions
}

/// Command-line arguments of `jepsen-lite crash`.
package struct CrashArguments: Sendable {
  package var scenarios: [CrashScenario] = CrashScenario.allCases
  /// Directory that contains `kvnode`. `nil` means the directory of this tool.
  package var bin: String?
  /// Directory for logs and data. `nil` means a temporary directory that is removed if the run
  /// passes.
  package var directory: String?
  package var rounds = 50
  package var hasRounds = false
  package var clients = 8
  /// Target number of operations that each background writer starts per second.
  package var rate = 100
  package var valueBytes = 128
  package var basePort = 17401
  package var seed: UInt64 = 1
  /// How long the stopped node stays down in the `leader-kill` and `term` scenarios.
  package var downMilliseconds = 2000
  /// Longest acceptable outage in the `leader-kill` and `term` scenarios.
  package var limitMilliseconds = 1000
  /// Value of the nodes' `--log-keep` flag. `nil` uses their default.
  package var logKeep: String?
  package var reads = "read-index"
  package var isJSON = false
  /// Planted fault for `kill-all`: the nodes' data directories are copied after the first kill and
  /// restored from these copies after every later kill.
  package var plantsRollback = false

  package static let usage = """
    usage: jepsen-lite crash [options]
    Starts three local nodes, applies load through the client library, injects
    failures, and checks the results that the clients observed.
      --scenario S    \(CrashScenario.allCases.map(\.rawValue).joined(separator: ", ")),
                      or all (the default); separate several with commas
      --rounds N      number of rounds of the leader-kill scenario (50); the term
                      and kill-all scenarios run N/5 rounds, or N if run alone
      --bin DIR       directory that contains kvnode (default: next to jepsen-lite)
      --dir DIR       directory for the nodes' data and logs (default: temporary)
      --clients N     number of background writers (8)
      --rate N        operations per second for each writer (100)
      --value-bytes N size of the written values (128)
      --base-port N   first of three consecutive ports (17401)
      --down MS       how long a killed node stays down (2000)
      --limit MS      longest acceptable outage (1000)
      --seed N        random seed for keys, values and malformed input (1)
      --log-keep B    log size that nodes retain for lagging followers, such as 1MiB
      --linearizable-reads K  how nodes serve these reads: read-index or lease
      --plant rollback  self-test for kill-all: restore old data directories after
                      each kill; the run must then report a violation
      -o simple|json  output format: a text summary or one JSON object (simple)
    exit codes: 0 passed, 1 violated, 2 usage, 4 invalid run
    """

  /// A usage error, with a message for the user.
  package struct Problem: Error { package var text: String }

  package init() {}

  package init(_ arguments: [String]) throws(Problem) {
    var remaining = arguments[...]
    while let flag = remaining.popFirst() {
      guard flag.hasPrefix("-") else { throw Problem(text: "unexpected argument '\(flag)'") }
      guard Self.flags.contains(flag) else { throw Problem(text: "unknown option \(flag)") }
      guard let value = remaining.popFirst() else { throw Problem(text: "\(flag) needs a value") }
      try apply(flag, value)
    }
    if hasRounds == false, scenarios.count == 1, scenarios != [.leaderKill] { rounds = 10 }
  }

  private static let flags: Set<String> = [
    "--scenario", "--rounds", "--bin", "--dir", "--clients", "--rate", "--value-bytes",
    "--base-port", "--down", "--limit", "--seed", "--log-keep", "--linearizable-reads", "--plant",
    "-o",
  ]

  private mutating func apply(_ flag: String, _ value: String) throws(Problem) {
    switch flag {
    case "--scenario": scenarios = try Self.scenarios(value)
    case "--rounds":
      rounds = try Self.number(flag, value, 1...100_000)
      hasRounds = true
    case "--bin": bin = value
    case "--dir": directory = value
    case "--clients": clients = try Self.number(flag, value, 1...256)
    case "--rate": rate = try Self.number(flag, value, 1...10_000)
    case "--value-bytes": valueBytes = try Self.number(flag, value, 32...1_000_000)
    case "--base-port": basePort = try Self.number(flag, value, 1024...65_000)
    case "--down": downMilliseconds = try Self.number(flag, value, 100...600_000)
    case "--limit": limitMilliseconds = try Self.number(flag, value, 1...60_000)
    case "--seed": seed = UInt64(try Self.number(flag, value, 0...Int.max))
    case "--log-keep": logKeep = value
    case "--linearizable-reads":
      guard value == "read-index" || value == "lease" else {
        throw Problem(text: "\(flag) must be read-index or lease, not \(value)")
      }
      reads = value
    case "--plant":
      guard value == "rollback" else {
        throw Problem(text: "\(flag) must be rollback, not \(value)")
      }
      plantsRollback = true
    default:
      guard value == "json" || value == "simple" else {
        throw Problem(text: "-o must be simple or json, not \(value)")
      }
      isJSON = value == "json"
    }
  }

  private static func scenarios(_ text: String) throws(Problem) -> [CrashScenario] {
    if text == "all" { return CrashScenario.allCases }
    var found: [CrashScenario] = []
    for name in text.split(separator: ",") {
      guard let scenario = CrashScenario(rawValue: String(name)) else {
        throw Problem(
          text: "unknown scenario \(name): choose from "
            + CrashScenario.allCases.map(\.rawValue).joined(separator: ", ") + ", all")
      }
      found.append(scenario)
    }
    guard !found.isEmpty else { throw Problem(text: "--scenario needs at least one scenario") }
    return found
  }

  private static func number(
    _ flag: String, _ value: String, _ range: ClosedRange<Int>
  ) throws(Problem) -> Int {
    guard let number = Int(value), range.contains(number) else {
      throw Problem(
        text: "\(flag) needs a number from \(range.lowerBound) to \(range.upperBound), not \(value)"
      )
    }
    return number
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
