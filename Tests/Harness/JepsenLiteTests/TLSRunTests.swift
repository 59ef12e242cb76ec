import JepsenSupport
import KVCommandLine
import TestSupport
import Testing

@testable import JepsenCluster
@testable import JepsenRun

@Suite(.ownProcess) struct TLSRunTests {
  private func arguments(_ flags: [String], schedule: String = "") throws -> RunArguments {
    try RunArguments(["--tls", "--out", "out"] + flags) { _ in schedule }
  }

  /// Runs `body` with a system whose `kvnode` is never started, and with its folder.
  private func withSystem(_ body: (KVSystem, String) async throws -> Void) async throws {
    let folder = try #require(Scratch.make())
    defer { Scratch.remove(folder) }
    try #require(Scratch.makeDirectory(folder + "/kvnode"))
    var settings = KVSystem.Settings()
    settings.bin = folder
    settings.usesTLS = true
    try await body(try KVSystem(nodes: 3, settings: settings), folder)
  }

  @Test func aReplayAndAComparisonKeepTLS() throws {
    let stored = try arguments([]).command.dropFirst("jepsen-lite run".count)
    #expect(try RunArguments(StoredCommand.arguments(stored)) { _ in nil }.usesTLS)
    let comparison = try ComparisonArguments(["--tls"], now: "") { _ in nil }
    #expect(comparison.load.usesTLS && comparison.command.contains(" --tls"))
    #expect(throws: UsageError.self) { try arguments(["--system", "etcd", "--bin", "bin"]) }
  }

  @Test func faultsThatTLSRulesOutAreRefused() async throws {
    try await withSystem { system, _ throws in
      func problem(_ flags: [String], _ schedule: String = "") throws -> String? {
        RunPlan.problem(try arguments(flags, schedule: schedule), system)
      }
      #expect(try problem(["--nemesis", "flip-bytes,clock-jump,mix"]) == nil)
      #expect(try problem(["--nemesis", "reorder"])?.contains("--tls") == true)
      let flags = ["--schedule", "file"]
      let fault = "at 1 s: clock n1 by "
      #expect(try problem(flags, fault + "-3600000 ms for 2 s") == nil)
      #expect(try problem(flags, fault + "-3600001 ms for 2 s")?.contains("certificates") == true)
    }
  }

  @Test func joinersGetCertificatesAndNoKeyOutlivesTheRun() async throws {
    try await withSystem { system, folder in
      let layout = Layout(
        folder: folder, nodes: 4, clientPorts: [], peerPorts: [], links: [], clientLinks: [])
      try system.configure(layout)
      #expect(Scratch.exists(layout.certificates + "/node-4.key"))
      await system.close()
      #expect(Scratch.names(in: folder) == ["kvnode"])
    }
  }
}
