import Foundation
import KVBase
import KVCommandLine
import TestSupport
import Testing

@testable import Loopback
@testable import kvctl

/// Command lines that scripts for release e36daf3 contain.
@Suite(.ownProcess, .timeLimit(.minutes(1))) struct CompatibilityTests {
  /// Runs the program itself, because the standard input of the tests may be a terminal.
  private func runWithoutTerminal(_ words: [String]) async throws -> Int32 {
    try await TestProgram(TestProgram.path(of: "kvctl"), words).runOnOwnThread().code
  }

  @Test(arguments: [[], ["--yes"]])
  func aDropWithoutATerminalNeedsNoConfirmation(_ flags: [String]) async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let words = ["keyspace", "drop", "carts", "--endpoints", server.endpoint]
    #expect(try await runWithoutTerminal(words + flags) == 0)
    #expect(server.shared.withLock { $0.dropped } == ["carts"])
  }

  @Test func aSessionReadNeedsATokenOnlyInAnAPKeyspace() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let endpoints = ["--endpoints", server.endpoint]
    let session = endpoints + ["--consistency", "session"]
    #expect(await Kvctl.run(["put", "a", "1"] + endpoints) == .ok)
    #expect(await Kvctl.run(["get", "a"] + session) == .ok)
    #expect(await Kvctl.run(["scan"] + session) == .ok)
    #expect(await Kvctl.run(["get", "a", "-k", "carts"] + session) == .usage)
  }

  @Test func aKeyIsLocatedAfterTheDefaultKeyspaceWasDropped() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    server.shared.withLock { $0.dropped = ["default"] }
    let words = ["where", "a", "--endpoints", server.endpoint]
    #expect(await Kvctl.run(words) == .ok)
    #expect(await Kvctl.run(words + ["-k", "default"]) == .notFound)
  }
}
