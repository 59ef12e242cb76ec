internal import Glibc
internal import KVSimulator

/// `jepsen-lite self-test`: verifies that the checks catch every planted fault.
package enum SelfTestCommand {
  package static func run(_ arguments: [String]) async -> SimulationCommand.ExitCode {
    if arguments.contains("--help") || arguments.contains("-h") {
      SimulationCommand.show(SelfTestArguments.help)
      return .passed
    }
    if arguments == ["--list"] {
      for fault in SelfTestCatalogue.all {
        SimulationCommand.show("\(fault.name): \(fault.text)")
        for backend in fault.backends { SimulationCommand.show("    \(backend.text)") }
      }
      return .passed
    }
    do throws(SelfTestArguments.Problem) {
      return await run(try SelfTestArguments(arguments))
    } catch {
      SimulationCommand.printError(
        error.text + "\nrun jepsen-lite self-test --help for the options")
      return .usage
    }
  }

  private static func run(_ arguments: SelfTestArguments) async -> SimulationCommand.ExitCode {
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
      SimulationCommand.printError(
        "this build has no planted faults; pass --bin with the directory of a build that has "
          + "them, or pass --build to create one")
      return .usage
    }
    guard unsafe access(bin + "/jepsen-lite", X_OK) == 0 else {
      SimulationCommand.printError("\(bin)/jepsen-lite is missing or not executable")
      return .usage
    }
    let runner = SelfTestRunner(
      arguments: arguments, bin: bin, folder: folder, spawner: spawner)
    let table = await runAll(runner)
    return conclude(table, arguments)
  }

  private static func fail(_ text: String) -> SimulationCommand.ExitCode {
    SimulationCommand.printError(text)
    return .invalid
  }

  private static func runAll(_ runner: SelfTestRunner) async -> SelfTestTable {
    let arguments = runner.arguments
    var table = SelfTestTable()
    func printLine(_ line: String) {
      if arguments.isMarkdown {
        SimulationCommand.printError(line)
      } else {
        SimulationCommand.show(line)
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
  ) -> SimulationCommand.ExitCode {
    let markdown = table.markdown + ["", table.conclusion + "."]
    if arguments.isMarkdown { for line in markdown { SimulationCommand.show(line) } }
    if !arguments.isMarkdown { SimulationCommand.show(table.conclusion) }
    if let out = arguments.out {
      Scratch.remove(out + "/self-test.md")
      Scratch.append(markdown.joined(separator: "\n") + "\n", to: out + "/self-test.md")
    }
    SimulationCommand.show(table.isGood ? "PASSED" : "VIOLATED")
    return table.isGood ? .passed : .violated
  }

  /// Builds the programs with planted faults from the package in the current directory. Returns the
  /// directory of the binaries, or `nil` on failure.
  private static func build(_ spawner: Spawner, _ folder: String) async -> String? {
    guard Scratch.exists("Package.swift") else {
      SimulationCommand.printError(
        "--build must be run in the directory that contains Package.swift")
      return nil
    }
    SimulationCommand.printError(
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
        SimulationCommand.printError(
          "failed to build \(product):\n" + lines.suffix(20).joined(separator: "\n"))
        return nil
      }
    }
    return ".build-planted/release"
  }
}
