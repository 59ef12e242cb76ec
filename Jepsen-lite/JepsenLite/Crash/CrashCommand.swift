internal import Glibc

/// `jepsen-lite crash`: runs crash scenarios against real nodes through the real client library and
/// reports the results.
package enum CrashCommand {
  package static func run(_ arguments: [String]) async -> SimulationCommand.ExitCode {
    if arguments == ["--help"] || arguments == ["-h"] {
      out(CrashArguments.usage + "\n")
      return .passed
    }
    do throws(CrashArguments.Problem) {
      return await run(try CrashArguments(arguments))
    } catch {
      SimulationCommand.printError(error.text + "\n" + CrashArguments.usage)
      return .usage
    }
  }

  private static func run(_ arguments: CrashArguments) async -> SimulationCommand.ExitCode {
    let isTemporary = arguments.directory == nil
    guard let directory = arguments.directory ?? Scratch.make(), Scratch.makeDirectory(directory)
    else {
      SimulationCommand.printError(
        "can't create the directory for data and logs: specify one with --dir")
      return .usage
    }
    ChildTable.install()
    let spawner: Spawner
    do {
      spawner = try Spawner()
    } catch {
      SimulationCommand.printError("\(error)")
      return .invalid
    }
    var reports: [CrashReport] = []
    for scenario in arguments.scenarios {
      let report = await run(scenario, arguments, "\(directory)/\(scenario.rawValue)", spawner)
      if !arguments.isJSON { out(report.text) }
      reports.append(report)
    }
    let verdict = CrashVerdict.of(reports)
    if arguments.isJSON {
      out(
        "{\"verdict\":\"\(verdict.rawValue)\",\"scenarios\":["
          + reports.map(\.json).joined(separator: ",") + "]}\n")
    } else {
      out("\(verdict.rawValue.uppercased())\n")
    }
    if isTemporary, verdict == .passed {
      Scratch.remove(directory)
    } else {
      SimulationCommand.printError("node data and logs are in \(directory)")
    }
    return verdict.exitCode
  }

  private static func run(
    _ scenario: CrashScenario, _ arguments: CrashArguments, _ directory: String, _ spawner: Spawner
  ) async -> CrashReport {
    var report = CrashReport(scenario)
    do {
      if Scratch.exists(directory) {
        guard Scratch.exists("\(directory)/node-1.log") else {
          throw CrashFailure(
            "\(directory) exists and is not from an earlier run: choose another --dir")
        }
        Scratch.remove(directory)
      }
      let cluster = try CrashCluster(arguments, directory: directory, spawner: spawner)
      do {
        switch scenario {
        case .leaderKill: try await LeaderFault.run(.kill, arguments, cluster, &report)
        case .term: try await LeaderFault.run(.term, arguments, cluster, &report)
        case .killAll: try await KillAll.run(arguments, cluster, &report)
        case .twoDown: try await TwoDown.run(arguments, cluster, &report)
        case .wipe: try await Wipe.run(arguments, cluster, &report)
        case .badInput: try await BadInput.run(arguments, cluster, &report)
        case .sessions: try await SessionAttack.run(arguments, cluster, &report)
        }
      } catch let failure as CrashFailure where failure.isViolation {
        report.violated(failure.description)
      } catch {
        report.proves(nothing: "\(error)")
      }
      for end in cluster.unexpectedExits() where report.verdict == .passed { report.violated(end) }
      await cluster.stopAll()
    } catch {
      report.proves(nothing: "\(error)")
    }
    return report
  }

  /// Writes to standard output without buffering, so that a user can follow a run's progress.
  private static func out(_ text: String) {
    var remaining = Array(text.utf8)[...]
    while !remaining.isEmpty {
      let written = unsafe remaining.withUnsafeBytes {
        unsafe write(STDOUT_FILENO, $0.baseAddress, $0.count)
      }
      guard written > 0 else { return }
      remaining = remaining.dropFirst(written)
    }
  }
}
