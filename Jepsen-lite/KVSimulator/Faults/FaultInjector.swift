import KVBase
import KVNodeCore

/// Executes the fault plan and records which faults took effect.
///
/// `Simulation` calls `begin` and `end` at each fault's scheduled times, and `heal` when the load
/// ends. A fault counts as effective only if there is evidence, such as frames held back on its
/// links.
struct FaultInjector {
  private static let drainLimit: UInt64 = 5_000_000_000

  let plan: FaultPlan
  private let nodes: [SimulatedNode]
  private var random: SeededRandom
  /// The state of each active fault, indexed by its position in the plan.
  private var active: [ActiveFault?]
  /// Counts per kind of fault, indexed by `FaultKind.index`.
  private(set) var counts = [FaultCount](
    repeating: FaultCount(), count: FaultKind.allCases.count)
  /// The faults that have ended, in the order in which they ended.
  private(set) var injected: [InjectedFault] = []

  init(_ plan: FaultPlan, nodes: [SimulatedNode], random: SeededRandom) {
    self.plan = plan
    self.nodes = nodes
    self.random = random
    active = Array(repeating: nil, count: plan.faults.count)
  }

  func schedule(_ world: World) {
    for (index, fault) in plan.faults.enumerated() {
      world.schedule(.faultBegins(index), at: fault.startNanoseconds)
    }
  }

  /// Ends all active faults.
  mutating func heal(_ world: World) {
    for index in plan.faults.indices { end(index, world) }
    for node in nodes.indices { while world.unmute(node) {} }
  }

  /// Returns the network or disk counter that measures this fault's effect, such as the number of
  /// frames held back on its links. Returns 0 if the fault has no such counter.
  private func effect(_ fault: Fault, _ active: ActiveFault, _ world: World) -> UInt64 {
    let network = world.transports.network
    switch fault {
    case .halves, .isolate, .isolateLeader, .oneWay, .deafLeader, .muteLeader, .flapping:
      return active.links.reduce(0) { $0 + network.effects(from: $1.from, to: $1.to).held }
    case .slowLinks:
      return active.links.reduce(0) { $0 + network.effects(from: $1.from, to: $1.to).delayed }
    case .unruly: return network.counts.lost + network.counts.duplicated + network.counts.reordered
    case .halfOpen: return network.counts.lostHalfOpen
    case .slowDisk(let node, _), .slowSyncs(let node, _, _), .stuckDisk(let node):
      return nodes[node].machine.disk.counts.slowSyncs
    default: return 0
    }
  }

  /// Finds the leader of `group` and records it as the fault's target. Returns `nil` if the group
  /// has no leader.
  private func leader(
    of group: Int, _ active: inout ActiveFault, _ world: World
  ) -> Int? {
    guard let (node, term) = world.leader(of: group) else {
      active.reason = "g\(group) has no leader to target"
      return nil
    }
    active.reason = "leader of g\(group) in term \(term)"
    active.victims = [node]
    return node
  }

  // MARK: Starting faults

  mutating func begin(_ index: Int, _ world: World) {
    guard world.time < world.loadEnds else { return }
    let planned = plan.faults[index]
    world.record(20, UInt64(index), 0, "fault \(planned)")
    counts[planned.fault.kind.index].injected += 1
    var fault = ActiveFault()
    fault.startNanoseconds = world.time
    fault.victims = planned.fault.nodes
    begin(planned, index, &fault, world)
    fault.before = effect(planned.fault, fault, world)
    active[index] = fault
    world.drainNetwork()
    world.schedule(.faultEnds(index), at: world.time + planned.lengthNanoseconds)
  }

