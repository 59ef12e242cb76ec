package import KVBase

/// The gRPC status codes, with the same numbers.
@usableFromInline package enum StatusCode: UInt8, Sendable, CaseIterable {
  case ok = 0
  case cancelled = 1
  case unknown = 2
  case invalidArgument = 3
  case deadlineExceeded = 4
  case notFound = 5
  case alreadyExists = 6
  case permissionDenied = 7
  case resourceExhausted = 8
  case failedPrecondition = 9
  case aborted = 10
  case outOfRange = 11
  case unimplemented = 12
  case `internal` = 13
  case unavailable = 14
  case dataLoss = 15
  case unauthenticated = 16
}

/// The machine-readable reason why a request failed.
package enum Reason: UInt8, Sendable, CaseIterable {
  case none = 0
  /// Another replica is the leader. `leader` identifies it, if known.
  case notLeader = 1
  /// No leader is known yet; an election may be under way.
  case noLeader = 2
  /// Too few replicas are available. In a cp keyspace, the replica has not heard from a majority
  /// for two election timeouts. In an ap keyspace, too few replicas were reachable or responded in
  /// time, or the replica set changed during a read.
  case noQuorum = 3
  /// This node holds no replica of the group.
  case notReplica = 4
  /// The client has a newer cluster map than this node.
  case mapBehind = 5
  /// The request's deadline passed before the node started processing it, or while a cp read was
  /// waiting.
  case expired = 6
  /// A limit was reached; retry after `retryAfter`.
  case overloaded = 7
  case shuttingDown = 8
  case unknownKeyspace = 9
  /// The request was appended to the log, but then the node lost leadership. The request may still
  /// take effect.
  case leadershipLost = 10
  /// The keyspace's mode does not support this consistency level or operation.
  case wrongMode = 11
  case malformed = 12
  /// The replica's data is older than a `stale` read allows, or its age is unknown.
  case tooOld = 13
  /// The node is not serving yet. For example, it is waiting for its peers or for the cluster map,
  /// or is still checking its clock.
  case starting = 14
  /// The creation time in the client's ID is more than `Limits.creationAheadMilliseconds` ahead of
  /// the leader's current time. That time is the later of the leader's wall clock and the latest
  /// timestamp in the group's log. `Failure.renewAt` gives a creation time that the leader accepts
  /// for a new client ID.
  case createdAhead = 15
  /// A clock differs too much from the other nodes' clocks, so the timestamp of an ap write cannot
  /// be assigned or accepted.
  case clock = 16
  /// The user has exceeded a rate limit; retry after `retryAfter`.
  case rateLimited = 17
  /// The client can reach only nodes of another cluster than the one it has used. No node sends it.
  case otherCluster = 18
  /// No replica has the state that the earlier pages of a scan have read. No node sends it.
  case scanExpired = 19
}

/// The route to one group, according to the responding node's cluster map. It lets a client with an
/// older map reroute its request.
package struct GroupRoute: Hashable, Sendable {
  package struct Node: Hashable, Sendable {
    package var id: NodeID
    /// The node's `host:port`.
    package var address: String

    package init(id: NodeID, address: String) {
      self.id = id
      self.address = address
    }
  }

  package var group: GroupID
  /// The epoch of the group's replica set.
  package var epoch: Epoch
  /// The group's replicas, with the preferred leader first.
  package var replicas: [Node]

  package init(group: GroupID, epoch: Epoch, replicas: [Node]) {
    self.group = group
    self.epoch = epoch
    self.replicas = replicas
  }

  /// Encoding: u32 group, u64 epoch, u32 count; then for each replica a block: u32 node and address
  /// (u16 length, bytes).
  func encode(into writer: inout ByteWriter, _ layout: FieldLayout) {
    writer.append(group.rawValue)
    writer.append(epoch.rawValue)
    writer.append(blocks: replicas, layout) { replica, writer in
      writer.append(replica.id.rawValue)
      writer.append(short: replica.address)
    }
  }

  init(from reader: inout ByteReader, _ layout: FieldLayout) throws(WireError) {
    group = GroupID(try reader.read(UInt32.self))
    epoch = Epoch(try reader.read(UInt64.self))
    replicas = try reader.readBlocks(layout, limit: Limits.replicasPerGroup, what: "replicas") {
      (reader) throws(WireError) in
      let id = NodeID(try reader.read(UInt32.self))
      return Node(id: id, address: try reader.readText(limit: Limits.addressBytes, what: "address"))
    }
  }
}

/// An error response.
package struct Failure: Error, Hashable, Sendable {
  package var code: StatusCode
  package var reason: Reason
  /// True if the request has had no effect and never will, so that any kind of request is safe to
  /// retry.
  package var notStarted: Bool
  package var cause: FailureCause?
  /// The advice in `message` that a caller may have to adapt.
  package var remedy: Remedy?
  /// A human-readable description of what failed, why, and what to do about it.
  package var message: String
  package var leader: NodeID?
  /// How long to wait before retrying. Zero means no recommendation.
  package var retryAfter: TimeAmount
  /// The creation time to use for a new client ID, in milliseconds since 1970. A node sets it with
  /// the reason `createdAhead`. The client library also sets it if a group has rejected the
  /// client's session. Otherwise 0.
  package var renewAt: UInt64
  /// The group's current route, or `nil`. Set only with the reason `notReplica`.
  package var route: GroupRoute?

  package init(
    _ code: StatusCode, _ reason: Reason, notStarted: Bool, _ message: String,
    leader: NodeID? = nil, retryAfter: TimeAmount = .zero, renewAt: UInt64 = 0,
    route: GroupRoute? = nil, cause: FailureCause? = nil
  ) {
    self.code = code
    self.reason = reason
    self.notStarted = notStarted
    self.message = message
    self.leader = leader
    self.retryAfter = retryAfter
    self.renewAt = renewAt
    self.route = route
    self.cause = cause
  }

  /// Returns this failure with the remedy appended to its message.
  package func advising(_ remedy: Remedy?) -> Failure {
    guard let remedy else { return self }
    var failure = self
    failure.remedy = remedy
    failure.message += remedy.phrase
    return failure
  }

  package var messageWithoutRemedy: String { remedy?.removed(from: message) ?? message }
}
