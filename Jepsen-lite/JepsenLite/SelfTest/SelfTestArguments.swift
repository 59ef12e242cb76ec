/// The parsed arguments of `jepsen-lite self-test`.
package struct SelfTestArguments: Hashable, Sendable {
  package enum BackendFilter: String, Hashable, Sendable { case all, sim, run }

  /// Directory of the build with planted faults. `nil` means this program's directory or, with
  /// `--build`, the new build.
  package var bin: String?
  package var builds = false
  /// Names of the faults to test; empty means all.
  package var only: [String] = []
  package var backendFilter = BackendFilter.all
  /// Duration of each run on real processes.
  package var seconds = 20
  /// Maximum number of attempts to catch a fault with one kind of run on real processes. Each
  /// attempt uses a different seed.
  package var tries = 3
  /// Maximum number of simulated seeds per fault and profile.
  package var seeds = 400
  /// Time limit for catching one fault with one kind of run, in seconds. At the limit, a simulation
  /// is stopped. A run on real processes may finish, but no new one starts.
  package var limit = 120
  package var out: String?
  package var isMarkdown = false
  package var hasControls = true

  /// A usage error, with a message for the user.
  package struct Problem: Error, Hashable { package var text: String }

  package static let help = """
    usage: jepsen-lite self-test [options]

    Verifies that the checks catch real bugs. Enables one planted fault (a
    deliberate bug) at a time, in simulation and on real processes, and reports
    which check caught it and how long that took. The same runs without a planted
    fault (the controls) must pass. Needs a build with the package trait
    PlantedFaults. Defaults are in parentheses.

      --bin DIR       directory of that build (this program's directory)
      --build         build it first, in the current directory: swift build
                      -c release --traits PlantedFaults
                      --scratch-path .build-planted
      --only NAME,…   test only these planted faults
      --ways KIND     where to test: sim for the simulator, run for real
                      processes, or all for both (all)
      --seconds N     duration of each run on real processes (20)
      --tries N       maximum attempts to catch a fault on real processes (3)
      --seeds N       maximum simulated seeds per fault and profile (400)
      --limit N       stop retrying a fault's test after N seconds (120)
      --no-controls   skip the control runs
      --markdown      print the result table as Markdown
      --out DIR       save the output of each run, and self-test.md, in DIR
      --list          list the planted faults and the runs that should catch them

    exit codes: 0 all faults caught and all controls passed, 1 a fault was missed
      or a control failed, 2 usage, 4 the self-test could not run
    """

  package init() {}

  package init(_ arguments: [String]) throws(Problem) {
    var remaining = arguments[...]
    while let flag = remaining.popFirst() {
      switch flag {
      case "--build": builds = true
      case "--markdown": isMarkdown = true
      case "--no-controls": hasControls = false
      case "--bin", "--only", "--ways", "--seconds", "--tries", "--seeds", "--limit", "--out":
        guard let value = remaining.popFirst() else { throw Problem(text: "\(flag) needs a value") }
        try apply(flag, value)
      default: throw Problem(text: "unknown option \(flag)")
      }
    }
    if builds, bin != nil { throw Problem(text: "--build and --bin cannot be used together") }
  }

  private mutating func apply(_ flag: String, _ value: String) throws(Problem) {
    switch flag {
    case "--bin": bin = value
    case "--out": out = value
    case "--only":
      only = value.split(separator: ",").map(String.init)
      for name in only where !SelfTestCatalogue.all.contains(where: { $0.name == name }) {
        throw Problem(
          text: "unknown planted fault \(name); choose from: "
            + SelfTestCatalogue.all.map(\.name).joined(separator: ", "))
      }
    case "--ways":
      guard let known = BackendFilter(rawValue: value) else {
        throw Problem(text: "--ways must be sim, run or all, not \(value)")
      }
      backendFilter = known
    case "--seconds": seconds = try Self.number(flag, value, 5...600)
    case "--tries": tries = try Self.number(flag, value, 1...100)
    case "--seeds": seeds = try Self.number(flag, value, 1...100_000)
    default: limit = try Self.number(flag, value, 1...86_400)
    }
  }

  private static func number(
    _ flag: String, _ value: String, _ range: ClosedRange<Int>
  ) throws(Problem) -> Int {
    guard let number = Int(value), range.contains(number) else {
      throw Problem(
        text: "\(flag) needs a number from \(range.lowerBound) to \(range.upperBound), not "
          + value)
    }
    return number
  }

  /// Returns the kinds of run for `fault` that `--ways` selects: simulated, on real processes, or
  /// both.
  func backends(of fault: SelfTestFault) -> [SelfTestBackend] {
    fault.backends.filter { backend in
      switch backendFilter {
      case .all: true
      case .sim: backend.isSimulation
      case .run: !backend.isSimulation
      }
    }
  }

  /// The faults that `--only` selects, except those for which `--ways` leaves no run.
  var faults: [SelfTestFault] {
    SelfTestCatalogue.all.filter {
      (only.isEmpty || only.contains($0.name)) && !backends(of: $0).isEmpty
    }
  }
}
