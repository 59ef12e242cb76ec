package import KVBase
internal import Synchronization

/// Lets the event loop stop a read that runs on another thread. The read's view checks the flag as
/// it proceeds. It then throws, so a partial result is never returned or cached.
package final class ReadCancellation: Sendable {
  private static let error = StorageError.misuse("a cancelled read has used its view")

  private let isCancelled = Atomic(false)

  package init() {}

  package func cancel() { isCancelled.store(true, ordering: .relaxed) }

  package func check() throws(StorageError) {
    if isCancelled.load(ordering: .relaxed) { throw Self.error }
  }

  /// Returns `nil` if a cancellation has stopped `read`.
  package static func attempt<Value>(_ read: () throws(StorageError) -> Value) throws(StorageError)
    -> Value?
  {
    do throws(StorageError) {
      return try read()
    } catch {
      guard error == Self.error else { throw error }
      return nil
    }
  }
}
