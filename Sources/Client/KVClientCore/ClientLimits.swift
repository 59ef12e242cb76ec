package import KVBase

/// The limits of the client library.
package enum ClientLimits {
  /// Maximum number of times that one call renews its client session. The call then fails.
  package static var sessionRenewals: UInt8 { 8 }
  /// Maximum time a closing client spends ending its sessions. A partition that was not reached
  /// keeps the session until it is evicted as least recently used.
  package static var sessionEndTimeout: TimeAmount { .milliseconds(500) }
  /// Maximum age of the cluster map with which a write at level `one` bypasses the preferred node.
  /// The write otherwise waits for that node's map.
  static var localMapAge: TimeAmount { .seconds(1) }
  /// A call that a busy node has refused is not sent again with less time left than this, or than a
  /// quarter of its timeout.
  static var shortestRetryTime: TimeAmount { .milliseconds(200) }
  /// Added to the timeout of an attempt. It lets a request cross two links of about 8 Mbit/s.
  static func transferTime(bytes: Int) -> TimeAmount { .milliseconds(32) * UInt64(bytes >> 14) }
  /// Maximum number of calls in progress per client. Further calls get RESOURCE_EXHAUSTED.
  package static var calls: Int { 65_536 }
  /// The lowest limit on a client's single-key calls in flight while the cluster is overloaded.
  /// Further calls are queued, and get RESOURCE_EXHAUSTED if they cannot start in time.
  package static var callsUnderOverload: Int { 64 }
  /// The same while nodes refuse the client's calls to shed load.
  package static var callsWhileShed: Int { 2 }
  /// Maximum number of a client's mutations queued for one group while `resultsPerSession` are in
  /// flight. Further mutations get RESOURCE_EXHAUSTED. The sum leaves room for a write from each of
  /// a port's 10,000 connections, which can share one client.
  package static var waitingMutations: Int { 9216 }
  /// Maximum number of unanswered requests per connection. The node is then treated as busy.
  package static var streamsPerConnection: Int { 16_384 }
  /// Maximum number of keys in one multi-get call, over all groups. More gets INVALID_ARGUMENT.
  package static var multiGetKeys: Int { 16_384 }
  /// Maximum number of page requests that one scan has in flight. Further requests wait.
  package static var scanFanOut: Int { 64 }
  /// The bytes of unreturned records up to which a scan enlarges its requests. A request limits
  /// only the number of records, so large records can exceed this, up to two pages per partition.
  package static var scanReadAheadBytes: Int { 16 << 20 }
  /// Maximum number of ap keys tracked for session consistency. The least recently used is dropped,
  /// and is then read at `quorum`.
  package static var sessionKeys: Int { 256 }
  /// Maximum number of nodes and endpoints per client. A map or route that adds more is not used.
  package static var peers: Int { 192 }
  /// Maximum number of endpoints that a client is created with. More gets INVALID_ARGUMENT.
  /// A client that knows this many peers adds no endpoints for the addresses of a host name.
  package static var endpoints: Int { 64 }
}
