internal import KVBase
internal import KVCommand
internal import KVFiles
internal import KVHost
internal import KVNodeContract
internal import KVRocks
internal import KVState

/// The cluster that a data directory belongs to. It refuses settings that promise more protection
/// or more copies than this cluster has.
///
/// The map lacks the changes that the node has missed. No rule may therefore refuse a node whose
/// settings are unchanged, or describe members that joined while it was down.
struct StoredCluster {
  let identity: Identity
  let map: ClusterMap

  /// Reads the map without changing any file. Returns `nil` if only a recovery can provide it, as
  /// after a crash, or if the directory has a problem, which the start then reports.
  ///
  /// - Parameter mayBeOutdated: Whether to accept a map that lacks the latest changes, as that of a
  ///   running node does.
  static func peek(in path: String, mayBeOutdated: Bool = false) -> StoredCluster? {
    var options = RocksOptions()
    options.isReadOnly = true
    options.recordCacheBytes = 0
    let marks = (try? DataDirectory.commitMarks(in: path))?.marks ?? []
    guard let identity = DataDirectory.identity(in: path), identity.clusterID != 0,
      let store = try? RocksStore(path: path + "/state", options: options),
      let stored = try? StoredMap(in: store.makeView()),
      mayBeOutdated
        || !marks.contains(where: { $0.group == .meta && $0.index > stored.appliedIndex })
    else { return nil }
    return StoredCluster(identity: identity, map: stored.map)
  }

  func check(_ configuration: ServerConfiguration) throws(Server.StartError) {
    // A new directory passes through the cluster's old maps, which do not register it.
    guard identity.node == configuration.node.node, map.isBootstrapped,
      let own = map.member(identity.node), [0, identity.directoryID].contains(own.directoryID)
    else { return }
    let problem =
      lockout(configuration) ?? missingMembers(configuration) ?? editedFlag(configuration)
    if let problem { throw Server.StartError(problem) }
  }

  private func lockout(_ configuration: ServerConfiguration) -> String? {
    guard configuration.node.security.demandsCredentials, !map.access.isEnabled else { return nil }
    return "the TLS mode require demands credentials, but authentication is off in the cluster of "
      + "\(configuration.dataDirectory), so its clients would be locked out. Start the node with "
      + "--insecure, create the users, and run 'kvctl auth enable'. The flag is then no longer "
      + "needed. If the other nodes have no certificates yet, also set the TLS mode accept"
  }

  private func missingMembers(_ configuration: ServerConfiguration) -> String? {
    // Only a cluster of three or more can add a member while this node is down. `UnknownPeers`
    // covers the other clusters once the node has caught up.
    guard map.lastMove == 0, map.members.count <= 2 else { return nil }
    let directory = configuration.dataDirectory
    if !configuration.contacts.isEmpty, map.members.count == 1 {
      return "\(directory) holds a single-node cluster that this node created when it was started "
        + "without --join. To keep that cluster, remove the join setting. To join another cluster, "
        + "\(DirectoryAdvice.joins)"
    }
    let absent = configuration.node.members.map(\.node).filter { map.member($0) == nil }
    guard !absent.isEmpty else { return nil }
    return "--peers lists nodes that have never joined the cluster of \(directory), and would hold "
      + "no copy of its data: \(absent.map { "\($0)" }.joined(separator: ", ")). Take them out of "
      + "--peers. To grow the cluster, add each node while the cluster runs: "
      + "\(DirectoryAdvice.joins). \(DirectoryAdvice.formed)"
  }

  /// A flag that still has the value from the cluster's creation is outdated, but promises nothing:
  /// a command has changed the setting since.
  private func editedFlag(_ configuration: ServerConfiguration) -> String? {
    let replication = configuration.givenReplication.flatMap {
      min($0, map.members.count) > Int(map.replication) ? $0 : nil
    }
    let promisesCP = configuration.givenMode == .cp && map.keyspace(.default)?.mode == .ap
    guard replication != nil || promisesCP else { return nil }
    var node = configuration.node
    node.recordedDigest = identity.creationDigest
    guard let founding = node.founding(map) else { return nil }
    if let replication, replication != founding.replication {
      return "--replication \(replication) adds no replicas to the existing cluster, which has "
        + "\(map.replication) per partition: start the node without the flag, and run "
        + "'kvctl replication set \(replication)'"
    }
    guard promisesCP, founding.defaultMode != .cp else { return nil }
    return "--mode cp does not change the keyspace 'default' of the existing cluster, which is an "
      + "ap keyspace: start the node without the flag, and create a cp keyspace with "
      + "'kvctl keyspace create NAME'"
  }
}
