/// A fault to inject, with all parameters needed to reproduce it. Nodes are numbered from 0.
package enum Fault: Hashable, Sendable {
  /// A network partition that separates the nodes in `minority` and the given clients from the
  /// rest.
  case halves(minority: [Int], clients: [Int], resets: Bool)
  case isolate(node: Int, resets: Bool)
  /// Isolates the node that leads `group` when the fault starts.
  case isolateLeader(group: Int, resets: Bool)
  case oneWay(from: Int, to: Int)
  /// The leader can send to other nodes but receives nothing from them.
  case deafLeader(group: Int)
  /// The leader receives from other nodes, but its own messages to them are blocked.
  case muteLeader(group: Int)
  /// Blocks the messages from each newly elected leader to other nodes, either immediately or from
  /// its first commit on.
  case muteNewLeaders(longestMilliseconds: UInt64)
  case flapping(a: Int, b: Int, periodMilliseconds: UInt64)
  /// `.peer` frames between nodes are lost, duplicated and reordered. The rates are in thousandths.
  case unruly(loss: UInt64, duplicate: UInt64, reorder: UInt64)
  case slowLinks(node: Int, milliseconds: Int)
  case breakConnections(ofThousand: UInt64)
  /// Makes connections half-open: they end, and at most one side is notified. `ofThousand` is the
  /// probability per connection, in thousandths.
  case halfOpen(ofThousand: UInt64)
  case crash(node: Int, losesPower: Bool)
  case crashLeader(group: Int, losesPower: Bool)
  case crashMajority(losesPower: Bool)
  case crashAll(losesPower: Bool)
  case shutdown(node: Int)
  case pause(node: Int)
  case pauseLeader(group: Int)
  /// Pauses the node for a part of every 100 ms, as a CPU quota does.
  case throttle(node: Int, milliseconds: UInt64)
  case slowDisk(node: Int, factor: UInt64)
  /// Unlike `slowDisk`, this adds a fixed delay, and only to the syncs of the log.
  case slowSyncs(node: Int, milliseconds: UInt64, oneIn: UInt64)
  case stuckDisk(node: Int)
  case failedSync(node: Int)
  /// The node's state store reports backpressure, so the node applies no Raft entries.
  case storePressure(node: Int)
  /// Another program uses a part of the node's disk reserve, or all of it.
  case fullDisk(node: Int, completely: Bool)
  /// The node restarts with an empty disk. Its peers must refuse it until its own disk is put back.
  case wipe(node: Int)
  /// The node restarts on an older copy of its data directory. Its peers must refuse it until its
  /// current directory is put back.
  case restore(node: Int)
  /// Changes the rate of the node's clock. The profile decides whether the rate stays within the
  /// drift bound.
  case clockRate(node: Int, partsPerMillion: Int64)
  case wallJump(node: Int, milliseconds: Int64)
  /// The nodes' wall clocks are wrong by the same large amount until the fault ends. With
  /// `restarts`, the nodes are killed at both steps, so that they cannot observe the steps.
  case wrongTime(nodes: [Int], milliseconds: Int64, restarts: Bool)

  /// The target nodes that the plan names. Empty if the fault has no target, or if its target (a
  /// leader or a majority) is only chosen when the fault starts.
  var nodes: [Int] {
    switch self {
    case .halves(let minority, _, _): minority
    case .isolate(let node, _), .slowLinks(let node, _), .crash(let node, _), .shutdown(let node),
      .pause(let node), .slowDisk(let node, _), .stuckDisk(let node), .failedSync(let node),
      .storePressure(let node), .wipe(let node), .restore(let node), .clockRate(let node, _),
      .wallJump(let node, _), .fullDisk(let node, _), .slowSyncs(let node, _, _),
      .throttle(let node, _):
      [node]
    case .wrongTime(let nodes, _, _): nodes
    case .oneWay(let from, _): [from]
    case .flapping(let a, let b, _): [a, b]
    case .isolateLeader, .deafLeader, .muteLeader, .muteNewLeaders, .unruly, .breakConnections,
      .halfOpen, .crashLeader, .crashMajority, .crashAll, .pauseLeader:
      []
    }
  }

  package var kind: FaultKind {
    switch self {
    case .halves: .halves
    case .isolate: .isolate
    case .isolateLeader: .isolateLeader
    case .oneWay: .oneWay
    case .deafLeader: .deafLeader
    case .muteLeader: .muteLeader
    case .muteNewLeaders: .muteNewLeaders
    case .flapping: .flapping
    case .unruly: .unruly
    case .slowLinks: .slowLinks
    case .breakConnections: .breakConnections
    case .halfOpen: .halfOpen
    case .crash: .crash
    case .crashLeader: .crashLeader
    case .crashMajority: .crashMajority
    case .crashAll: .crashAll
    case .shutdown: .shutdown
    case .pause, .throttle: .pause
    case .pauseLeader: .pauseLeader
    case .slowDisk, .slowSyncs: .slowDisk
    case .stuckDisk: .stuckDisk
    case .failedSync: .failedSync
    case .storePressure: .storePressure
    case .fullDisk: .fullDisk
    case .wipe: .wipe
    case .restore: .restore
    case .clockRate: .clockRate
    case .wallJump: .wallJump
    case .wrongTime: .wrongTime
    }
  }
}

package enum FaultKind: String, Hashable, Sendable, CaseIterable {
  case halves, isolate, isolateLeader, oneWay, deafLeader, muteLeader, muteNewLeaders
  case flapping, unruly, slowLinks, breakConnections, halfOpen, crash, crashLeader, crashMajority,
    crashAll, shutdown, pause, pauseLeader
  case slowDisk, stuckDisk, failedSync, storePressure, wipe, clockRate, wallJump, restore, fullDisk
  case wrongTime

  package var index: Int { Self.allCases.firstIndex(of: self) ?? 0 }
}

/// A fault with its start time and duration.
package struct PlannedFault: Hashable, Sendable, CustomStringConvertible {
  package var startNanoseconds: UInt64
  package var lengthNanoseconds: UInt64
  package var fault: Fault

  package init(startNanoseconds: UInt64, lengthNanoseconds: UInt64, fault: Fault) {
    self.startNanoseconds = startNanoseconds
    self.lengthNanoseconds = lengthNanoseconds
    self.fault = fault
  }

  package var description: String {
    "\(Trace.stamp(startNanoseconds)) for \(lengthNanoseconds / 1_000_000) ms: \(fault)"
  }
}
