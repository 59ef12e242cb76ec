internal import Glibc
internal import JepsenSupport
internal import KVSimulator

/// Runs one self-test (a simulation or a run on real processes), with or without a planted fault.
/// The child process uses the binaries that were built with planted faults.
struct SelfTestRunner: Sendable {
  let arguments: SelfTestArguments
  /// Directory of the build with planted faults.
  let bin: String
  /// Directory for the output of the child processes.
  let folder: String
  let spawner: Spawner

  /// The result of testing one planted fault, or a control, with one kind of run.
  struct Finding: Hashable, Sendable {
    enum Outcome: Hashable, Sendable {
      /// A check was violated.
      case violated
      case passed
      /// The run proved nothing, could not be started, or violated only checks that are not
      /// expected to catch the planted fault. The payload is the reason.
      case inconclusive(String)
    }

    var outcome: Outcome
    /// The check that was violated and, for a simulation, the seed.
    var text: String
    var seconds: Double
    var tries: Int
  }

  /// Repeats a run with the planted fault until a check catches the fault or the limit on attempts
  /// or time is reached. A simulation gets a single attempt, which covers many seeds.
  func tryToCatch(_ fault: SelfTestFault, _ way: SelfTestBackend) async -> Finding {
    let start = ContinuousClock.now
    let deadline = start + .seconds(arguments.limit)
    let tries = way.isSimulation ? 1 : arguments.tries
    var last = Finding(outcome: .inconclusive("not tried"), text: "", seconds: 0, tries: 0)
    for attempt in 1...tries where attempt == 1 || ContinuousClock.now < deadline {
      last = await execute(way, plant: fault.name, attempt: attempt, deadline: deadline)
      last.tries = attempt
      last.seconds = (ContinuousClock.now - start).inSeconds
      if last.outcome == .violated { break }
    }
    return last
  }

  /// Makes a control run, without a planted fault, which must pass. An inconclusive run on real
  /// processes is tried up to three times.
  func control(_ way: SelfTestBackend) async -> Finding {
    let start = ContinuousClock.now
    var last = Finding(outcome: .inconclusive("not tried"), text: "", seconds: 0, tries: 0)
    for attempt in 1...3 {
      let deadline = ContinuousClock.now + .seconds(arguments.limit)
      last = await execute(way, plant: nil, attempt: attempt, deadline: deadline)
      last.tries = attempt
      last.seconds = (ContinuousClock.now - start).inSeconds
      if last.outcome == .violated || last.outcome == .passed || way.isSimulation { break }
    }
    return last
  }

  private func execute(
    _ way: SelfTestBackend, plant: String?, attempt: Int, deadline: ContinuousClock.Instant
  ) async -> Finding {
    let label = "\(plant ?? "control")-\(way.text.replacing(" ", with: "-"))-\(attempt)"
    let output = "\(folder)/\(label).txt"
    Scratch.remove(output)
    let command = command(way, plant: plant, attempt: attempt, label: label)
    let child: ChildProcess
    do {
      child = try await spawner.start(command, output: output)
    } catch {
      return Finding(outcome: .inconclusive("\(error)"), text: "", seconds: 0, tries: 1)
    }
    // A run on real processes has a known duration, so let it finish even after the deadline.
    let timeout = way.isSimulation ? deadline - .now : .seconds(3 * arguments.seconds + 120)
    var ended = await child.waitForExit(within: timeout)
    // A simulated control must finish all its seeds, however slow the profile or the machine is.
    // It reports its progress, so it is stopped only if it has been silent for the whole limit.
    var printedBytes = 0
    while ended == nil, plant == nil, way.isSimulation {
      let bytes = Scratch.read(output).utf8.count
      guard bytes > printedBytes else { break }
      printedBytes = bytes
      ended = await child.waitForExit(within: .seconds(arguments.limit))
    }
    if ended == nil {
      child.send(SIGTERM)
      ended = await child.waitForExit(within: .seconds(30))
      await child.terminate()
      // Report the timeout instead of the signal that it has caused.
      if ended == .signal(SIGTERM) { ended = nil }
    }
    let printed = SelfTestOutput(text: Scratch.read(output), backend: way, isPlanted: plant != nil)
    return printed.finding(ended)
  }

