internal import Synchronization

/// The file descriptors of the node's clients. The HTTP port can borrow unused ones.
///
/// Each side stores its own count before it loads the other's, so both cannot take the same
/// descriptor.
package final class ClientDescriptors: Sendable {
  private let limit = Atomic(0)
  private let connections = Atomic(0)
  private let lent = Atomic(0)

  /// Sets the size of the loan, or returns false if it cannot grow that far. A quarter is never
  /// lent, because the HTTP API itself needs clients. Only one thread may call this.
  package func lend(total: Int) -> Bool {
    let previous = lent.exchange(total, ordering: .sequentiallyConsistent)
    let limit = limit.load(ordering: .relaxed)
    if total <= previous || total <= limit - limit / 4 && excess == 0 { return true }
    lent.store(previous, ordering: .sequentiallyConsistent)
    return false
  }

  func setLimit(_ count: Int) { limit.store(count, ordering: .relaxed) }

  func setConnections(_ count: Int) { connections.store(count, ordering: .sequentiallyConsistent) }

  /// The number of connections for which the loan leaves no room. Without a loan, it is zero, and
  /// the core and the listener enforce their own limits.
  var excess: Int {
    let lent = lent.load(ordering: .sequentiallyConsistent)
    let used = lent + connections.load(ordering: .sequentiallyConsistent)
    return lent == 0 ? 0 : max(0, used - limit.load(ordering: .relaxed))
  }
}
