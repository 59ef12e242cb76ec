internal import KVBase

/// Counts the bytes of unacknowledged updates in flight to each node. Above the limit, a new write
/// stores a hint for that node, or waits if its consistency level needs the node.
struct UpdatesInFlight: Sendable {
  private let limit: Int
  private(set) var byNode: [(node: NodeID, bytes: Int)] = []
  private var hasBlockedWrite = false

  init(limit: Int) { self.limit = limit }

  func isBusy(_ node: NodeID) -> Bool {
    byNode.contains { $0.node == node && $0.bytes > limit }
  }

  mutating func sent(_ bytes: Int, to node: NodeID) {
    guard let at = byNode.firstIndex(where: { $0.node == node }) else {
      byNode.append((node, bytes))
      return
    }
    byNode[at].bytes += bytes
  }

  /// The count stops at zero, because a faulty peer can acknowledge an update that it was not sent.
  mutating func acknowledged(_ bytes: Int, by node: NodeID) {
    guard let at = byNode.firstIndex(where: { $0.node == node }) else { return }
    byNode[at].bytes = max(0, byNode[at].bytes - bytes)
  }

  /// Records that a write was delayed because too few replicas could accept it.
  mutating func blockWrite() { hasBlockedWrite = true }

  /// Returns whether a write was delayed since the last call.
  mutating func takeBlockedWrite() -> Bool {
    defer { hasBlockedWrite = false }
    return hasBlockedWrite
  }
}
