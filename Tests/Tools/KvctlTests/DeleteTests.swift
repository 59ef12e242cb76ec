import KVCommandLine
import TestSupport
import Testing

@testable import Loopback
@testable import kvctl

/// Tests `kvctl del` in a keyspace that keeps siblings.
@Suite(.ownProcess, .timeLimit(.minutes(1))) struct DeleteTests {
  /// A delete removes only the values in its context, so the command must read them first.
  @Test func allCurrentSiblingsAreDeleted() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    func run(_ words: [String]) async -> ExitCode {
      await Kvctl.run(words + ["--endpoints", server.endpoint, "-k", "carts"])
    }
    for words in [["put", "9", "tea"], ["put", "9", "milk"], ["get", "9"], ["del", "9"]] {
      #expect(await run(words) == .ok, "\(words)")
    }
    #expect(await run(["get", "9"]) == .notFound)
  }

  @Test func aContextIsRefusedForSeveralKeys() async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let words = ["del", "8", "9", "--context", "AAAA", "-k", "carts"]
    #expect(await Kvctl.run(words + ["--endpoints", server.endpoint]) == .usage)
  }
}
