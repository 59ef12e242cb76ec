import KVBase
import KVCommand
import KVNodeCore
import KVWire

/// The events that the profile `bad-day` must cover.
package enum BadDayFeature: String, Sendable, CaseIterable {
  case cpRuns = "cp runs"
  case apRuns = "ap runs"
  case fullLinks = "seconds with a full link"
  case shedPuts = "puts refused as overloaded"
  case alarms = "seconds with a sick node's alarm"
  case backups = "backups beside a sick node and an overload"
  case moves = "moves beside a sick node and an overload"
}

/// Overloads a cluster that has thin links and a sick node, and checks that its backups and replica
/// moves still finish.
struct BadDay {
  /// The longest time in which no backup, or no move, may finish.
  private static let progressLimit: UInt64 = 20_000_000_000
  /// A fault outlasts that limit, so a backup or a move cannot pass by waiting for its end.
  static let faultLength: UInt64 = progressLimit + 2_000_000_000
  /// A shorter load could end before a sick node has been diagnosed and the limit has passed.
  static let shortestSeconds: UInt64 = 35
  /// A link counts as full if its queue is this long.
  private static let fullLinkDelay: UInt64 = 40_000_000

  private(set) var flood: Flood
  private let nodes: [SimulatedNode]
  private var nextCheck: UInt64 = 0
  private var backups: (count: UInt64, since: UInt64) = (0, 0)
  private var moves: (voters: [[ReplicaID]], since: UInt64) = ([], 0)

  init(_ flood: Flood, nodes: [SimulatedNode]) {
    self.flood = flood
    self.nodes = nodes
  }

  mutating func act(_ plan: FaultPlan, _ world: World) {
    guard world.time < world.loadEnds else { return }
    world.schedule(.badDayStep, at: world.time + Flood.interval)
    flood.act(world)
    guard world.time >= nextCheck else { return }
    if nextCheck == 0 { world.count(world.options.profile.apSettings == nil ? .cpRuns : .apRuns) }
    nextCheck = world.time + 1_000_000_000
    let fault: Fault? = plan.faults.first {
      ($0.startNanoseconds..<$0.startNanoseconds + $0.lengthNanoseconds).contains(world.time)
    }?.fault
    let isInTrouble: Bool = flood.isActive && fault != nil
    if hasFullLink(world) { world.count(.fullLinks) }
    if hasSickNode { world.count(.alarms) }
    if checkBackups(world), isInTrouble { world.count(.backups) }
    if checkMoves(during: fault, world), isInTrouble { world.count(.moves) }
  }

  private func hasFullLink(_ world: World) -> Bool {
    nodes.indices.contains { from in
      nodes.indices.contains { to in
        world.transports.network.link(from: from, to: to).path.idleAt
          > world.time + Self.fullLinkDelay
      }
    }
  }

  private var hasSickNode: Bool {
    let kinds: [Alarm.Kind] = [.diskStalled, .diskSlow, .cpuSlow, .networkSlow, .linkBroken]
    return nodes.contains { node in
      node.process.withCore { $0.health.alarms.contains { kinds.contains($0.kind) } } == true
    }
  }

  /// Returns whether a backup has finished since the last call.
  private mutating func checkBackups(_ world: World) -> Bool {
    let count: UInt64 = world.observer.counts.acceptedCuts
    if count > backups.count {
      backups = (count, world.time)
      return true
    }
    if world.time > backups.since + Self.progressLimit {
      world.violate(.progress, "no backup has finished since \(Trace.stamp(backups.since))")
    }
    return false
  }

  /// Returns whether a group's voters have changed since the last call.
  private mutating func checkMoves(during fault: Fault?, _ world: World) -> Bool {
    guard let map = nodes.newestMap else { return false }
    let voters: [[ReplicaID]] = map.replicaSets.map(\.voters)
    let hasMoved: Bool = voters != moves.voters
    // A move may wait for a replica that cannot store or receive its data. Slowness is no excuse.
    let isBlocked: Bool = fault?.kind == .stuckDisk || fault?.kind == .flapping
    if hasMoved || isBlocked || !map.isChangingMembers { moves = (voters, world.time) }
    if world.time > moves.since + Self.progressLimit {
      let stages: [String] = map.replicaSets.enumerated().compactMap { at, set in
        set.move.map { "g\(at) is at the stage \($0.stage)" }
      }
      world.violate(.progress, "no move has finished since \(Trace.stamp(moves.since)): \(stages)")
    }
    return hasMoved
  }
}

extension World {
  func count(_ feature: BadDayFeature) { observer.counts.badDay[feature, default: 0] += 1 }
}

extension SimulationProfile {
  /// Only one node is sick at a time and none crashes, so every group keeps a working majority.
  /// Even seeds have an ap keyspace (see `varied`).
  static var badDay: SimulationProfile {
    var profile: SimulationProfile = cp.onThinLinks(as: "bad-day")
      .changingMembers(name: "bad-day", nodes: 4)
    profile.isBadDay = true
    profile.hasSickNodes = true
    profile.takesBackups = true
    profile.workload.clients = 3
    profile.workload.meanPause = 250_000_000
    // The large values come from the `Flood`.
    profile.workload.largeValueBytes = 0
    return profile
  }
}
