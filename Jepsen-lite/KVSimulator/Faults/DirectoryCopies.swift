import KVBase
import KVDriver
internal import KVNodeContract
import KVNodeCore
import KVWire

/// Copies of a node's data directory, taken just before and just after each of the node's most
/// recent startups. The `restore` fault uses them to roll the node back.
struct DirectoryCopies {
  struct Copy {
    var recovery: NodeRecovery
    var configuration: NodeConfiguration
    var logEnd: LogPosition
  }

  private static let limit = 4

  private(set) var taken: [Copy] = []
  /// The old copy that currently replaces the node's data directory, if any.
  var restored: Copy?
  var isRefused = false
  /// The peers that have accepted `restored`, if it is a removed directory (`RemovedDirectories`).
  /// Otherwise `nil`.
  var acceptedBy: [NodeID]?

  mutating func add(_ copy: Copy) { taken = (taken + [copy]).suffix(Self.limit) }
}

/// Runs a node on a rolled-back data directory. The node uses the real core and real connections.
/// Its disk requests are dropped: the peers must refuse the node, so nothing that depends on those
/// requests may ever reach them.
extension SimulatedNode {
  func recordStart(_ recovery: NodeRecovery) {
    guard NodeFaults.comparesStarts else { return }
    copies.add(.init(recovery: recovery, configuration: configuration, logEnd: log.endPosition))
    configuration.lineage.starts.recordStart(nonce: UInt64(process.life), logEnd: log.endPosition)
    copies.add(.init(recovery: recovery, configuration: configuration, logEnd: log.endPosition))
  }

  /// Stops the node and arranges for it to restart on an older copy of its data directory. Returns
  /// false if no copy qualifies or a node is already running on one.
  ///
  /// A copy qualifies only if every other node has durably recorded a later process start or a
  /// later log position of this node. Only then is rollback detection guaranteed.
  func restoreCopy(among nodes: [SimulatedNode]) -> Bool {
    let older = copies.taken.filter { copy in
      nodes.allSatisfy { other in
        other === self
          || other.configuration.lineage.peers.first { $0.node == id && $0.position > .zero }.map {
            $0.position > copy.logEnd || $0.start > copy.configuration.lineage.starts.count
          } ?? false
      }
    }
    guard !older.isEmpty, nodes.allSatisfy({ $0.copies.restored == nil }) else { return false }
    stop(losesPower: random.chance(1, in: 2))
    copies.restored = older[Int(random.below(UInt64(older.count)))]
    world.record(9, UInt64(index), 2, "\(id) has an older copy of its directory")
    return true
  }

  /// Starts the node on an old copy of its data directory, if one has been put in place. Returns
  /// false otherwise.
  func startCopy() -> Bool {
    guard var copy = copies.restored else { return false }
    copy.configuration.lineage.starts.recordStart(nonce: UInt64(process.life), logEnd: copy.logEnd)
    copies.restored = copy
    run(copy.configuration, copy.recovery, on: state.emptied)
    world.schedule(.tick(life), at: world.time)
    return true
  }

  /// Drops all outputs of a node on a rolled-back data directory, except its network traffic and
  /// its request to stop.
  func dropDiskRequests(_ outputs: inout NodeOutputs) {
    for case .peer(let peer, connected: true) in outputs.events { copies.acceptedBy?.append(peer) }
    if !outputs.peerFrames.isEmpty, copies.acceptedBy == nil {
      world.violate(.admission, "\(id) sent replica messages from a rolled-back data directory")
    }
    let all = outputs
    outputs.removeAll()
    outputs.frames = all.frames
    outputs.replies = all.replies
    outputs.replyBytes = all.replyBytes
    outputs.connections = all.connections
    outputs.datagrams = all.datagrams
    outputs.fatal = all.fatal
  }

  /// Replaces the old copy with the node's current data directory. Returns whether the peers had
  /// refused the node while it ran on the copy.
  func removeCopy(among nodes: [SimulatedNode]) -> Bool {
    // Each process start is identified by a nonce, which the simulator counts upward. A nonce above
    // the last one in the real directory therefore belongs to a start on the copy.
    let own = configuration.lineage.starts.latest.last?.nonce ?? 0
    for other in nodes {
      let lineage = other.process.withCore { $0.lineage } ?? other.configuration.lineage
      guard lineage.peers.contains(where: { $0.node == id && $0.nonce > own }) else { continue }
      world.violate(
        .admission, "\(other.id) accepted \(id), which was running on a rolled-back data directory")
    }
    stop(losesPower: false)
    copies.restored = nil
    guard copies.isRefused else { return false }
    copies.isRefused = false
    process.release()
    start()
    return true
  }
}

extension SimulationProfile {
  /// Returns a profile with the same workload in which nodes restart on older copies of their data
  /// directories while other nodes crash and restart.
  func restoring(as name: String) -> SimulationProfile {
    var profile = self
    profile.name = name
    profile.faults = [
      (.restore, 8), (.crash, 4), (.crashAll, 3), (.halfOpen, 1), (.isolate, 1), (.pause, 1),
    ]
    profile.longestFaultNanoseconds = 1_000_000_000
    return profile
  }
}
