internal import Dispatch
internal import KVLoop

/// Writes the event loop's output to a file, pipe or terminal on a separate thread, so that the
/// loop never blocks. If the disk or the reader stalls and the queue reaches its limit, further
/// elements are dropped.
final class WriterThread<Element: Sendable>: Sendable {
  private let queue = BlockingQueue<Element>()
  private let limit: Int
  private let hasEnded = DispatchSemaphore(value: 0)

  init(name: String, limit: Int, write: @escaping @Sendable (Element) -> Void) {
    self.limit = limit
    let queue = queue
    let hasEnded = hasEnded
    _ = NamedThread(name: name) {
      while let elements = queue.takeAll() {
        for element in elements { write(element) }
      }
      hasEnded.signal()
    }
  }

  /// `isUrgent` elements may use one slot more than the others.
  func append(_ element: Element, isUrgent: Bool = false) {
    queue.append(element, limit: isUrgent ? limit + 1 : limit)
  }

  /// Appends an element unless the given lower limit is reached. Returns whether it was queued.
  func offer(_ element: Element, limit lower: Int) -> Bool {
    queue.append(element, limit: min(lower, limit))
  }

  /// Writes the queued elements and ends the thread. Waits at most one second, so that a stalled
  /// reader cannot block shutdown.
  func stop() {
    queue.close()
    _ = hasEnded.wait(timeout: .now() + 1)
  }
}
