internal import KVBase
internal import KVClusterReports
internal import KVCommand
internal import KVCommandLine
internal import KVMoves
internal import KVWire

/// The state of the cluster in one line.
struct Verdict: Hashable, Sendable {
  enum State: String, Sendable {
    case healthy
    /// Something needs attention, but every keyspace reads and writes at its default level.
    case degraded
    /// Some keyspace cannot read or write at its default level in some partition.
    case unavailable
    case starting
  }

  /// The maximum number of nodes that the line names.
  private static let namedNodes = 5

  let state: State
  let text: String

  init(_ state: State, _ text: String) {
    self.state = state
    self.text = text
  }

  init(_ overview: Overview, _ availability: Availability) {
    let map = overview.status.view.map
    let limits = KeyspaceMode.allCases.filter { mode in map.keyspaces.contains { $0.mode == mode } }
      .compactMap { Self.limit(of: $0, availability) }
    let problems = Self.problems(overview)
    let isServing = map.keyspaces.allSatisfy { keyspace in
      let name = keyspace.mode == .cp ? "linearizable" : keyspace.apSettings.level.name
      let levels = availability.levels(of: keyspace)
      return (levels.reads + levels.writes).allSatisfy {
        $0.name != name || $0.partitions == availability.partitions
      }
    }
    state = !isServing ? .unavailable : problems.isEmpty && limits.isEmpty ? .healthy : .degraded
    var sentences = problems
    if state == .healthy {
      sentences = [
        map.members.count == 1 ? "The node is up" : "All \(map.members.count) nodes are up"
      ]
    }
    sentences += limits.isEmpty ? ["Every keyspace reads and writes at every level"] : limits
    if availability.hasHolder,
      availability.levels(of: .ap).writes.last?.partitions != map.partitions
    {
      sentences.append("The sloppy keyspaces still write at level one in all partitions")
    }
    let moving = map.replicaSets.dropFirst().count { $0.move != nil }
    if moving > 0 { sentences.append("Moving \(Measure.counted(moving, "partition"))") }
    if overview.status.lostMajority != nil {
      sentences.append("If a majority of the disks is permanently lost, use 'kvnode recover'")
    }
    text = sentences.joined(separator: ". ") + "."
  }

  var json: JSON { .object(["state": .text(state.rawValue), "text": .text(text)]) }

  private static func problems(_ overview: Overview) -> [String] {
    var found: [String] = []
    if overview.status.view.map.restore != nil { found.append("A restore is unfinished") }
    let silent = overview.status.unresponsive
    if !silent.isEmpty {
      found.append(
        "No response from " + (silent.count > namedNodes ? "\(silent.count) nodes" : silent.listed))
    }
    let leaders = overview.status.leaders
    let leaderless = leaders.dropFirst().count { $0 == nil }
    if leaderless > 0 {
      found.append("No leader for \(leaderless) of \(leaders.count - 1) partitions")
    } else if leaders.first == .some(nil) {
      found.append("No leader for the meta group")
    }
    let misplaced = overview.status.view.map.misplacedGroups.count
    if misplaced > 0 {
      found.append("Too many replicas in one zone for \(misplaced) of \(leaders.count) groups")
    }
    let held = HolderStatus(overview.status).writes
    if held > 0 { found.append(Measure.counted(held, "held write")) }
    if !overview.alarms.isEmpty { found.append(Measure.counted(overview.alarms.count, "alarm")) }
    if overview.sagas.stuck > 0 {
      found.append(Measure.counted(overview.sagas.stuck, "stuck saga"))
    }
    let unserved: Int = WaitingSagas(overview.status).queuesWithoutWorkers
    if unserved > 0 { found.append(Measure.counted(unserved, "task queue") + " without workers") }
    return found
  }

  /// Names the strongest levels that work in all partitions. Returns `nil` if all levels do.
  private static func limit(of mode: KeyspaceMode, _ availability: Availability) -> String? {
    let levels = availability.levels(of: mode)
    let all = availability.partitions
    guard (levels.reads + levels.writes).contains(where: { $0.partitions < all }) else {
      return nil
    }
    // The scope is `nil` if no level works in any partition.
    func scope(_ levels: [Availability.Level]) -> String? {
      if let best = levels.first(where: { $0.partitions == all }) { return "at level \(best.name)" }
      let served = levels.last?.partitions ?? 0
      return served == 0 ? nil : "in \(served) of \(all) partitions"
    }
    let subject = "The \(mode == .cp ? "cp" : "ap") keyspaces"
    guard let reads = scope(levels.reads) else { return "\(subject) cannot read or write" }
    guard let writes = scope(levels.writes) else {
      return "\(subject) read \(reads) but cannot write"
    }
    return "\(subject) read \(reads == writes ? "" : reads + " ")and write \(writes)"
  }
}
