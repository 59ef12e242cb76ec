internal import Glibc
package import JepsenSupport
package import KVCommandLine
internal import KVSimulator

/// `jepsen-lite self-test`: verifies that the checks catch every planted fault.
package enum SelfTestCommand: HarnessCommand {
  package static let spec = CommandSpec(
    "jepsen-lite self-test", "verify that the checks catch real bugs",
    examples: [
      ("jepsen-lite self-test --build", "build with planted faults and test all"),
      (
        "jepsen-lite self-test --list",
        "list the planted faults and the runs that should catch them"
      ),
    ],
    flags: [
      Flag(
        "bin", value: "DIR",
        "directory of a build with the package trait PlantedFaults (default: that of jepsen-lite)"),
      Flag(
        "build",
        "make that build first, in the current directory: swift build -c release --traits "
          + "PlantedFaults --scratch-path .build-planted"
      ),
      Flag("only", value: "NAME,…", "test only these planted faults"),
      Flag(
        "ways", value: "KIND", default: "all",
        "where to test: sim for the simulator, run for real processes, or all for both"),
      Flag("seconds", value: "N", default: "20", "duration of each run on real processes"),
      Flag(
        "tries", value: "N", default: "3", "maximum attempts to catch a fault on real processes"),
      Flag("seeds", value: "N", default: "400", "maximum simulated seeds per fault and profile"),
      Flag(
        "limit", value: "N", default: "120",
        "stop retrying a fault's test after N seconds, and stop a simulated control that has made "
          + "no progress for that long"),
      Flag("no-controls", "skip the control runs"),
      Flag("markdown", "print the result table as Markdown"),
      Flag("out", value: "DIR", "save the output of each run, and self-test.md, in DIR"),
    ],
    notes: [
      "Enables one planted fault (a deliberate bug) at a time, in simulation and on real "
        + "processes, and reports which check caught it and how long that took. The same runs "
        + "without a planted fault (the controls) must pass.",
      "exit codes: 0 all faults caught and all controls passed, 1 a fault was missed or a control "
        + "failed, 2 usage, 4 the self-test could not run",
    ])

  package static func execute(_ arguments: [String]) async throws -> HarnessExit {
    if arguments == ["--list"] {
      for fault in SelfTestCatalogue.all {
        Terminal.show("\(fault.name): \(fault.text)")
        for backend in fault.backends { Terminal.show("    \(backend.text)") }
      }
      return .passed
    }
    return await run(try SelfTestArguments(arguments))
  }

  private static func run(_ arguments: SelfTestArguments) async -> HarnessExit {
    ChildTable.install()
    guard let spawner = try? Spawner() else { return fail("cannot start child processes") }
    var scratch: String?
    let folder: String
    if let out = arguments.out {
      guard Scratch.makeDirectory(out) else { return fail("cannot create directory \(out)") }
      folder = out
    } else {
      guard let made = Scratch.make() else { return fail("cannot create a temporary directory") }
      scratch = made
      folder = made
    }
    defer { if let scratch { Scratch.remove(scratch) } }
    var bin = arguments.bin ?? Scratch.executableDirectory
    if arguments.builds {
      guard let built = await build(spawner, folder) else { return .invalid }
      bin = built
    } else if arguments.bin == nil, Planting.all.isEmpty {
      Terminal.printError(
        "this build has no planted faults; pass --bin with the directory of a build that has "
          + "them, or pass --build to create one")
      return .usage
    }
    guard unsafe access(bin + "/jepsen-lite", X_OK) == 0 else {
      Terminal.printError("\(bin)/jepsen-lite is missing or not executable")
      return .usage
    }
    let runner = SelfTestRunner(
      arguments: arguments, bin: bin, folder: folder, spawner: spawner)
    let table = await runAll(runner)
    return conclude(table, arguments)
  }

  private static func fail(_ text: String) -> HarnessExit {
    Terminal.printError(text)
    return .invalid
  }

  private static func runAll(_ runner: SelfTestRunner) async -> SelfTestTable {
    let arguments = runner.arguments
    var table = SelfTestTable()
    func printLine(_ line: String) {
      if arguments.isMarkdown {
        Terminal.printError(line)
      } else {
        Terminal.show(line)
      }
    }
    printLine(SelfTestTable.header)
    var backends: [SelfTestBackend] = []
    for fault in arguments.faults {
      for backend in arguments.backends(of: fault) {
        if !backends.contains(backend) { backends.append(backend) }
        let finding = await runner.tryToCatch(fault, backend)
        let row = SelfTestTable.Row(fault: fault, backend: backend, finding: finding)
        table.rows.append(row)
        printLine(SelfTestTable.line(row))
      }
    }
    guard arguments.hasControls else { return table }
    for backend in backends {
      let finding = await runner.control(backend)
      let row = SelfTestTable.Row(fault: nil, backend: backend, finding: finding)
      table.rows.append(row)
      printLine(SelfTestTable.line(row))
    }
    return table
  }

  private static func conclude(
    _ table: SelfTestTable, _ arguments: SelfTestArguments
  ) -> HarnessExit {
    let markdown = table.markdown + ["", table.conclusion + "."]
    if arguments.isMarkdown { for line in markdown { Terminal.show(line) } }
    if !arguments.isMarkdown { Terminal.show(table.conclusion) }
    if let out = arguments.out {
      Scratch.remove(out + "/self-test.md")
      Scratch.append(markdown.joined(separator: "\n") + "\n", to: out + "/self-test.md")
    }
    Terminal.show(table.isGood ? "PASSED" : "VIOLATED")
    return table.isGood ? .passed : .violated
  }

  /// Builds the programs with planted faults from the package in the current directory. Returns the
  /// directory of the binaries, or `nil` on failure.
  private static func build(_ spawner: Spawner, _ folder: String) async -> String? {
    guard Scratch.exists("Package.swift") else {
      Terminal.printError(
        "--build must be run in the directory that contains Package.swift")
      return nil
    }
    Terminal.printError(
      "building with planted faults in .build-planted; this takes minutes")
    let output = "\(folder)/build.txt"
    Scratch.remove(output)
    let products = ["jepsen-lite", "kvnode", "jepsen-faults"]
    for product in products {
      let command = [
        "/usr/bin/env", "swift", "build", "-c", "release", "--traits", "PlantedFaults",
        "--scratch-path", ".build-planted", "--product", product,
      ]
      guard let child = try? await spawner.start(command, output: output),
        await child.waitForExit(within: .seconds(3600)) == .code(0)
      else {
        let lines = Scratch.read(output).split(separator: "\n")
        Terminal.printError(
          "failed to build \(product):\n" + lines.suffix(20).joined(separator: "\n"))
        return nil
      }
    }
    return ".build-planted/release"
  }
}
