import KVLoop
import TestSupport
import Testing

@testable import KVHTTP

@Suite(.ownProcess) struct ParserExecutorTests {
  @Test(arguments: [(HTTPLimits.inlineParseBytes, true), (HTTPLimits.inlineParseBytes + 1, false)])
  func onlyLargeBodiesLeaveThePort(bytes: Int, staysOnPort: Bool) async throws {
    let port = try EventLoop()
    let thread = port.start(name: "port")
    defer {
      port.stop()
      thread.join()
    }
    let request = Task.detached(executorPreference: LoopTaskExecutor(loop: port)) {
      let during = try await ParserExecutor.run(bodyBytes: bytes) { port.isCurrent }
      return [during, port.isCurrent]
    }
    #expect(try await request.value == [staysOnPort, true])
  }
}
