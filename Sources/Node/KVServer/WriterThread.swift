internal import Dispatch
internal import KVLoop

/// Writes what the loop has to say to a file, a pipe or a terminal, so that the loop does not wait
/// for any. Where more waits than may, which takes a disk or a reader that stands still, the rest
/// is left out.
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

  func append(_ element: Element) { queue.append(element, limit: limit) }

  /// Writes what waits, and ends the thread. A reader that stands still holds up no end.
  func stop() {
    queue.close()
    _ = hasEnded.wait(timeout: .now() + 1)
  }
}