  private mutating func begin(
    _ planned: PlannedFault, _ index: Int, _ active: inout ActiveFault, _ world: World
  ) {
    let time = world.time
    switch planned.fault {
    case .halves, .isolate, .isolateLeader, .oneWay, .deafLeader, .muteLeader, .flapping:
      beginPartition(planned.fault, index, &active, world)
    case .muteNewLeaders(let longest): world.muting.begin(index, longestMilliseconds: longest)
    case .unruly(let loss, let duplicate, let reorder):
      makeUnreliable(loss, duplicate, reorder, world)
    case .slowLinks(let node, let milliseconds):
      for other in 0..<world.transports.network.endpoints where other != node {
        active.links += [(node, other), (other, node)]
      }
      slowLinks(of: node, by: milliseconds, world)
    case .breakConnections(let share):
      active.connections = world.transports.network.breakConnections(time: time) { _, _ in
        random.chance(share, in: 1000)
      }
      active.tookEffect = active.connections > 0
    case .halfOpen(let share):
      active.connections = world.transports.network.halfOpenConnections(time: time) { _, _ in
        random.chance(share, in: 1000)
      }
    case .crash(let node, let power): crash([node], losesPower: power, &active, world)
    case .crashLeader(let group, let power):
      guard let leader = leader(of: group, &active, world) else { return }
      crash([leader], losesPower: power, &active, world)
    case .crashMajority(let power):
      let first = Int(random.below(UInt64(nodes.count)))
      crash(
        (0...nodes.count / 2).map { (first + $0) % nodes.count }, losesPower: power, &active,
        world)
    case .crashAll(let power): crash(Array(nodes.indices), losesPower: power, &active, world)
    case .shutdown(let node): beginShutdown(nodes[node], &active, world)
    case .pause(let node): pause(node, &active)
    case .throttle: flap(index, isBlocked: true, &active, world)
    case .pauseLeader(let group):
      guard let leader = leader(of: group, &active, world) else { return }
      pause(leader, &active)
    case .slowDisk(let node, let factor): nodes[node].machine.disk.slowness = factor
    case .slowSyncs(let node, let delay, let oneIn):
      nodes[node].disk.queueNanoseconds = delay * 1_000_000
      nodes[node].disk.queueOneIn = oneIn
    case .stuckDisk(let node):
      nodes[node].machine.disk.stuckUntil = time + planned.lengthNanoseconds
    case .failedSync(let node): nodes[node].machine.disk.failsNextSync = true
    case .storePressure(let node): nodes[node].machine.disk.isStoreBehind = true
    case .fullDisk(let node, let completely):
      nodes[node].machine.disk.space.fill(completely: completely)
      active.tookEffect = nodes[node].isRunning
    case .wipe(let node):
      // At most a minority of the nodes may have wiped disks at the same time.
      guard nodes.count(where: { $0.lostDisk != nil }) < (nodes.count - 1) / 2,
        nodes[node].loseDisk()
      else { return }
      active.nodes = [node]
    case .restore(let node):
      if nodes[node].restoreCopy(among: nodes) { active.nodes = [node] }
    case .clockRate(let node, let partsPerMillion):
      nodes[node].machine.clock.setRate(partsPerMillion: partsPerMillion, at: time)
      active.tookEffect = nodes[node].isRunning
    case .wallJump(let node, let milliseconds):
      nodes[node].machine.clock.jumpWall(milliseconds: milliseconds)
      active.tookEffect = nodes[node].isRunning
    case .wrongTime(let chosen, let milliseconds, let restarts):
      active.tookEffect = chosen.contains { nodes[$0].isRunning }
      for node in chosen { nodes[node].stepWallClock(by: milliseconds, restarts: restarts) }
    }
  }

  // MARK: Ending faults

  mutating func end(_ index: Int, _ world: World) {
    guard var ended = active[index] else { return }
    active[index] = nil
    SickNodes.checkLeaders(after: index, of: plan, world)
    let fault = plan.faults[index].fault
    world.record(21, UInt64(index), 0, "fault ends: \(fault)")
    let seen = effect(fault, ended, world) - ended.before
    let proof = end(fault, index, &ended, seen, world)
    if ended.tookEffect { counts[fault.kind.index].effective += 1 }
    injected.append(
      InjectedFault(
        kind: fault.kind, startNanoseconds: ended.startNanoseconds, victims: ended.victims,
        reason: ended.reason, evidence: proof, tookEffect: ended.tookEffect))
    world.drainNetwork()
  }