  private func command(
    _ way: SelfTestBackend, plant: String?, attempt: Int, label: String
  ) -> [String] {
    var words = [bin + "/jepsen-lite"]
    switch way {
    case .simulation(let profile):
      let seeds = plant == nil ? min(arguments.seeds, 100) : arguments.seeds
      let first = plant.map(Planting.firstSeed) ?? 1
      words += ["sim", "--profile", profile, "--seeds", "\(first)..\(first + UInt64(seeds) - 1)"]
      words += ["--seconds", "20"]
      // In a parallel run, a later seed could crash the process before an earlier one has reported.
      words += plant == nil ? [] : ["--first", "--no-shrink", "--jobs", "1"]
    case .run(let workload, let nemesis, let extra):
      words += [
        "run", "--workload", workload, "--seconds", "\(arguments.seconds)", "--seed", "\(attempt)",
        "--rate", "600", "--clients", "12", "--min-rate", "20", "--bin", bin, "--out",
        "\(folder)/\(label)", "--force",
      ]
      if let schedule = SelfTestCatalogue.schedule(named: nemesis, seconds: arguments.seconds) {
        // If the file cannot be written, the run reports that it is missing.
        let file = "\(folder)/\(label).schedule"
        _ = Scratch.write(schedule, to: file)
        words += ["--schedule", file]
      } else {
        words += ["--nemesis", nemesis]
      }
      words += extra
    }
    if let plant { words += ["--plant", plant] }
    return words
  }
}

/// Interprets the output of a child process.
struct SelfTestOutput {
  var text: String
  var backend: SelfTestBackend
  /// Whether a fault was planted. With a planted fault, only a violation of an expected check
  /// counts. Without one, any violation counts.
  var isPlanted = true

  func finding(_ ended: ExitStatus?) -> SelfTestRunner.Finding {
    let lines = text.split(separator: "\n").map(String.init)
    var finding = SelfTestRunner.Finding(outcome: .passed, text: "", seconds: 0, tries: 1)
    switch ended {
    case .code(0): break
    case .code(1):
      finding.text = violated(lines)
      finding.outcome =
        caught(lines) ? .violated : .inconclusive("wrong check failed: \(finding.text)")
    case .code(let code):
      let last = lines.last { !$0.hasPrefix("report:") } ?? "no output"
      let invalid = lines.first { $0.hasPrefix("invalid") || $0.hasPrefix("INVALID:") }
      finding.outcome = .inconclusive("exit code \(code): \(invalid ?? last)")
    case .signal(let number): finding.outcome = .inconclusive("killed by signal \(number)")
    case nil: finding.outcome = .inconclusive("timed out")
    }
    return finding
  }

  /// Whether the output shows that an expected check caught the fault.
  private func caught(_ lines: [String]) -> Bool {
    guard isPlanted else { return true }
    switch backend {
    case .simulation: return lines.contains { $0.hasPrefix(SimulationCommand.caught) }
    case .run:
      return lines.contains { line in
        backend.verdicts.contains { line.hasPrefix("violated \($0)") }
      }
    }
  }

  /// Extracts the violated check from a line such as `seed 9 at 14.923273: election safety: …` or
  /// `violated linearizability …: …`.
  private func violated(_ lines: [String]) -> String {
    switch backend {
    case .simulation:
      // Earlier seeds may have violated other checks than the one that caught the fault.
      let verdict = lines.first { $0.hasPrefix(SimulationCommand.caught) }
      let check = verdict.map { ": \($0.dropFirst(SimulationCommand.caught.count)):" } ?? ":"
      let seeds = lines.filter { $0.hasPrefix("seed ") }
      guard let line = seeds.first(where: { $0.contains(check) }) ?? seeds.first else {
        return lines.contains { $0.contains("internal assertion failed") }
          ? "internal assertion failed or process crashed" : "violated"
      }
      let parts = line.split(separator: ":", maxSplits: 2)
      let seed = parts[0].split(separator: " ").dropFirst().first ?? ""
      return "seed \(seed): " + (parts.count > 1 ? parts[1].drop { $0 == " " } : "violated")
    case .run:
      guard let line = lines.first(where: { $0.hasPrefix("violated") }) else { return "violated" }
      let name = line.dropFirst("violated".count).drop { $0 == " " }
      return String(name.prefix { $0 != ":" })
    }
  }
}
