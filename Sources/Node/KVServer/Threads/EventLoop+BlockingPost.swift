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

  /// Like `postBlocking`, but never gives up. The caller must know that the loop has not stopped.
  func postEventually(_ body: @escaping @Sendable () -> Void) { while !postBlocking(body) {} }

  /// Blocks until `body` has run on the loop, which must not have stopped.
  func resultBlocking<Value: Sendable>(of body: @escaping @Sendable () -> Value?) -> Value? {
    let result = BlockingQueue<Value?>()
    postEventually { result.append(body()) }
    return result.takeAll()?.first ?? nil
  }
}
