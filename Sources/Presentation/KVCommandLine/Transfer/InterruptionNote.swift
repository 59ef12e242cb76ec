internal import Glibc
internal import Synchronization

/// A message with a count, which is printed if a signal terminates the process.
package enum InterruptionNote {
  /// The text before the count, the text after it, and room for its digits.
  @unsafe private struct Parts {
    let prefix, suffix, digits: UnsafeMutablePointer<CChar>
  }

  private static let maximumDigits = 20
  nonisolated(unsafe) private static let parts = unsafe Atomic<UnsafeMutablePointer<Parts>?>(nil)
  private static let count = Atomic(0)

  /// Enables the message, which consists of `prefix`, the count and `suffix`.
  package static func enable(prefix: String, suffix: String) {
    TemporaryFiles.handlers
    let erasure = Console.isErrorTerminal ? "\r\u{1B}[K" : ""
    guard let prefix = unsafe strdup(erasure + prefix), let suffix = unsafe strdup(suffix + "\n")
    else { return }
    // The memory is never freed, because a signal handler may be reading it.
    let new = UnsafeMutablePointer<Parts>.allocate(capacity: 1)
    unsafe new.initialize(
      to: Parts(prefix: prefix, suffix: suffix, digits: .allocate(capacity: maximumDigits)))
    count.store(0, ordering: .relaxed)
    unsafe parts.store(new, ordering: .releasing)
  }

  package static func increment() { count.add(1, ordering: .relaxed) }
  package static func disable() { unsafe parts.store(nil, ordering: .relaxed) }

  /// Initializes the static properties, which is not safe in a signal handler.
  static func prepare() {
    _ = unsafe (parts.load(ordering: .relaxed), count.load(ordering: .relaxed))
  }

  /// Prints the message at most once. It runs in a signal handler, so it must not allocate or lock.
  static func write() {
    guard let parts = unsafe parts.exchange(nil, ordering: .acquiring)?.pointee else { return }
    var rest = count.load(ordering: .relaxed)
    var start = maximumDigits
    repeat {
      start -= 1
      unsafe parts.digits[start] = CChar(48 + rest % 10)
      rest /= 10
    } while rest > 0
    _ = unsafe Glibc.write(STDERR_FILENO, parts.prefix, strlen(parts.prefix))
    _ = unsafe Glibc.write(STDERR_FILENO, parts.digits + start, maximumDigits - start)
    _ = unsafe Glibc.write(STDERR_FILENO, parts.suffix, strlen(parts.suffix))
  }
}
