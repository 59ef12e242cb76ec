import KVBase
import KVCommand
import KVMoves
internal import KVNodeContract
import KVNodeCore

/// Simulates an operator who adds nodes, removes nodes and replaces disks during the load and the
/// faults.
///
/// Changes are made one at a time: the next starts when all replica moves have finished. After the
/// load, every node rejoins. If the profile specifies `onlyChange`, only that change is made.
struct MemberOperator {
  private static let pause: UInt64 = 100_000_000

  private enum MemberState: Equatable {
    case member
    /// The node is being added. It starts once the cluster map has assigned it a meta group
    /// replica.
    case joining
    case leaving
    /// The node's records are being withheld, and it is about to lose its disk (`LateRecords`).
    case failing
    /// The node's disk is gone, and the node is being removed without it.
    case lost
    case outside
  }

  private let nodes: [SimulatedNode]
  private var states: [MemberState]
  private var random: SeededRandom
  /// The highest cluster map epoch seen. An older map, which a node may have after a crash, is
  /// ignored.
  private var seen = Epoch(0)

  private var removed: RemovedDirectories
  private var interference: MoveInterference?
  private var replication: ReplicationOperator?
  private var sloppy: SloppyOperator?
  private let onlyChange: MoveScenario?
  /// Index of the node that joins, leaves or is replaced if the run makes a single membership
  /// change.
  private let subject: Int
  private var hasStarted = false
  /// The founder that never started, until the operator removes or replaces it.
  private var absentFounder: Int?
  private var hasSeenAbort = false
  /// Whether the scenario still has to abort the move or replace a node, which it does after the
  /// join.
  private var awaitsFollowUp: Bool

  init(_ nodes: [SimulatedNode], _ options: SimulationOptions) {
    self.nodes = nodes
    removed = RemovedDirectories(nodes)
    random = SeededRandom(seed: options.seed)
    if options.profile.interferesWithMoves { interference = MoveInterference(options) }
    if !options.profile.factors.isEmpty { replication = ReplicationOperator(options) }
    if options.profile.holdsWrites { sloppy = SloppyOperator(seed: options.seed) }
    onlyChange = options.profile.onlyChange
    awaitsFollowUp = onlyChange == .joinAndReplace || onlyChange == .joinAndAbort
    let initial = options.founders
    subject = onlyChange?.addsNode ?? false ? initial : Int(options.seed % UInt64(initial))
    states = nodes.indices.map { $0 < initial ? .member : .outside }
    absentFounder = options.absentFounder
  }

  /// Whether all membership changes are complete and no replica is moving.
  var isComplete: Bool {
    guard let map = nodes.newestMap, !removed.isRunning else { return false }
    let gone = onlyChange?.removesNode ?? false ? subject : nil
    if onlyChange != nil {
      guard hasStarted, !awaitsFollowUp, map.holdsPartition(nodes[subject].id) == (gone == nil)
      else { return false }
    }
    return MovePlan.isSettled(map) && replication?.pending.isEmpty ?? true
      && nodes.indices.allSatisfy { at in
        at == gone
          ? states[at] == .outside
          : states[at] == .member && nodes[at].process.map?.epoch == map.epoch
      } && sloppy?.unsettled(nodes).isEmpty != false
  }

  /// Describes the unfinished changes, for violation messages.
  var pendingChanges: String {
    guard let map = nodes.newestMap else { return "no node has a cluster map" }
    let moves = map.replicaSets.enumerated().compactMap { at, set in
      set.move.map {
        "group g\(at) is changing its voters from \(set.voters) to \($0.voters) (stage \($0.stage))"
      }
    }
    let others = states.indices.filter { states[$0] != .member }.map { "\(nodes[$0].id)" }
    return "non-member nodes: \(others); cluster map epoch: \(map.epoch); active moves: \(moves)"
      + (replication.map { "; replication factors still to reach: \($0.pending)" } ?? "")
      + (sloppy.map { "; unsettled holders: \($0.unsettled(nodes))" } ?? "")
  }

  mutating func act(_ world: World) {
    world.schedule(.memberOperatorStep, at: world.time + Self.pause)
    for (node, input) in world.lateRecords.takeDue(now: world.time) {
      nodes[node].receive(.core(input))
    }
    removed.stopIfDue(world)
    guard !removed.isRunning, let map = nodes.newestMap, map.isBootstrapped, map.epoch >= seen
    else { return }
    seen = map.epoch
    if !hasSeenAbort, map.replicaSets.dropFirst().contains(where: \.isMovingBack) {
      hasSeenAbort = true
      world.observer.counts.runsWithAborts += 1
    }
    for at in nodes.indices { advance(at, map, world) }
    if let command = interference?.next(map, hasLoadEnded: world.time >= world.loadEnds) {
      propose(command, world)
    }
    if let command = sloppy?.next(map, hasLoadEnded: world.time >= world.loadEnds) {
      propose(command, world)
    }
    if replication != nil {
      if let command = replication?.next(map, world) { propose(command, world) }
      return
    }
    if let onlyChange { return make(onlyChange, map, world) }
    // A change of the replication factor can wait for the absent founder forever.
    let isOverdue = absentFounder != nil && world.time >= world.loadEnds
    guard !map.isChangingMembers || isOverdue,
      states.allSatisfy({ $0 == .member || $0 == .outside }), !removed.isRunning,
      world.time > 2_000_000_000
    else { return }
    begin(map, world)
  }

