package import KVBase
package import KVCommand

/// Decides whether one attempt of a backup has captured a single point in time, and which views
/// hold the data of that point. See Sources/Storage/KVBackup/README.md.
///
/// The client must send the holds, then the requests for the ap views, then the releases, and must
/// begin each phase only after the replies to the previous one.
package struct BackupCut: Sendable {
  /// The reason that an attempt cannot be used.
  package struct Problem: Error, Hashable, Sendable, CustomStringConvertible {
    package let description: String
    /// Whether a leader had no view, as when other copies use all of its slots.
    package let lacksViews: Bool

    package init(_ description: String, lacksViews: Bool = false) {
      self.description = description
      self.lacksViews = lacksViews
    }
  }

  /// The log indexes of the entries that are known to be committed.
  package var holds: [GroupID: LogIndex] = [:]
  package var releases: [GroupID: LogIndex] = [:]
  /// The nodes that have an ap view, with the epoch of each partition's replica in it.
  package var apViews: [NodeID: [Epoch?]] = [:]
  /// The holders that had no acknowledged write while the views were taken.
  package var emptyHolders: [HolderListing] = []

  package init() {}

  /// Throws unless each group's release directly follows its hold. All groups were then at their
  /// hold entries during the whole time in which the ap views were taken.
  package func validate(groups: [GroupID]) throws(Problem) {
    for group in groups {
      let name = group.partition.map { "partition \($0.rawValue)" } ?? "the meta group"
      guard let hold = holds[group], let release = releases[group] else {
        throw Problem("\(name) did not confirm its hold and its release in time")
      }
      guard release == hold.next || BackupFault.lateReleaseAccepted.isPlanted else {
        throw Problem(
          "\(name) committed other entries between its hold (index \(hold)) and its release "
            + "(index \(release))")
      }
    }
  }

  /// Throws unless every holder was empty. `map` must be the map at the meta group's hold.
  package func validateHolders(in map: ClusterMap) throws(Problem) {
    guard let new = map.holders.first(where: { !emptyHolders.contains($0) }) else { return }
    throw Problem("node \(new.node.rawValue) has just started or stopped to hold writes; retry")
  }

  /// Returns the nodes whose views of the partition are to be merged, or throws if together they
  /// may lack an acknowledged write. `map` must be the map at the meta group's hold.
  ///
  /// A majority intersects every write at `quorum`. During a move, it takes a majority of both the
  /// old and the new replicas. If a keyspace's default level is `one`, a saga's step may be on any
  /// single replica, so all are needed unless `allowsGap` is set. The same applies to a write that
  /// a holder has delivered.
  package func apSources(of partition: PartitionID, in map: ClusterMap, allowsGap: Bool)
    throws(Problem) -> [NodeID]
  {
    let keyspaces = map.keyspaces.filter { $0.mode == .ap }
    guard !keyspaces.isEmpty, let set = map.replicaSet(of: GroupID(partition: partition)) else {
      return []
    }
    let at = Int(partition.rawValue)
    var singleCopies = map.holders.isEmpty ? nil : "writes to a sloppy keyspace"
    if let keyspace = keyspaces.first(where: { $0.apSettings.level == .one }) {
      singleCopies = "writes to keyspace '\(keyspace.name)', whose default level is 'one'"
    }
    var sources: Set<NodeID> = []
    for side in [set.voters] + (set.move?.stage.isJoint == true ? [set.nextVoters] : []) {
      let live = map.members.live(of: side).map(\.node)
      let present = live.filter { apViews[$0]?.dropFirst(at).first == set.apEpoch }
      let missing = live.filter { !present.contains($0) }.map { "node \($0.rawValue)" }
      let names = missing.isEmpty ? "a lost disk" : missing.joined(separator: ", ")
      if BackupFault.tooFewViewsAccepted.isPlanted, !present.isEmpty { return present }
      guard present.count >= QuorumLevel.quorum.count(of: side.count) else {
        throw Problem("no read quorum for partition \(at): no current ap replica on \(names)")
      }
      if !missing.isEmpty, !allowsGap, let singleCopies {
        throw Problem(
          "an ap replica of partition \(at) is unavailable on \(names), and may have the only copy "
            + "of \(singleCopies); start the node, or pass --allow-missing-replicas")
      }
      sources.formUnion(present)
    }
    return sources.sorted()
  }
}
