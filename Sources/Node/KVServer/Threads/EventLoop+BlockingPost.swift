internal import Glibc
internal import KVBase
internal import KVLoop

extension EventLoop {
  /// Posts `body` to the event loop, blocking the calling thread while the loop's queue is full.
  /// Returns false if the loop has stopped or its queue stayed full for `ServerLimits.postTimeout`.
  func postBlocking(_ body: @escaping @Sendable () -> Void) -> Bool {
    let retryMilliseconds: UInt64 = 1
    for _ in 0..<ServerLimits.postTimeout.milliseconds / retryMilliseconds {
      if post(body) { return true }
      usleep(UInt32(retryMilliseconds) * 1_000)
    }
    return false
  }
}