  private mutating func make(_ change: MoveScenario, _ map: ClusterMap, _ world: World) {
    if map.movePolicy.isPaused {
      awaitsFollowUp = false
      if !map.isChangingMembers { propose(.pauseMoves(false), world) }
    }
    if states[subject] == .member, map.holdsPartition(nodes[subject].id) {
      followJoin(change, map, world)
    }
    guard !hasStarted, map.members.allSatisfy({ $0.directoryID != 0 }) else { return }
    hasStarted = true
    world.observer.counts.memberChanges += 1
    world.observer.moveSteps.begin()
    switch change {
    case .join, .joinAndRemove, .joinAndAbort, .joinAndReplace: states[subject] = .joining
    case .remove: states[subject] = .leaving
    case .replace: replace(subject, world)
    }
  }

  /// Takes the scenario's next step once a partition is moving or has moved to the joining node.
  private mutating func followJoin(
    _ change: MoveScenario, _ map: ClusterMap, _ world: World
  ) {
    if change == .joinAndRemove { states[subject] = .leaving }
    if change == .joinAndAbort, awaitsFollowUp,
      !map.replicaSets.contains(where: { [.announced, .copying].contains($0.move?.stage) })
    {
      propose(.abortMoves, world)
    }
    guard change == .joinAndReplace, awaitsFollowUp, !map.isChangingMembers else { return }
    let joiner = nodes[subject].id
    let moved = map.replicaSets.last { $0.nodes.contains(joiner) }
    guard let other = moved?.nodes.first(where: { $0 != joiner }) else { return }
    awaitsFollowUp = false
    world.observer.moveSteps.begin()
    replace(Int(other.rawValue) - 1, world)
  }

  private mutating func replace(_ at: Int, _ world: World) {
    nodes[at].process.holdDown()
    takeDisk(of: at, world)
    states[at] = .joining
  }

  private mutating func takeDisk(of at: Int, _ world: World) {
    if onlyChange == nil, !world.options.profile.isBadDay { removed.keepDirectory(of: at, world) }
    nodes[at].replaceDisk()
  }

  private mutating func begin(_ map: ClusterMap, _ world: World) {
    if let at = absentFounder.take() {
      world.observer.counts.memberChanges += 1
      takeDisk(of: at, world)
      states[at] = random.chance(1, in: 2) ? .lost : .joining
      return
    }
    let returning = Int(random.below(UInt64(nodes.count)))
    if states[returning] == .member, removed.start(on: returning, isHeld: false, map, world) {
      return
    }
    let outside = states.indices.filter { states[$0] == .outside }
    let members = states.indices.filter { states[$0] == .member }
    if let next = outside.first, world.time >= world.loadEnds || random.chance(1, in: 2) {
      if world.time < world.loadEnds { world.observer.counts.memberChanges += 1 }
      states[next] = .joining
      return
    }
    guard world.time < world.loadEnds, random.chance(1, in: 4),
      world.observer.counts.memberChanges < world.options.profile.memberChangeLimit
    else { return }
    let chosen = members[Int(random.below(UInt64(members.count)))]
    if members.count > 3, random.chance(1, in: 2) {
      world.observer.counts.memberChanges += 1
      states[chosen] = .leaving
    } else if nodes[chosen].isRunning, !world.options.profile.isBadDay,
      map.member(nodes[chosen].id)?.directoryID == nodes[chosen].configuration.directoryID
    {
      world.observer.counts.memberChanges += 1
      guard world.options.profile.delaysLostRecords else { return lose(chosen, world) }
      world.lateRecords.withhold(from: chosen, now: world.time)
      states[chosen] = .failing
    }
  }

  /// The node rejoins with an empty disk, or is removed if enough members remain.
  private mutating func lose(_ at: Int, _ world: World) {
    replace(at, world)
    if states.count(where: { $0 == .member }) >= 3, random.chance(1, in: 2) { states[at] = .lost }
  }

  private mutating func advance(_ at: Int, _ map: ClusterMap, _ world: World) {
    let node = nodes[at]
    let member = map.member(node.id)
    switch states[at] {
    case .member, .outside: return
    case .failing:
      guard world.lateRecords.endIfDue(epoch: map.epoch, now: world.time, &random) else { return }
      // After a power loss, the peers keep their side of the connections open.
      node.stop(losesPower: true)
      lose(at, world)
    case .leaving:
      guard let member else {
        if !node.hasLeft { node.process.holdDown() }
        takeDisk(of: at, world)
        node.isLeaving = false
        node.hasLeft = false
        states[at] = .outside
        return
      }
      node.isLeaving = true
      if !member.isLeaving { propose(.removeMember(node.id), world) }
    case .lost:
      guard let member else { return states[at] = .outside }
      let declaration = MetaCommand.replaceMember(node.id, directoryID: member.directoryID)
      if !member.isLeaving {
        propose(member.isExpected ? .removeMember(node.id) : declaration, world)
      }
    case .joining:
      guard let member else {
        let record = MemberRecord(
          node: node.id, directoryID: 0, address: Transports.address(of: at))
        return propose(.addMember(record), world)
      }
      if !member.isExpected, member.directoryID != node.configuration.directoryID {
        return propose(.replaceMember(node.id, directoryID: member.directoryID), world)
      }
      guard
        let replica = map.replicaSets[0].move?.replica(on: node.id)
          ?? map.replicaSets[0].replica(on: node.id), !member.hasLost(replica)
      else { return }
      if random.chance(1, in: 2), removed.start(on: at, isHeld: true, map, world) { return }
      node.configuration.members = map.members.map { .init(node: $0.node, address: $0.address) }
      node.configuration.joining = .init(clusterID: map.clusterID, replica: replica)
      node.configuration.recordedDigest = map.clusterID
      node.process.release()
      node.start()
      states[at] = .member
    }
  }

  private func propose(_ command: MetaCommand, _ world: World) {
    for node in nodes where node.isRunning { node.propose(command) }
  }
}