  /// Ends a fault and returns the evidence for whether it took effect.
  ///
  /// - Parameter seen: The increase of the fault's effect counter since the fault started.
  private func end(
    _ fault: Fault, _ index: Int, _ ended: inout ActiveFault, _ seen: UInt64,
    _ world: World
  ) -> String {
    switch fault {
    case .halves, .isolate, .isolateLeader, .oneWay, .deafLeader, .muteLeader, .flapping:
      for node in ended.nodes { nodes[node].machine.restoreClockRate(at: world.time) }
      unblock(&ended, world)
      ended.tookEffect = seen > 0 || ended.connections > 0
      return "\(seen) frames held back on blocked links, \(ended.connections) connections broken"
    case .muteNewLeaders:
      ended.tookEffect = world.muting.end(index)
      return ended.tookEffect ? "a new leader was muted" : "no new leader was muted"
    case .unruly:
      makeUnreliable(0, 0, 0, world)
      ended.tookEffect = seen > 0
      return "\(seen) frames lost, duplicated or reordered"
    case .slowLinks(let node, let milliseconds):
      slowLinks(of: node, by: -milliseconds, world)
      ended.tookEffect = seen > 0
      return "\(seen) frames sent over the slowed links"
    case .halfOpen:
      ended.tookEffect = seen > 0 && ended.connections > 0
      return "\(ended.connections) connections made half-open, \(seen) frames lost as a result"
    case .breakConnections: return "\(ended.connections) connections broken"
    case .wallJump, .wrongTime, .clockRate, .fullDisk:
      restoreMachines(after: fault, world)
      return ended.tookEffect ? "the node was running" : "the node was not running"
    case .crash, .crashLeader, .crashMajority, .crashAll, .shutdown:
      let died = ended.ended.count { !nodes[$0.index].isRunning || nodes[$0.index].life != $0 }
      ended.tookEffect = died > 0 && died == ended.ended.count
      for node in ended.nodes {
        nodes[node].process.release()
        nodes[node].start()
      }
      return "\(died) of \(ended.ended.count) running processes stopped"
    case .restore:
      for node in ended.nodes { ended.tookEffect = nodes[node].removeCopy(among: nodes) }
      return ended.tookEffect ? "the rolled-back node was refused" : "the node was not refused"
    case .wipe:
      for node in ended.nodes { ended.tookEffect = nodes[node].restoreDisk() }
      return ended.tookEffect ? "the wiped node was refused" : "the node was not refused"
    case .pause, .pauseLeader, .throttle:
      resume(&ended)
      return ended.tookEffect ? "inputs queued up during the pause" : "no inputs were queued"
    case .slowDisk(let node, _), .slowSyncs(let node, _, _):
      nodes[node].machine.disk.slowness = world.options.profile.diskSlowness
      nodes[node].machine.disk.queueNanoseconds = world.options.profile.diskQueueNanoseconds
      nodes[node].machine.disk.queueOneIn = 1
      ended.tookEffect = seen > 0
      return "\(seen) disk syncs were slowed"
    case .stuckDisk:
      ended.tookEffect = seen > 0
      return "\(seen) disk syncs were stalled"
    case .failedSync(let node):
      ended.tookEffect = !nodes[node].machine.disk.failsNextSync
      nodes[node].machine.disk.failsNextSync = false
      return ended.tookEffect ? "a sync failed" : "no sync was attempted"
    case .storePressure(let node):
      nodes[node].machine.disk.isStoreBehind = false
      let waiting = world.observer.raft.unappliedEntries(on: node)
      ended.tookEffect = waiting > 0
      return "\(waiting) committed entries were waiting to be applied"
    }
  }

  private func restoreMachines(after fault: Fault, _ world: World) {
    switch fault {
    case .clockRate(let node, _): nodes[node].machine.restoreClockRate(at: world.time)
    case .fullDisk(let node, _): nodes[node].machine.disk.space = SimulatedSpace()
    // Nodes coordinate ap writes only while their wall clocks are roughly synchronized.
    case .wallJump(let node, let milliseconds) where world.options.profile.apSettings != nil:
      nodes[node].machine.clock.jumpWall(milliseconds: -milliseconds)
    case .wrongTime(let chosen, let milliseconds, let restarts):
      for node in chosen { nodes[node].stepWallClock(by: -milliseconds, restarts: restarts) }
    default: break
    }
  }

  // MARK: Network partitions

  private mutating func beginPartition(
    _ fault: Fault, _ index: Int, _ active: inout ActiveFault, _ world: World
  ) {
    switch fault {
    case .halves(let minority, let clients, let resets):
      let side = minority + clients.map { nodes.count + $0 }
      separate(side, resets: resets, &active, world)
    case .isolate(let node, let resets): separate([node], resets: resets, &active, world)
    case .isolateLeader(let group, let resets):
      // Some clients stay on the leader's side, as they would if a whole rack were cut off.
      guard let leader = leader(of: group, &active, world) else { return }
      let endpoints = world.transports.network.endpoints
      var clients = (nodes.count..<endpoints).filter { _ in random.chance(1, in: 3) }
      if world.options.profile.slowsIsolatedLeaders {
        let rate = -Int64(world.options.profile.clockBoundPartsPerMillion)
        nodes[leader].machine.clock.setRate(partsPerMillion: rate, at: world.time)
        active.nodes = [leader]
        clients = [endpoints - 1]
      }
      separate([leader] + clients, resets: resets, &active, world)
    case .oneWay(let from, let to): block([(from, to)], &active, world)
    case .deafLeader(let group):
      guard let leader = leader(of: group, &active, world) else { return }
      block(nodes.indices.filter { $0 != leader }.map { ($0, leader) }, &active, world)
    case .muteLeader(let group):
      guard let leader = leader(of: group, &active, world) else { return }
      block(nodes.indices.filter { $0 != leader }.map { (leader, $0) }, &active, world)
    case .flapping: flap(index, isBlocked: true, &active, world)
    default: break
    }
  }

