package import KVBase
internal import KVCommand
package import KVWire

/// Encodes replies in protocol 1. Its clients close the connection on any unknown kind or trailing
/// byte, so a reply that protocol 1 does not define becomes an error.
package enum Protocol1Reply {
  private enum Kind: UInt8 {
    case applied = 1
    case map = 5
    case status = 6
    case health = 7
  }

  /// Maximum bytes of a message that a protocol 1 client accepts. A longer one is truncated.
  private static let messageBytes = 1024
  /// The version of the cluster view, of the map inside it, and of the node report.
  private static let formatVersion: UInt8 = 1

  package static func encode(_ reply: Reply, into writer: inout ByteWriter) {
    switch reply {
    case .applied(let result, let receipt): encode(result, receipt, into: &writer)
    case .read(.record, _), .read(.records, _), .read(.page, _), .read(.keyspaceDropped, _):
      reply.encode(into: &writer)
    case .read(.tooLarge, _):
      let message = "the values of these keys exceed \(Limits.multiGetBytes >> 20) MiB: get fewer"
      encode(Failure(.resourceExhausted, .none, notStarted: true, message), into: &writer)
    case .map(let view): encode(view, into: &writer)
    case .admin(.status(let report)): encode(report, into: &writer)
    case .admin(.health(let report)):
      encodeHeader(.health, into: &writer)
      writer.append(report.node.rawValue)
      writer.append(report.groupsWithLeader)
      // The client compares the two counts, and would report a node without groups as ready.
      writer.append(max(report.groups, 1))
      writer.append(report.isShuttingDown)
    case .failed(let failure): encode(failure, into: &writer)
    default: encode(inexpressible, into: &writer)
    }
  }

  private static func encodeHeader(_ kind: Kind, into writer: inout ByteWriter) {
    writer.append(StatusCode.ok.rawValue)
    writer.append(false)
    writer.append(kind.rawValue)
  }

  // MARK: Errors

  private static let inexpressible = Failure(
    .unimplemented, .wrongMode, notStarted: false,
    "protocol 1 cannot express the reply to this request: upgrade the client")

  /// A rejection that the client reports without a retry. The reason `malformed` ends the call. The
  /// code is not FAILED_PRECONDITION, which the client reports as a failed condition of the write.
  private static func rejection(_ message: String) -> Failure {
    Failure(.aborted, .malformed, notStarted: true, message)
  }

  private static func encode(_ failure: Failure, into writer: inout ByteWriter) {
    // A protocol 1 client cannot adopt the creation time that the node recommends.
    let failure = failure.reason == .createdAhead ? rejection(failure.message) : failure
    let isKnown = failure.reason.rawValue <= Reason.starting.rawValue
    writer.append(failure.code.rawValue)
    writer.append(failure.notStarted)
    writer.append(isKnown ? failure.reason.rawValue : Reason.none.rawValue)
    writer.append(failure.leader?.rawValue ?? 0)
    writer.append(UInt32(clamping: failure.retryAfter.milliseconds))
    encode(message: failure.message, into: &writer)
  }

  static func encode(message: String, into writer: inout ByteWriter) {
    writer.append(short: Bytes(Array(message.utf8.prefix(messageBytes))))
  }

  // MARK: Results

  private static func encode(
    _ result: CommandResult, _ receipt: Receipt, into writer: inout ByteWriter
  ) {
    if let failure = failure(replacing: result) { return encode(failure, into: &writer) }
    encodeHeader(.applied, into: &writer)
    receipt.encode(into: &writer)
    switch result {
    case .sessionExpired: writer.append(UInt8(8))
    case .keyspace(let keyspace):
      writer.append(UInt8(12))
      encode(keyspace, into: &writer)
    case .keyspaceExists(let keyspace):
      writer.append(UInt8(13))
      encode(keyspace, into: &writer)
    default: result.encode(into: &writer)
    }
  }

  /// Returns the error that replaces a result, or `nil` if protocol 1 has that result.
  private static func failure(replacing result: CommandResult) -> Failure? {
    switch result {
    case .written, .deleted, .added, .conditionFailed, .outOfBounds, .notAnInteger,
      .keyspaceDropped, .sessionExpired, .sequenceTooLow, .tooManyUnacknowledged, .done, .keyspace,
      .keyspaceExists, .noSuchKeyspace, .tooManyKeyspaces, .invalidName:
      return nil
    case .createdAhead:
      // No session was created, so the same command succeeds once log time has caught up.
      return Failure(
        .resourceExhausted, .overloaded, notStarted: true,
        "too many clients have a clock that is ahead of the cluster's: correct the clock on the "
          + "client's machine")
    case .sequenceReused:
      return rejection("the client has already used this sequence number for another command")
    default:
      // A refusal, such as a saga's lock, is cached in the session, so a retry would repeat it.
      guard case .refused(let reason) = result.conclusion else { return inexpressible }
      return rejection(reason)
    }
  }

  private static func encode(_ keyspace: KeyspaceDescriptor, into writer: inout ByteWriter) {
    writer.append(keyspace.id.rawValue)
    writer.append(short: keyspace.name)
    writer.append(keyspace.mode.rawValue)
  }

  // MARK: Cluster map and node report

  private static func encode(_ view: ClusterView, into writer: inout ByteWriter) {
    let map = view.map
    encodeHeader(.map, into: &writer)
    writer.append(formatVersion)
    encodeMetaState(of: map, into: &writer)
    writer.append(UInt32(map.members.count))
    for member in map.members {
      writer.append(member.node.rawValue)
      writer.append(short: member.address)
      writer.append(short: member.zone)
    }
    writer.append(map.replication)
    // Protocol 1 has no replica set for the meta group. The client asks the five lowest node IDs,
    // which redirect it to the leader because every member has a meta group replica.
    writer.append(UInt32(map.partitions))
    for (group, set) in map.replicaSets.enumerated().dropFirst() {
      // A voter that a move adds may lead the group before the map shows the move as complete.
      let leader = map.preferredLeader(of: GroupID(UInt32(group)))
      var nodes = leader.map { [$0] } ?? []
      for voter in set.voters + set.incoming where !nodes.contains(voter.node) {
        nodes.append(voter.node)
      }
      encode(nodes, into: &writer)
    }
    encode(view.leaders, into: &writer)
  }

  private static func encodeMetaState(of map: ClusterMap, into writer: inout ByteWriter) {
    writer.append(formatVersion)
    writer.append(map.epoch.rawValue)
    writer.append(map.clusterID)
    writer.append(map.nextKeyspace.rawValue)
    writer.append(UInt32(map.keyspaces.count))
    for keyspace in map.keyspaces { encode(keyspace, into: &writer) }
    // The list of dropped keyspaces is empty. Clients do not use it, and it can exceed their limit.
    writer.append(UInt32(0))
    let registered = map.members.filter { $0.directoryID != 0 }
    writer.append(UInt32(registered.count))
    for member in registered {
      writer.append(member.node.rawValue)
      writer.append(member.directoryID)
      writer.append(short: member.address)
    }
  }

  private static func encode(_ nodes: [NodeID], into writer: inout ByteWriter) {
    writer.append(UInt32(nodes.count))
    for node in nodes { writer.append(node.rawValue) }
  }

  private static func encode(_ report: NodeReport, into writer: inout ByteWriter) {
    encodeHeader(.status, into: &writer)
    writer.append(formatVersion)
    writer.append(report.node.rawValue)
    writer.append(report.directoryID)
    writer.append(report.clusterID)
    writer.append(report.epoch.rawValue)
    writer.append(short: report.version)
    writer.append(report.uptimeMilliseconds)
    writer.append(report.logBytes)
    writer.append(report.stateBytes)
    writer.append(report.clientConnections)
    writer.append(UInt32(report.groups.count))
    for group in report.groups {
      writer.append(group.group.rawValue)
      writer.append(group.role.rawValue)
      writer.append(group.term.rawValue)
      writer.append(group.leader.rawValue)
      for index in [group.commit, group.applied, group.last, group.base] {
        writer.append(index.rawValue)
      }
      writer.append(group.digest)
    }
    writer.append(UInt32(report.peers.count))
    for peer in report.peers {
      writer.append(peer.node.rawValue)
      writer.append(peer.link == .connected)
      writer.append(peer.sinceMilliseconds)
    }
  }
}
