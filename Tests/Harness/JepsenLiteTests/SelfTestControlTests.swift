import JepsenSupport
import TestSupport
import Testing

@testable import JepsenSimulation

@Suite(.ownProcess) struct SelfTestControlTests {
  /// The script stands for a simulation that takes longer than the limit.
  @Test(arguments: [
    ("for seed in $(seq 30); do echo progress; sleep 0.1; done", true),
    ("echo progress; exec sleep 60", false),
  ])
  func aControlContinuesWhileItMakesProgress(_ script: String, _ finishes: Bool) async throws {
    let folder = try #require(Scratch.make())
    defer { Scratch.remove(folder) }
    let source = folder + "/script"
    try #require(Scratch.write("#!/bin/sh\n\(script)\n", to: source))
    // A file that this process has written may still be open in a child of another test.
    let spawner = try Spawner()
    let install = ["/usr/bin/install", source, folder + "/jepsen-lite"]
    let copy = try await spawner.start(install, output: folder + "/install.txt")
    try #require(await copy.waitForExit(within: .seconds(60)) == .code(0))
    let runner = SelfTestRunner(
      arguments: try SelfTestArguments(["--limit", "2"]), bin: folder, folder: folder,
      spawner: spawner)
    let outcome = await runner.control(.simulation(profile: "cp")).outcome
    #expect(outcome == (finishes ? .passed : .inconclusive("timed out")))
  }
}
