internal import JepsenHistory
internal import KVBase

/// Periodically samples each node's state, queries the current leader, and detects unexpected
/// exits.
final class ClusterMonitor: Sendable {
  private struct State {
    var timeline: Timeline
    var leader: Int?
    var leaderSeenNanoseconds: UInt64 = 0
    var isOver = false
  }

  /// The leader counts as unknown if it has not been confirmed for this long.
  private static let leaderExpiryNanoseconds: UInt64 = 1_500_000_000

  private let nodes: [ClusterNode]
  private let clock: RunClock
  private let state: Locked<State>
  private let tasks = Locked<[Task<Void, Never>]>([])

  init(nodes: [ClusterNode], system: any SystemUnderTest, clock: RunClock, hotKey: String) {
    self.nodes = nodes
    self.clock = clock
    state = Locked(State(timeline: Timeline(nodes: nodes.count)))
    let sampling = Task.detached { [self] in
      while !isOver {
        sample()
        try? await Task.sleep(for: .milliseconds(50))
      }
    }
    let asking = Task.detached { [self] in
      while !isOver {
        if let leader = await system.leader(of: hotKey) { learn(leader) }
        try? await Task.sleep(for: .milliseconds(100))
      }
    }
    tasks.withLock { $0 = [sampling, asking] }
  }

  private var isOver: Bool { state.withLock { $0.isOver } }

  private func learn(_ leader: Int) {
    let now = clock.now
    state.withLock { state in
      state.leader = leader
      state.leaderSeenNanoseconds = now
    }
  }

  private func sample() {
    for node in nodes { node.checkForExit() }
    let leader = leader
    let now = clock.now
    state.withLock { state in
      guard !state.isOver else { return }
      for node in nodes {
        state.timeline.note(node.number, node.condition(leader: leader), at: now)
      }
    }
  }

  /// The last reported leader, or `nil` if none has been reported recently.
  var leader: Int? {
    let now = clock.now
    return state.withLock { state in
      now - min(now, state.leaderSeenNanoseconds) < Self.leaderExpiryNanoseconds
        ? state.leader : nil
    }
  }

  var states: [NodeState] { state.withLock { $0.timeline.states } }

  func stop() async {
    sample()
    state.withLock { $0.isOver = true }
    let tasks = tasks.withLock { $0 }
    for task in tasks { await task.value }
  }
}
