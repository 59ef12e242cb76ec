import KVBase
import KVCommand
import KVDriver
internal import KVNodeContract
import KVNodeCore

/// Starts nodes on data directories that were removed or declared lost, after their node IDs have
/// been given to new directories.
///
/// The old directory runs once, for a short time, in place of the node's current one. A peer with a
/// stale cluster map may accept it. A peer that already knows of the successor must not.
struct RemovedDirectories {
  private struct Visit {
    var index: Int
    var endsAt: UInt64
    /// Whether the operator is keeping the node stopped until its new directory may join.
    var isHeld: Bool
    /// The processes that had the newest cluster map when the old directory started.
    var informed: [SimulatedNode.Life]
  }

  private static let duration: UInt64 = 500_000_000

  private let nodes: [SimulatedNode]
  private var directories: [DirectoryCopies.Copy?]
  private var visit: Visit?

  init(_ nodes: [SimulatedNode]) {
    self.nodes = nodes
    directories = nodes.map { _ in nil }
  }

  var isRunning: Bool { visit != nil }

  /// Stops the node and keeps its data directory, which the caller is about to replace.
  mutating func keepDirectory(of index: Int, _ world: World) {
    let node = nodes[index]
    node.stop(losesPower: false)
    do throws(StorageError) {
      directories[index] = DirectoryCopies.Copy(
        recovery: try node.state.stores(with: node.log.store).recover(node.configuration),
        configuration: node.configuration, logEnd: node.log.endPosition)
    } catch {
      world.violate(.nodeStopped, "\(node.id) cannot reopen its data directory: \(error)")
    }
  }

  /// Starts the node on its previous directory. `map` must no longer name that directory. Returns
  /// false if there is none, if another one is running, or if the load has ended.
  mutating func start(on index: Int, isHeld: Bool, _ map: ClusterMap, _ world: World) -> Bool {
    guard visit == nil, world.time < world.loadEnds, let old = directories[index].take() else {
      return false
    }
    let node = nodes[index]
    // An empty joining directory that the map never named cannot be told apart from the directory
    // that the cluster is waiting for, so peers may accept it.
    let mayJoin =
      old.recovery.groups.isEmpty && old.configuration.joining != nil
      && map.member(node.id)?.directoryID == 0
      && !map.isBanned(old.configuration.directoryID, of: node.id)
    let informed = mayJoin ? [] : nodes.filter { $0.process.map?.epoch == map.epoch }.map(\.life)
    visit = Visit(
      index: index, endsAt: world.time + Self.duration, isHeld: isHeld, informed: informed)
    node.stop(losesPower: false)
    node.copies.restored = old
    node.copies.acceptedBy = []
    world.record(9, UInt64(index), 3, "\(node.id) has its removed directory")
    if isHeld { node.process.release() }
    node.start()
    return true
  }

  mutating func stopIfDue(_ world: World) {
    guard let visit, world.time >= visit.endsAt else { return }
    self.visit = nil
    let node = nodes[visit.index]
    for peer in nodes
    where visit.informed.contains(peer.life) && node.copies.acceptedBy?.contains(peer.id) == true {
      world.violate(.admission, "\(peer.id) accepted \(node.id) on a removed data directory")
    }
    if visit.isHeld { node.process.holdDown() }
    node.stop(losesPower: false)
    if node.copies.isRefused { node.process.release() }
    node.copies.restored = nil
    node.copies.acceptedBy = nil
    node.copies.isRefused = false
    node.start()
  }
}
