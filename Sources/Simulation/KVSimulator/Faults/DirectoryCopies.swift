import KVBase
import KVNodeCore
import KVWire

/// Copies of a node's data directory, taken just before and just after its most recent starts.
struct DirectoryCopies {
  struct Copy {
    var recovery: NodeRecovery
    var configuration: NodeConfiguration
    var logEnd: LogPosition
  }

  private static let limit = 4

  private(set) var taken: [Copy] = []
  /// The copy that the node starts on instead of its own directory, if any.
  var restored: Copy?
  var isRefused = false

  mutating func add(_ copy: Copy) { taken = (taken + [copy]).suffix(Self.limit) }
}

/// Runs a node on a rolled-back data directory. The node's core and links are the real ones. Its
/// disk requests are dropped, because nothing that depends on them may ever reach another node.
extension SimulatedNode {
  func recordStart(_ recovery: NodeRecovery, _ options: SimulationOptions) {
    guard options.comparesStarts else { return }
    copies.add(.init(recovery: recovery, configuration: configuration, logEnd: log.endPosition))
    configuration.history.starts.recordStart(nonce: UInt64(process.life), logEnd: log.endPosition)
    copies.add(.init(recovery: recovery, configuration: configuration, logEnd: log.endPosition))
  }

  /// Stops the node and arranges for it to restart on an older copy. Returns false if no copy
  /// qualifies or a node is already running on one.
  ///
  /// A copy qualifies only if every other node has durably recorded a later start or log position,
  /// because only then is rollback detection guaranteed.
  func restoreCopy(among nodes: [SimulatedNode], _ world: inout World) -> Bool {
    let older = copies.taken.filter { copy in
      nodes.allSatisfy { other in
        other === self
          || other.configuration.history.peers.first { $0.node == id && $0.position > .zero }.map {
            $0.position > copy.logEnd || $0.start > copy.configuration.history.starts.count
          } ?? false
      }
    }
    guard !older.isEmpty, nodes.allSatisfy({ $0.copies.restored == nil }) else { return false }
    stop(losesPower: random.chance(1, in: 2), &world)
    copies.restored = older[Int(random.below(UInt64(older.count)))]
    world.record(9, UInt64(index), 2, "\(id) has an older copy of its directory")
    return true
  }

  /// Starts the node on its restored copy. Returns false if the node has its own directory.
  func startCopy(_ world: inout World) -> Bool {
    guard var copy = copies.restored else { return false }
    copy.configuration.history.starts.recordStart(nonce: UInt64(process.life), logEnd: copy.logEnd)
    copies.restored = copy
    process.run(
      NodeCore(
        configuration: copy.configuration, recovery: copy.recovery, random: random.fork(),
        now: now(world.time)))
    world.transports.processStarted(index)
    world.schedule(.tick(life), at: world.time)
    return true
  }

  /// Executes the outputs of a node that runs on a copy. Always returns false, because the core
  /// gets no input in return.
  func executeOnCopy(_ carried: NodeOutputs, _ world: inout World) -> Bool {
    if !carried.peerFrames.isEmpty {
      world.violate(.admission, "\(id) sent replica messages from a rolled-back data directory")
    }
    sendFrames(carried, &world)
    if let reason = carried.fatal {
      world.record(8, UInt64(index), 2, "\(id) is refused: \(reason)")
      copies.isRefused = true
      process.holdDown()
      stop(losesPower: false, &world)
    }
    return false
  }

  /// Gives the node its own directory back. Returns whether its peers had refused the copy.
  func removeCopy(among nodes: [SimulatedNode], _ world: inout World) -> Bool {
    // A start's nonce is the process's `life` number, so any higher nonce belongs to the copy.
    let own = configuration.history.starts.latest.last?.nonce ?? 0
    for other in nodes {
      let history = other.process.core?.history ?? other.configuration.history
      guard history.peers.contains(where: { $0.node == id && $0.nonce > own }) else { continue }
      world.violate(.admission, "\(other.id) accepted a rolled-back data directory of \(id)")
    }
    stop(losesPower: false, &world)
    copies.restored = nil
    guard copies.isRefused else { return false }
    copies.isRefused = false
    process.release()
    start(&world)
    return true
  }

  /// Saves the gossip incarnation number and the start history, which are stored outside the log
  /// and the state.
  func saveFiles(_ carried: NodeOutputs, _ world: inout World) {
    if let number = carried.incarnation {
      configuration.incarnation = number
      world.schedule(
        .input(life, .core(.gossipNumberSaved(number))), at: machine.disk.readEnds(world.time))
    }
    if let history = carried.history {
      configuration.history = history
      world.schedule(.input(life, .core(.historySaved)), at: machine.disk.readEnds(world.time))
    }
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
