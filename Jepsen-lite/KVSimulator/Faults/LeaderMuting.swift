import KVBase
import KVNodeCore

/// Implements the `muteNewLeaders` fault. When a node becomes leader, its messages to other nodes
/// are blocked for a while, either immediately or from its first commit on.
struct LeaderMuting {
  private struct Fault {
    /// Position of the fault in the plan.
    var number: Int
    var longestMilliseconds: UInt64
    var tookEffect = false
  }

  private var random: SeededRandom
  /// The active faults, in plan order.
  private var faults: [Fault] = []
  /// For each node, the number of overlapping mutes that currently block its outgoing messages.
  private var muted: [Int]
  /// New leaders that will be muted at their first commit in the given group, if a fault is active
  /// at that time.
  private var awaitingCommit: [(node: Int, group: GroupID)] = []

  init(nodes: Int, random: SeededRandom) {
    self.random = random
    muted = Array(repeating: 0, count: nodes)
  }

  mutating func begin(_ number: Int, longestMilliseconds: UInt64) {
    let at = faults.firstIndex { $0.number > number } ?? faults.count
    faults.insert(Fault(number: number, longestMilliseconds: longestMilliseconds), at: at)
  }

  /// Ends a fault and returns whether it took effect.
  mutating func end(_ number: Int) -> Bool {
    guard let at = faults.firstIndex(where: { $0.number == number }) else { return false }
    return faults.remove(at: at).tookEffect
  }

  /// Cancels the pending mutes of a node whose process has ended.
  mutating func forget(_ node: Int) { awaitingCommit.removeAll { $0.node == node } }

  /// Called when a node becomes leader. Returns how long to block its outgoing messages, in
  /// nanoseconds, or `nil` if they are not blocked at this point.
  mutating func nodeLeads(_ node: Int, _ group: GroupID) -> UInt64? {
    guard !faults.isEmpty else { return nil }
    if random.chance(1, in: 2) { return length() }
    awaitingCommit.append((node, group))
    return nil
  }

  /// Called when a node commits an entry. Returns how long to block its outgoing messages, in
  /// nanoseconds, or `nil` if they are not blocked at this point.
  mutating func nodeCommits(_ node: Int, _ group: GroupID) -> UInt64? {
    guard let at = awaitingCommit.firstIndex(where: { $0.node == node && $0.group == group }) else {
      return nil
    }
    awaitingCommit.remove(at: at)
    return length()
  }

  private mutating func length() -> UInt64? {
    guard !faults.isEmpty else { return nil }
    faults[0].tookEffect = true
    return (1 + random.below(faults[0].longestMilliseconds)) * 1_000_000
  }

  mutating func mute(_ node: Int) { muted[node] += 1 }

  /// Ends one of the node's overlapping mutes. Returns false if the node was not muted.
  mutating func unmute(_ node: Int) -> Bool {
    guard muted[node] > 0 else { return false }
    muted[node] -= 1
    return true
  }
}

extension World {
  /// Adds a node's event to the trace. If a `muteNewLeaders` fault is active, an election or a
  /// commit may cause the node's outgoing messages to be blocked.
  func observe(_ event: NodeEvent, by node: Int) {
    record(9, UInt64(node), 0, "n\(node + 1): \(event)")
    switch event {
    case .role(let group, .leader, _, _):
      if let length = muting.nodeLeads(node, group) { mute(node, for: length) }
    case .committed(let group, _):
      if let length = muting.nodeCommits(node, group) { mute(node, for: length) }
    // In an ap run, a logged error counts as a violation, because ap replicas log an error when
    // they find an inconsistency. The exception is the clock skew error, which clock faults are
    // expected to cause.
    case .note(.error, let sentence)
    where options.profile.apSettings != nil && !sentence.hasPrefix("clock skew: refusing"):
      violate(.stableTime, "n\(node + 1) logged an error: \(sentence)")
    default: break
    }
  }

  private func mute(_ node: Int, for length: UInt64) {
    guard time < loadEnds else { return }
    record(22, UInt64(node), length, "n\(node + 1) is muted: outgoing peer traffic is blocked")
    muting.mute(node)
    for other in 0..<options.profile.nodes where other != node {
      transports.network.block(from: node, to: other)
    }
    schedule(.unmute(node: node), at: time + length)
  }

  /// Ends one mute of a node and removes the blocks that it placed on the node's outgoing links.
  /// Returns false if the node was not muted.
  @discardableResult
  func unmute(_ node: Int) -> Bool {
    guard muting.unmute(node) else { return false }
    record(23, UInt64(node), 0, "n\(node + 1) is unmuted")
    for other in 0..<options.profile.nodes where other != node {
      transports.network.unblock(from: node, to: other, time: time)
    }
    drainNetwork()
    return true
  }
}
