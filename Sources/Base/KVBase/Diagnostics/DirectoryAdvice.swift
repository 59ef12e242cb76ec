/// What a person can do about a data directory: the end of every message about one.
///
/// All such advice stands here, so that none is given that was not tried: `DirectoryAdviceTests`
/// brings each case about with real nodes, and does what it says. None destroys anything: a message
/// may be read by someone whose case is another one.
package enum DirectoryAdvice: CaseIterable, Sendable, CustomStringConvertible {
  /// Another process has it open.
  case inUse
  /// It is another node's.
  case otherNode
  /// It was made with other settings, and no cluster has been formed there yet.
  case otherSettings
  /// It holds what is not kvnode's.
  case notEmpty
  /// Its identity file is gone or damaged.
  case lostIdentity
  /// Its parts do not belong together.
  case mixed
  case newerFormat
  case olderFormat
  /// It has lost something that the node had promised to keep.
  case lostData
  /// The cluster knows the node with another one.
  case lostDisk
  /// The cluster was there before the node, or before the disk that it has now.
  case joins
  /// Another one has taken its place.
  case replaced
  /// It is an older copy, or another process runs on a copy of it.
  case wentBack
  /// It is fenced, and may hold writes of ap keyspaces that no other node has.
  case setAside
  /// The cluster was formed without the node.
  case notAMember
  /// It is of another cluster than the nodes that it meets.
  case otherCluster
  /// A cluster of one node is being formed there.
  case clusterOfOne
  /// It belongs to a cluster, and `--peers` names another one.
  case formed
  /// Nodes of a cluster that has not been formed yet have lost theirs.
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
    // One node alone with an empty directory is refused by the cluster that it was a member of.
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

  /// Whoever took a good directory for one that holds nothing gets it back.
  private static var startAnew: String {
    "move the directory away and start again; keep it until you have seen that nothing is missing, "
      + "and put it back where the cluster refuses the node without it"
  }

  private static var replace: String {
    "give the disk up with 'kvctl members replace ID', and start the node with another "
      + "--data-dir, an empty one, and --join HOST:PORT, the address of another node"
  }
}
