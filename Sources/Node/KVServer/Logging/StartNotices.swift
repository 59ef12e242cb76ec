internal import KVBase
internal import KVCommand
internal import KVFiles
internal import KVLoop
internal import KVNodeContract
internal import KVNodeCore

/// Startup warnings about configurations that are valid but may be unintended.
struct StartNotices: Sendable {
  let all: [String]

  init(_ configuration: ServerConfiguration, _ opened: borrowing OpenedStores) {
    self.init(configuration, map: opened.map, clusterID: opened.directory.identity.clusterID)
  }

  /// `map` is the cluster map stored in the data directory. `clusterID` is 0 if no cluster has been
  /// bootstrapped.
  init(_ configuration: ServerConfiguration, map: ClusterMap?, clusterID: UInt64) {
    let directory = configuration.dataDirectory
    let given = configuration.node.members
    var all: [String] = []
    if clusterID == 0, map?.isBootstrapped != true, given.count == 1 {
      all.append(
        "creating a single-node cluster in \(directory) because --peers lists no other node. Data "
          + "is not replicated until other nodes join. \(DirectoryAdvice.clusterOfOne)")
    }
    if let map, map.isBootstrapped { all += Self.ignored(configuration, map) }
    let member = map?.member(configuration.node.node)
    // Without `--peers` the node advertises no address, so the cluster map keeps the old one.
    if map?.isBootstrapped == true, let member, configuration.node.address.isEmpty,
      !Self.accepts(member.address, on: configuration.listen)
    {
      all.append(
        "warning: other nodes expect this node at \(member.address), but it listens on "
          + "\(configuration.listen): set --listen or --peers")
    }
    self.all = all
  }

  /// Whether a node that listens on `listen` is reachable at its address in the cluster map, or has
  /// no address there.
  private static func accepts(_ address: String, on listen: String) -> Bool {
    let isSamePort = HostPort(parsing: address)?.port == HostPort(parsing: listen)?.port
    return address.isEmpty || address == listen || MemberRecord.isWildcard(listen) && isSamePort
  }

  /// Returns a warning if the node's host name has resolved to the loopback address `bound`,
  /// although a peer is on another host. Debian's `/etc/hosts` maps the machine's own name to
  /// 127.0.1.1.
  static func loopbackWarning(_ configuration: ServerConfiguration, bound: HostPort) -> String? {
    let isLoopback = PlaintextRule.isLoopback
    let hosts = configuration.node.members.compactMap { HostPort(parsing: $0.address)?.host }
    guard let own = HostPort(parsing: configuration.listen)?.host, isLoopback(bound.host),
      !isLoopback(own), let remote = hosts.first(where: { $0 != own && !isLoopback($0) })
    else { return nil }
    return "warning: '\(own)' resolves to the loopback address \(bound.host), which the peer on "
      + "'\(remote)' can't reach: correct the name, or set --listen 0.0.0.0:\(bound.port)"
  }

  /// Returns a warning about bootstrap flags that differ from the existing cluster's settings.
  /// `StoredCluster` refuses those that would mislead the operator.
  private static func ignored(
    _ configuration: ServerConfiguration, _ map: ClusterMap
  ) -> [String] {
    let replication = min(Int(map.replication), map.members.count)
    var ignored: [String] = []
    if let given = configuration.givenPartitions, given != map.partitions {
      ignored.append("--partitions \(given) (the cluster has \(map.partitions))")
    }
    // A cluster with fewer nodes than `--replication` has one replica per node.
    if let given = configuration.givenReplication, min(given, map.members.count) != replication {
      ignored.append("--replication \(given) (the cluster has \(replication))")
    }
    if let given = configuration.givenMode, let keyspace = map.keyspace(.default),
      given != keyspace.mode
    {
      ignored.append("--mode \(given) (keyspace '\(keyspace.name)' has mode \(keyspace.mode))")
    }
    guard !ignored.isEmpty else { return [] }
    return [
      "warning: flags ignored because the cluster already exists: "
        + ignored.joined(separator: ", ") + "; remove these flags"
    ]
  }
}
