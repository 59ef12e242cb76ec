internal import JepsenSupport
internal import KVBase
internal import KVCommandLine
internal import KVSimulator

/// The parsed arguments of `jepsen-lite self-test`.
struct SelfTestArguments: Hashable, Sendable {
  enum BackendFilter: String, Sendable, CaseIterable { case all, sim, run }

  /// Directory of the build with planted faults. `nil` means this program's directory or, with
  /// `--build`, the new build.
  let bin: String?
  let builds: Bool
  /// Names of the faults to test; empty means all.
  let only: [String]
  let backendFilter: BackendFilter
  /// Duration of each run on real processes.
  let seconds: Int
  /// Maximum number of attempts to catch a fault with one kind of run on real processes. Each
  /// attempt uses a different seed.
  let tries: Int
  /// Maximum number of simulated seeds per fault and profile.
  let seeds: Int
  /// Time limit for catching one fault with one kind of run, in seconds. At the limit, a simulation
  /// is stopped. A run on real processes may finish, but no new one starts.
  let limit: Int
  let out: String?
  let isMarkdown: Bool
  let hasControls: Bool

  init(_ arguments: [String]) throws(UsageError) {
    let settings = try SelfTestCommand.spec.settings(arguments)
    bin = settings.text("bin")
    builds = settings.isOn("build")
    only = settings.texts("only").map(Planting.canonicalName)
    backendFilter = try settings.choice("ways") ?? .all
    seconds = Int(try settings.duration("seconds", 5...600, isWhole: true))
    tries = try settings.number("tries", 1...100)
    seeds = try settings.number("seeds", 1...100_000)
    limit = Int(try settings.duration("limit", 1...86_400, isWhole: true))
    out = settings.text("out")
    isMarkdown = settings.isOn("markdown")
    hasControls = !settings.isOn("no-controls")
    let known = SelfTestCatalogue.all.map(\.name)
    for name in only where !known.contains(name) {
      throw UsageError(
        "unknown planted fault \(name); choose from: \(known.joined(separator: ", "))")
    }
    if builds, bin != nil { throw UsageError("--build and --bin cannot be used together") }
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
