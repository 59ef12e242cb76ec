import KVBase
import KVLog
internal import KVNodeContract
import KVNodeCore
import KVState

/// The contents of a node's original disk, kept while the node runs with an empty one.
struct LostDisk {
  var log: LogThread
  var state: SimulatedState
  var directoryID: UInt64
  var clusterID: UInt64
  var version: ClusterVersion
  var incarnation: UInt64
  var lineage: DirectoryLineage
  /// Whether the cluster has refused the node since it lost this disk.
  var isRefused = false
}

/// Disk loss: the node restarts with an empty disk under the same node ID.
extension SimulatedNode {
  /// Stops the node at its core's request. This is a violation unless the node has lost its disk,
  /// runs on an old copy of it, or is leaving.
  func stop(saying reason: String) {
    if copies.restored != nil {
      world.record(8, UInt64(index), 2, "\(id) is refused: \(reason)")
      copies.isRefused = true
      process.holdDown()
    } else if lostDisk != nil {
      world.record(8, UInt64(index), 0, "\(id) is refused: \(reason)")
      lostDisk?.isRefused = true
      process.holdDown()
    } else if isLeaving {
      world.record(8, UInt64(index), 1, "\(id) has left: \(reason)")
      if !hasLeft { process.holdDown() }
      hasLeft = true
    } else {
      world.violate(.nodeStopped, "\(id) stopped unexpectedly: \(reason)")
    }
    stop(losesPower: false)
  }

  /// Stops the node and gives it an empty disk for its next start. Returns false, and keeps the
  /// disk, if the node is not running, has already lost its disk, or is not yet registered as a
  /// member. An unregistered node may be stopped nonetheless.
  func loseDisk() -> Bool {
    guard lostDisk == nil, isRunning, knowsCluster else { return false }
    stop(losesPower: false)
    // The cluster is certain to notice the wipe only if the cluster map contains the node's data
    // directory ID. That is the case once the node has a partition replica besides its meta group
    // replica.
    guard log.recovered.count > 1 else { return false }
    do throws(StorageError) {
      let empty = try log.emptied()
      lostDisk = LostDisk(
        log: log, state: state, directoryID: configuration.directoryID,
        clusterID: configuration.clusterID, version: configuration.directoryVersion,
        incarnation: configuration.incarnation,
        lineage: configuration.lineage)
      log = empty
    } catch {
      world.violate(.nodeStopped, "\(id) cannot create a new log: \(error)")
      return false
    }
    state = state.emptied
    configuration.directoryID = random.next() | 1
    configuration.clusterID = 0
    configuration.directoryVersion = .first
    configuration.incarnation = 0
    configuration.lineage = DirectoryLineage()
    world.record(9, UInt64(index), 0, "\(id) has an empty disk")
    return true
  }

  /// Stops the node and permanently replaces its disk with an empty one.
  func replaceDisk() {
    stop(losesPower: false)
    do throws(StorageError) {
      log = try log.emptied()
    } catch {
      world.violate(.nodeStopped, "\(id) cannot create a new log: \(error)")
    }
    state = state.emptied
    configuration.directoryID = random.next() | 1
    configuration.clusterID = 0
    configuration.directoryVersion = .first
    configuration.incarnation = 0
    configuration.lineage = DirectoryLineage()
    world.observer.raft.forget(id)
    world.observer.ap.forget(index, isLost: !isLeaving)
    world.observer.apLogs.forget(index)
    for write in world.observer.holders.forget(index, isLost: !isLeaving) {
      world.observer.ap.loseBeforeDelivery(write)
    }
    recordsBeforeStop = []
    world.record(9, UInt64(index), 1, "\(id) had its disk permanently replaced")
  }

  /// Puts the node's original disk back, as an operator would. Returns whether the cluster had
  /// refused the node with the empty disk.
  func restoreDisk() -> Bool {
    guard let lost = lostDisk else { return false }
    stop(losesPower: false)
    lostDisk = nil
    log = lost.log
    state = lost.state
    configuration.directoryID = lost.directoryID
    configuration.clusterID = lost.clusterID
    configuration.directoryVersion = lost.version
    configuration.incarnation = lost.incarnation
    configuration.lineage = lost.lineage
    do throws(StorageError) {
      try log.end(losesPower: false, &random, &machine.disk.counts)
    } catch {
      world.violate(.nodeStopped, "\(id) cannot reopen its log: \(error)")
    }
    world.record(10, UInt64(index), lost.isRefused ? 1 : 0, "\(id) has its original disk back")
    if lost.isRefused {
      process.release()
      start()
    }
    return lost.isRefused
  }

  /// Checks that a node that has lost its disk writes nothing to its log. A write would mean that
  /// it is acting as a replica.
  func checkWipedNodeIsInactive(_ carried: NodeOutputs) {
    guard lostDisk != nil, !carried.persists.isEmpty else { return }
    world.violate(
      .admission, "\(id) wrote to its log, but a node with a wiped disk must not vote or replicate")
  }
}
