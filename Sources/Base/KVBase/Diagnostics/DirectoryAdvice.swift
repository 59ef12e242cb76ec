/// The remedy at the end of an error message or warning about a data directory.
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
  /// The directory was written by a development build between two releases.
  case olderFormat
  /// The directory needs a migration, and the flags do not describe its cluster.
  case migrationFlags
  /// A migration stopped because of an I/O error or a lack of disk space.
  case migrationFailed
  /// The directory is damaged, or has lost data that the node had acknowledged as durable.
  case lostData
  /// The log is on another disk, which is not mounted.
  case unmountedLog
  /// The cluster has a different data directory registered for this node.
  case lostDisk
  /// A group has no majority, and the disks of its unreachable replicas may be lost.
  case lostMajority
  /// The node, or its current disk, is new to an existing cluster, so it must start with `--join`.
  case joins
  /// The directory was declared lost. The node may already have a replacement directory.
  case replaced
  /// The directory is an older copy, or another process is running on a copy of it.
  case rolledBack
  /// The directory is fenced (banned from the cluster) and may hold ap writes that no other node
  /// has.
  case setAside
  /// The node is not a member of the cluster: it never joined, or it has left.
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
      "stop the other process first, or, to run both, give each its own --data-dir"
    case .otherNode: "choose another --data-dir or --id"
    case .otherSettings:
      "start the node with the original settings. If those were wrong, \(Self.startFresh)"
    case .notEmpty: "choose a new or empty directory with --data-dir"
    case .lostIdentity:
      "restore only the file 'identity' from a backup; the backup's age does not matter. If the "
        + "first start of this node was interrupted, \(Self.startFresh). If the first start "
        + "completed and there is no backup, " + Self.lostData.description
    case .mixed:
      "restore 'identity', 'log' and 'state' together, as they were when the node last stopped"
    case .newerFormat: "start the newer build again"
    // All nodes have to start empty, because a cluster rejects a single member that returns with an
    // empty directory.
    case .olderFormat:
      "start the older build again. To upgrade, run 'kvctl export' for every keyspace with the "
        + "older build, start all nodes of the new build with empty data directories, and run "
        + "'kvctl import'"
    case .migrationFlags:
      "start the node once with the --peers, --zones and --zone that it had, so that it can "
        + "migrate the directory"
    case .migrationFailed:
      "no data was lost. Free disk space or correct the error, and start this build again"
    case .lostData:
      "keep the data directory; the other nodes continue without this node as long as they are a "
        + "majority. Never start the node on an older copy of the directory. A disk image is safe "
        + "to use if it was taken after the node last stopped. To restore full replication, "
        + "\(Self.replaceOrRecover)"
    case .unmountedLog:
      "if 'log' is a mount point or a link to another disk, mount that disk or correct the link, "
        + "and start the node again"
    case .lostDisk:
      "start the node with its previous --data-dir. If that disk is permanently lost, "
        + "\(Self.replaceOrRecover)"
    case .lostMajority:
      "Start the unreachable nodes with their data directories. If a majority of a group's disks "
        + "is permanently lost, the disks cannot be replaced: stop all nodes, and build a new "
        + "cluster from the remaining directories with 'kvnode recover', or restore a backup"
    case .rolledBack:
      "run only one process for this node, with its most recent --data-dir (after a restore of "
        + "the whole cluster, the restored one). If that directory is lost or is also rejected, "
        + "\(Self.replaceOrRecover)"
    case .setAside:
      "The data directory is kept on disk. It may hold the only copy of writes made at "
        + "consistency level 'one'. To recover them, print them with "
        + "'kvnode export --id ID --data-dir DIR --keyspace NAME', review them, and "
        + "pass them to 'kvctl import'"
    case .joins:
      "start the node with a new, empty --data-dir and --join HOST:PORT (the address of another "
        + "node)"
    case .replaced:
      "if the node already has a replacement directory, pass that as --data-dir; otherwise "
        + Self.joins.description
    case .notAMember:
      "to run as an existing member, use that member's --id and --data-dir; to join the cluster, "
        + "use an empty --data-dir and --join HOST:PORT (the address of a member); to create a "
        + "cluster that includes this node, start every node with an empty --data-dir and the "
        + "same --peers"
    case .otherCluster: "check that --peers and --data-dir refer to the same cluster"
    case .clusterOfOne:
      "If you wanted a multi-node cluster, stop this node and move its data directory away. Then "
        + "start it with --join HOST:PORT if that cluster is already running; otherwise start "
        + "every node with the same --peers, "
        + "such as --peers 1=127.0.0.1:7401,2=127.0.0.1:7402,3=127.0.0.1:7403"
    case .formed: "To create a new cluster, start every node with an empty --data-dir"
    case .lostVotes:
      "Start the nodes with their original data directories. If those are lost and this cluster "
        + "has never served requests, stop all nodes, move their data directories away, and start "
        + "the nodes again"
    }
  }

  /// Advice to start with an empty directory. The old directory is kept, in case the operator is
  /// wrong in assuming that it holds no data.
  private static var startFresh: String {
    "move the directory away and start again. Keep the old directory until you have verified that "
      + "no data is missing, and put it back if the cluster rejects the node"
  }

  /// A node that gives this advice cannot tell how many other disks are lost.
  private static var replaceOrRecover: String {
    "\(replace). If a majority of the disks is lost, use 'kvnode recover' instead"
  }

  private static var replace: String {
    "declare the disk lost with 'kvctl members replace ID', then start the node with a new, empty "
      + "--data-dir and --join HOST:PORT (the address of another node)"
  }
}
