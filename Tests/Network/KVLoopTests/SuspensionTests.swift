import KVBase
import KVLoop
import Testing

@Suite struct SuspensionTests {
  private final class Gate: @unchecked Sendable {
    var isClosed = true
    var waiter: CheckedContinuation<Void, Never>?

    func open(after jobs: Int, on loop: EventLoop) {
      _ = loop.post {
        guard jobs == 0 else { return self.open(after: jobs - 1, on: loop) }
        self.isClosed = false
        self.waiter.take()?.resume()
      }
    }
  }

  @Test(arguments: 0..<5) func aTaskWaitsExactlyUntilItsConditionEnds(jobs: Int) async throws {
    try await withLoop { loop in
      await Task.detached(executorPreference: LoopTaskExecutor(loop: loop)) {
        let gate = Gate()
        gate.open(after: jobs, on: loop)
        await suspendTask(if: gate.isClosed) {
          #expect(gate.isClosed, "the wake-up has already happened")
          if gate.isClosed { gate.waiter = $0 } else { $0.resume() }
        }
        #expect(!gate.isClosed)
      }.value
    }
  }
}
