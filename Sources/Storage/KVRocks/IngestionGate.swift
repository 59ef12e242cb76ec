internal import Glibc
internal import Synchronization

/// Keeps ingestions and the event loop's writes apart, without ever blocking the event loop. Each
/// side announces itself before it checks for the other, so at least one of them sees the other.
final class IngestionGate: Sendable {
  private let ingestions = Atomic<Int>(0)
  private let isWriting = Atomic<Bool>(false)

  var isIngesting: Bool { ingestions.load(ordering: .sequentiallyConsistent) > 0 }

  func beginWrites() -> Bool {
    isWriting.store(true, ordering: .sequentiallyConsistent)
    guard isIngesting else { return true }
    endWrites()
    return false
  }

  func endWrites() { isWriting.store(false, ordering: .releasing) }

  /// Waits until the current writes have ended.
  func beginIngestion() {
    ingestions.add(1, ordering: .sequentiallyConsistent)
    while isWriting.load(ordering: .sequentiallyConsistent) { usleep(100) }
  }

  func endIngestion() { ingestions.subtract(1, ordering: .sequentiallyConsistent) }
}
