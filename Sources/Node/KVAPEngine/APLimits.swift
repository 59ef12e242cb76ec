/// The limits of the ap engine.
package enum APLimits {
  /// Maximum number of reads, and of writes not yet answered by all replicas, that one replica
  /// coordinates. Further requests get RESOURCE_EXHAUSTED.
  package static var operations: Int { 32_768 }
  /// Maximum bytes of a key's siblings. Writes are checked against `siblingBytes(ofReplicas:)`.
  package static var siblingBytes: Int { 1 << 20 }
  /// Maximum bytes of a key's siblings after all replicas have merged them. Replicas that are cut
  /// off from each other accept writes independently, so each may accept only an equal share.
  package static var mergedSiblingBytes: Int { 3 << 20 }
  package static func siblingBytes(ofReplicas count: Int) -> Int {
    min(siblingBytes, mergedSiblingBytes / count)
  }
  /// Maximum rate of a scrub (a full comparison of a partition's replicas): records hashed per
  /// replica and bytes exchanged between replicas, per second. The scrub pauses to stay below both.
  package static var scrubRecordsPerSecond: UInt64 { 200_000 }
  package static var scrubBytesPerSecond: UInt64 { 32 << 20 }
  /// Maximum number of ap saga steps that a node coordinates at once. Others are retried later.
  package static var sagaWrites: Int { 1024 }
}
