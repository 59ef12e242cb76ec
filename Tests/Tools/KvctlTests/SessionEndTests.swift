import KVBase
import KVCommandLine
import TestSupport
import Testing

@testable import Loopback
@testable import kvctl

/// Tests that kvctl leaves no client session behind in the partitions.
@Suite(.ownProcess, .timeLimit(.minutes(1))) struct SessionEndTests {
  /// Otherwise thousands of runs would evict sessions that are in use. A failed run must end its
  /// session too.
  @Test(arguments: [["put", "a", "1"], ["put", "a", "1", "--if-version", "7"]])
  func aRunEndsItsSession(_ words: [String]) async throws {
    let server = try await LoopbackServer.start()
    defer { server.stop() }
    let ending = await Kvctl.run(words + ["--endpoints", server.endpoint])
    #expect((ending == .ok) == (words.count == 3))
    #expect(server.shared.withLock { $0.left } == [GroupID(1)])
  }
}
