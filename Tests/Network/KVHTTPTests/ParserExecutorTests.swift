import Dispatch
import Testing

@testable import KVHTTP

/// A fake of the port's event loop, which is the preferred executor of a request's task.
private final class PortExecutor: TaskExecutor {
  private let queue = DispatchQueue(label: "port")
  private let key = DispatchSpecificKey<Bool>()

  init() { queue.setSpecific(key: key, value: true) }

  var isCurrent: Bool { DispatchQueue.getSpecific(key: key) ?? false }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    queue.async { unsafe job.runSynchronously(on: self.asUnownedTaskExecutor()) }
  }
}

@Suite struct ParserExecutorTests {
  @Test(arguments: [(HTTPLimits.inlineParseBytes, true), (HTTPLimits.inlineParseBytes + 1, false)])
  func onlyLargeBodiesLeaveThePort(bytes: Int, staysOnPort: Bool) async throws {
    let port = PortExecutor()
    let request = Task.detached(executorPreference: port) {
      let during = try await ParserExecutor.run(bodyBytes: bytes) { port.isCurrent }
      return [during, port.isCurrent]
    }
    #expect(try await request.value == [staysOnPort, true])
  }
}
