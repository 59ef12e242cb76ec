internal import KVBase
internal import KVNodeContract

/// The amount of one resource that is in use.
struct UsageCounter: Sendable {
  private(set) var value = 0

  @inline(__always)
  mutating func add(_ amount: Int) { value += amount }

  @inline(__always)
  mutating func release(_ amount: Int) {
    let held = value
    requireInvariant(amount <= held, "released \(amount) of a resource, but held only \(held)")
    value = held - amount
  }
}

/// The resources that ap replicas hold, which backpressure limits per node.
struct ResourceUsage: Sendable {
  /// Bytes of writes that are waiting for a timestamp.
  var waitingWriteBytes = UsageCounter()
  /// Bytes of values that reads hold while they wait for other replicas.
  var heldReadBytes = UsageCounter()
  /// Number of multi-get keys that have not been requested yet.
  private(set) var unrequestedKeys = UsageCounter()
  private(set) var unrequestedKeysByUser = UserShares()
  /// Bytes of durable entries that are not yet applied.
  var unappliedBytes = UsageCounter()

  var counters: [(name: String, value: Int)] {
    [
      ("bytes of waiting writes", waitingWriteBytes.value),
      ("bytes held by reads", heldReadBytes.value),
      ("unrequested multi-get keys", unrequestedKeys.value),
      ("bytes of unapplied entries", unappliedBytes.value),
    ]
  }

  mutating func addKeys(_ count: Int, of caller: Requester) {
    unrequestedKeys.add(count)
    unrequestedKeysByUser.add(count, for: caller.user)
  }

  mutating func releaseKeys(_ count: Int, of caller: Requester) {
    unrequestedKeys.release(count)
    unrequestedKeysByUser.add(-count, for: caller.user)
  }

  mutating func release(_ part: ResourceUsage) {
    unrequestedKeysByUser.release(part.unrequestedKeysByUser)
    waitingWriteBytes.release(part.waitingWriteBytes.value)
    heldReadBytes.release(part.heldReadBytes.value)
    unrequestedKeys.release(part.unrequestedKeys.value)
    unappliedBytes.release(part.unappliedBytes.value)
  }

  /// Returns the apply backlog limit for one replica, in bytes. It is lower than usual if the
  /// combined backlog of all local replicas is too large.
  func backlogLimit(given status: NodeStatus) -> Int {
    guard unappliedBytes.value > status.sharedBacklogLimit else { return status.backlogLimit }
    return min(NodeLimits.smallBacklogBytes, status.backlogLimit)
  }
}
