/// The limits of the ap engine.
package enum APLimits {
  /// Maximum number of reads, and of writes not yet answered by all replicas, that one replica
  /// coordinates. Further requests get RESOURCE_EXHAUSTED.
  package static var operations: Int { 32_768 }
  /// Maximum rate of a scrub (a full comparison of a partition's replicas): records hashed per
  /// replica and bytes exchanged between replicas, per second. The scrub pauses to stay below both.
  package static var scrubRecordsPerSecond: UInt64 { 200_000 }
  package static var scrubBytesPerSecond: UInt64 { 32 << 20 }
  /// Maximum number of ap saga steps that a node coordinates at once. Others are retried later.
  package static var sagaWrites: Int { 1024 }
}