  private func separate(
    _ side: [Int], resets: Bool, _ active: inout ActiveFault, _ world: World
  ) {
    var links: [(from: Int, to: Int)] = []
    for a in side {
      for b in 0..<world.transports.network.endpoints where !side.contains(b) {
        links += [(a, b), (b, a)]
      }
    }
    block(links, &active, world)
    guard resets else { return }
    active.connections = world.transports.network.breakConnections(time: world.time) {
      opener, acceptor in
      side.contains(opener) != side.contains(acceptor)
    }
  }

  private func block(
    _ links: [(from: Int, to: Int)], _ active: inout ActiveFault, _ world: World
  ) {
    for (from, to) in links { world.transports.network.block(from: from, to: to) }
    active.blocked += links
    if active.links.isEmpty { active.links = links }
  }

  private func unblock(_ active: inout ActiveFault, _ world: World) {
    let time = world.time
    for (from, to) in active.blocked {
      world.transports.network.unblock(from: from, to: to, time: time)
    }
    active.blocked = []
  }

  /// Blocks or unblocks the target of a `flapping` or `throttle` fault, and schedules the next
  /// change.
  mutating func flap(_ index: Int, isBlocked: Bool, _ world: World) {
    guard var active = active[index] else { return }
    flap(index, isBlocked: isBlocked, &active, world)
    self.active[index] = active
    world.drainNetwork()
  }

  private func flap(
    _ index: Int, isBlocked: Bool, _ active: inout ActiveFault, _ world: World
  ) {
    if case .throttle(let node, let paused) = plan.faults[index].fault {
      if isBlocked { pause(node, &active) } else { resume(&active) }
      let length: UInt64 = (isBlocked ? paused : 100 - paused) * 1_000_000
      return world.schedule(.flap(fault: index, isBlocked: !isBlocked), at: world.time + length)
    }
    guard case .flapping(let a, let b, let period) = plan.faults[index].fault else { return }
    if isBlocked {
      block([(a, b), (b, a)], &active, world)
    } else {
      unblock(&active, world)
    }
    world.schedule(
      .flap(fault: index, isBlocked: !isBlocked), at: world.time + period * 500_000)
  }

  private func slowLinks(of node: Int, by milliseconds: Int, _ world: World) {
    for other in 0..<world.transports.network.endpoints where other != node {
      world.transports.network.slow(from: node, to: other, by: milliseconds)
      world.transports.network.slow(from: other, to: node, by: milliseconds)
    }
  }

  private func makeUnreliable(
    _ loss: UInt64, _ duplicate: UInt64, _ reorder: UInt64, _ world: World
  ) {
    for from in nodes.indices {
      for to in nodes.indices where to != from {
        world.transports.network.makeUnreliable(
          from: from, to: to, lossPerMille: loss, duplicatePerMille: duplicate,
          reorderPerMille: reorder)
      }
    }
  }

  // MARK: Processes

  private mutating func crash(
    _ chosen: [Int], losesPower: Bool, _ active: inout ActiveFault, _ world: World
  ) {
    active.victims = chosen
    for node in chosen {
      nodes[node].process.holdDown()
      active.nodes.append(node)
      guard nodes[node].isRunning else { continue }
      active.ended.append(nodes[node].life)
      // Half of the power losses occur in the middle of a log write.
      if losesPower, random.chance(1, in: 2) {
        nodes[node].log.losePowerDuringNextWrite()
      } else {
        nodes[node].stop(losesPower: losesPower)
      }
    }
  }

  private func beginShutdown(
    _ node: SimulatedNode, _ active: inout ActiveFault, _ world: World
  ) {
    node.process.holdDown()
    active.nodes = [node.index]
    guard node.isRunning else { return }
    active.ended = [node.life]
    node.enqueue(.core(.shutdown))
    world.schedule(
      .drainCheck(node.life, giveUpAt: world.time + Self.drainLimit),
      at: world.time + 10_000_000)
  }

  private func pause(_ node: Int, _ active: inout ActiveFault) {
    guard nodes[node].isRunning, !nodes[node].process.isPaused else { return }
    nodes[node].process.pause()
    active.nodes = [node]
  }

  private func resume(_ active: inout ActiveFault) {
    for node in exchange(&active.nodes, with: []) where nodes[node].resume() {
      active.tookEffect = true
    }
  }
}
