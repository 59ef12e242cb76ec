package import KVBase
package import KVLink
package import KVWire

/// The configuration of a `ClientCore`.
package struct ClientSettings: Sendable {
  package var endpoints: [Endpoint]
  package var software: String = ""
  /// The token to send in each HELLO. See `ClientCore.opened`.
  package var token: AccessToken?
  /// The node on which the client runs. If it has a replica or may hold the write, it gets the
  /// first attempt of each call that needs no leader, so that the call depends on no other node.
  package var preferredNode: NodeID?

  /// The connection settings. The reconnection back-off also determines how long the client avoids
  /// a node that has left a request unanswered.
  package var link: LinkSettings = .toServer
  /// How long to wait for a response before trying another replica, if the call may be resent. The
  /// timeout doubles with each retry of the same call, up to 8 times this value.
  package var attemptTimeout: TimeAmount = .milliseconds(800)
  /// Replaces `attemptTimeout` for scans, multi-gets and repairs.
  package var longAttemptTimeout: TimeAmount = .seconds(3)
  /// How long a call waits for a connection before trying another node. The connection attempt
  /// continues in the background. For calls to ap keyspaces, this value also replaces
  /// `noQuorumTimeout`.
  package var connectionWait: TimeAmount = .milliseconds(250)
  /// How long the first call waits for the other endpoints after one has revealed its cluster (see
  /// `EndpointComparison`). If `nil`, the client adopts the cluster of the first node it reaches.
  package var comparisonWait: TimeAmount? = .milliseconds(200)
  /// The initial delay after a call has tried all replicas without success. The delay doubles with
  /// each further pass, up to `longestBackoff`, with jitter.
  package var shortestBackoff: TimeAmount = .milliseconds(5)
  package var longestBackoff: TimeAmount = .milliseconds(200)
  /// The minimum time that a call must have run before it may fail early, ahead of its deadline,
  /// because its Raft group has no quorum. This is about two election timeouts. Calls to ap
  /// keyspaces use `connectionWait` instead.
  package var noQuorumTimeout: TimeAmount = .milliseconds(600)
  /// The minimum time from a successful internal fetch of the cluster map to the next internal
  /// fetch. A `map` call by the application is not delayed.
  package var mapInterval: TimeAmount = .milliseconds(20)
  /// A node's cluster map may lag, so a call refetches the map this many times before it reports
  /// that a keyspace does not exist.
  package static let mapRefetches = 3

  package init(endpoints: [Endpoint]) {
    self.endpoints = endpoints
  }
}
