/// The remedy that ends every error message about a data directory.
///
/// All such advice is defined in this type so that all of it is tested: `DirectoryAdviceTests`
/// reproduces each case with real nodes and follows the advice. No advice destroys data, because
/// the operator's actual situation may differ from the diagnosed one.
package enum DirectoryAdvice: CaseIterable, Sendable, CustomStringConvertible {
  /// Another process has the directory open.
  case inUse
  /// The directory belongs to another node.
  case otherNode
  /// The directory was created with different settings, and its cluster has not been bootstrapped
  /// yet.
  case otherSettings
  /// The directory contains files that do not belong to kvnode.
  case notEmpty
  /// The identity file is missing or damaged.
  case lostIdentity
  /// The identity file, log and state in the directory do not belong together.
  case mixed
  case newerFormat
  case olderFormat
  /// The directory has lost data that the node had acknowledged as durable.
  case lostData
  /// The cluster has a different data directory registered for this node.
  case lostDisk
  /// The cluster is older than this node or its current disk, so the node has to join.
  case joins
  /// The directory has been replaced by another directory.
  case replaced
  /// The directory is an older copy, or another process is running on a copy of it.
  case wentBack
  /// The directory is fenced and may hold ap writes that no other node has.
  case setAside
  /// The cluster was bootstrapped without this node.
  case notAMember
  /// The directory belongs to a different cluster than the node's peers.
  case otherCluster
  /// The node is bootstrapping a single-node cluster.
  case clusterOfOne
  /// The directory already belongs to a cluster, but `--peers` describes a different cluster.
  case formed
  /// Nodes have lost their data directories before the cluster finished bootstrapping.
  case lostVotes

  package var description: String {
    switch self {
    case .inUse:
      "stop that process first; a node of another cluster needs another --data-dir"
    case .otherNode: "choose another --data-dir or --id"
    case .otherSettings:
      "start it with those again. If they were wrong, \(Self.startAnew)"
    case .notEmpty: "choose a new or an empty one with --data-dir"
    case .lostIdentity:
      "put the file 'identity' back, and that file alone, from a copy of any age. If the first "
        + "start of this node was interrupted, \(Self.startAnew). Else " + Self.lostData.description
    case .mixed:
      "put 'identity', 'log' and 'state' back as they were together when the node last stopped"
    case .newerFormat: "start the newer build again"
    // All nodes have to start empty, because a cluster rejects a single member that returns with an
    // empty directory.
    case .olderFormat:
      "start the older build again. To go on with this one, 'kvctl export' every keyspace with the "
        + "older build, start all nodes of the new build with empty data directories, and 'kvctl "
        + "import' there"
    case .lostData:
      "keep the directory; the other nodes go on without it, as long as they are a majority. Never "
        + "start the node on an older copy (an image of this very disk, made after the node "
        + "stopped, is none). To have all copies again, \(Self.replace)"
    case .lostDisk:
      "start it with the --data-dir that it had. If that disk is lost for good, \(Self.replace)"
    case .wentBack:
      "run the node once only, with the --data-dir that it had last. If that is lost, or refused "
        + "too, \(Self.replace)"
    case .setAside:
      "The directory is kept, and may hold writes at level 'one' that no other node has: 'kvnode "
        + "export --id ID --data-dir DIR --keyspace NAME' prints them, to be reviewed and given to "
        + "'kvctl import'"
    case .joins:
      "start it with --join HOST:PORT, the address of another node, and another --data-dir, an "
        + "empty one"
    case .replaced:
      "start the node with the --data-dir that has taken its place; if there is none yet, "
        + Self.joins.description
    case .notAMember:
      "to be one of those, give its --id and its --data-dir; to join them, an empty --data-dir and "
        + "--join HOST:PORT, the address of one of them; to form a cluster with this node, "
        + "start every node with an empty --data-dir and the same --peers"
    case .otherCluster: "check --peers and --data-dir"
    case .clusterOfOne:
      "If a cluster of several was meant: stop this node, move its data directory away, and start "
        + "it with --join HOST:PORT if that runs already, else every node with the same --peers, "
        + "such as --peers 1=127.0.0.1:7401,2=127.0.0.1:7402,3=127.0.0.1:7403"
    case .formed: "To form a new cluster, start every node with an empty --data-dir"
    case .lostVotes:
      "Start the nodes with those; if they are lost and this cluster has never served, stop all "
        + "nodes, move their data directories away, and start them again"
    }
  }

  /// Keeps the old directory, so that an operator who wrongly assumed it was empty can restore it.
  private static var startAnew: String {
    "move the directory away and start again; keep it until you have seen that nothing is missing, "
      + "and put it back where the cluster refuses the node without it"
  }

  private static var replace: String {
    "give the disk up with 'kvctl members replace ID', and start the node with another "
      + "--data-dir, an empty one, and --join HOST:PORT, the address of another node"
  }
}
