/// The limits that several modules enforce, such as a client and a node. Every other limit is in
/// the module that enforces it. Each comment gives the limited quantity, its unit, and the behavior
/// at the limit.
@usableFromInline
package enum Limits {
  /// Maximum bytes of a key and of a value. A request that exceeds either gets INVALID_ARGUMENT.
  @inlinable package static var keyBytes: Int { 4096 }
  @inlinable package static var valueBytes: Int { 1 << 20 }
  /// Maximum bytes of a stored row's key; more fails to decode. The rows of deadlines, sagas and
  /// histories embed a user's key, and a replaced record of a history adds the most.
  @inlinable package static var rowKeyBytes: Int { keyBytes + 15 }
  /// Maximum bytes of a command (key, value, expected value, headers); more fails to decode.
  @inlinable package static var commandBytes: Int { 2 * valueBytes + keyBytes + 1024 }
  /// Maximum bytes of a log entry's payload; more fails to decode. Only the effects of Redis
  /// commands exceed `commandBytes`, which was the limit before `ClusterVersion.third`.
  @inlinable package static var entryBytes: Int { 15 << 18 }
  /// Maximum number of ID ranges in a group's set of dropped keyspaces. A drop that needs another
  /// gets RESOURCE_EXHAUSTED. Each keyspace that is not yet deleted locally can split a range.
  @inlinable package static var droppedKeyspaceRanges: Int { 65_536 }
  /// Maximum number of nodes in a cluster. Adding another member is rejected.
  @inlinable package static var nodes: Int { 64 }
  /// Maximum bytes of a node's address or zone name. A longer one is rejected.
  @inlinable package static var addressBytes: Int { 256 }
  /// Maximum number of replicas listed for one group. A longer list fails to decode.
  @inlinable package static var replicasPerGroup: Int { 64 }
  /// Maximum number of partitions. A larger number is rejected.
  @inlinable package static var partitions: Int { 4096 }
  /// Maximum bytes of a frame. A larger frame closes the connection with a GOAWAY that explains
  /// why.
  @inlinable package static var frameBytes: Int { 4 << 20 }
  /// Maximum number of keys in one multi-get request to one node. A request with more is rejected.
  @inlinable package static var multiGetKeys: Int { 1024 }
  /// Maximum bytes of values in one multi-get reply from a node. More gets RESOURCE_EXHAUSTED.
  @inlinable package static var multiGetBytes: Int { 3 << 20 }
  /// Maximum records and bytes of a scan page. The first record is included regardless of its size.
  @inlinable package static var pageRecords: Int { 1024 }
  @inlinable package static var pageBytes: Int { 1 << 20 }
  /// Maximum bytes of a request's metadata value, except a causal context. More is rejected.
  @inlinable package static var metadataBytes: Int { 4096 }
  /// Maximum number of results kept per client and partition. Further mutations are rejected.
  @inlinable package static var resultsPerSession: Int { 1024 }
  /// Maximum milliseconds by which a client ID's timestamp may be ahead of both the leader's clock
  /// and the log's. Beyond this, the leader proposes nothing and sends a timestamp to use instead.
  @inlinable package static var creationAheadMilliseconds: UInt64 { 10_000 }
  /// Maximum bytes of one socket read. The remaining data is read by the next call.
  @inlinable package static var readBytes: Int { 256 << 10 }
  /// Maximum bytes of a gossip datagram. A larger datagram is ignored.
  @inlinable package static var datagramBytes: Int { 1400 }
  /// Maximum payload bytes of a data record. A larger one is a caller bug and stops the node.
  @inlinable package static var logDataBytes: Int { 4 << 20 }
  /// Maximum bytes of a saga with its inputs filled in, and of its ID. Larger ones are rejected.
  @inlinable package static var sagaPlanBytes: Int { 128 << 10 }
  @inlinable package static var sagaIDBytes: Int { 128 }
  /// Maximum size of a task's input and of a result's JSON text, and of the reason for a failure.
  @inlinable package static var taskDataBytes: Int { 8 << 10 }
  @inlinable package static var taskReasonBytes: Int { 1 << 10 }
  /// Maximum bytes of one entry between saga coordinator and participant. More fails to decode.
  @inlinable package static var sagaEntryBytes: Int { 512 << 10 }
  /// Maximum bytes of an existing value that a saga may change, because the old value is kept until
  /// the saga ends. A step that would change a larger value is rejected.
  @inlinable package static var sagaValueBytes: Int { 64 << 10 }
  /// Maximum number of running sagas per partition; further sagas are rejected. Stuck sagas, which
  /// wait for an operator, do not count, but the total is capped at twice this number.
  @inlinable package static var liveSagas: Int { 1024 }
}
