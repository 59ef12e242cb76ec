internal import Synchronization

/// The memory for the requests and replies in progress on all ports of a node. Any thread may use
/// it.
///
/// Buffers hold bytes that already exist, so an excess closes connections (`PortBuffers`). Working
/// memory is reserved before a command takes effect, so an excess only refuses that command.
package final class RequestBudget: Sendable {
  /// The working memory of the commands of one connection, which run one at a time.
  package final class Reservation: Sendable {
    /// A command that needs at most this many bytes is never refused.
    private static var freeBytes: Int { 64 << 10 }

    private let budget: RequestBudget
    private let bytes = Atomic(0)

    package init(in budget: RequestBudget) { self.budget = budget }

    deinit { release() }

    /// Reserves the arguments of a command that can still wait. It gets only a quarter of the
    /// limit, so that running commands can grow, and their writes fit in a connection's output.
    package func admit(_ needed: Int) -> Bool { resize(to: needed, limit: budget.workingLimit / 4) }

    /// Returns false and keeps the previous size if the budget has no room.
    package func resize(to needed: Int) -> Bool { resize(to: needed, limit: budget.workingLimit) }

    private func resize(to needed: Int, limit: Int) -> Bool {
      let change = max(0, needed - Self.freeBytes) - bytes.load(ordering: .relaxed)
      guard change != 0 else { return true }
      let total = budget.working.add(change, ordering: .relaxed).newValue
      guard change < 0 || total <= limit else {
        budget.working.subtract(change, ordering: .relaxed)
        return false
      }
      bytes.add(change, ordering: .relaxed)
      return true
    }

    package func release() { _ = resize(to: 0) }
  }

  let bufferLimit: Int
  private let workingLimit: Int
  let buffered = Atomic(0)
  private let working = Atomic(0)
  let evictions = Atomic(0)

  package init(bufferLimit: Int = 256 << 20, workingLimit: Int = 128 << 20) {
    self.bufferLimit = bufferLimit
    self.workingLimit = workingLimit
  }

  package var usedBytes: Int {
    buffered.load(ordering: .relaxed) + working.load(ordering: .relaxed)
  }

  package var closedConnections: Int { evictions.load(ordering: .relaxed) }
}
