package import KVBase

/// The disk usage of a node's replicas, and the rate at which the node receives new replicas.
package struct ReplicaReport: Hashable, Sendable {
  /// Estimated size of each partition, cp and ap data combined. Counts only data that has been
  /// flushed to files.
  package var partitionBytes: [UInt64]
  /// Free space on the file system that holds the data directory.
  package var freeBytes: UInt64
  /// Bytes of snapshots and ap replica copies received since the node started.
  package var receivedBytes: UInt64
  /// The current rate limit for receiving replicas: the limit in the cluster map, or less if the
  /// node is busy or was busy recently.
  package var bytesPerSecond: UInt64

  package init(
    partitionBytes: [UInt64] = [], freeBytes: UInt64 = 0, receivedBytes: UInt64 = 0,
    bytesPerSecond: UInt64 = 0
  ) {
    self.partitionBytes = partitionBytes
    self.freeBytes = freeBytes
    self.receivedBytes = receivedBytes
    self.bytesPerSecond = bytesPerSecond
  }

  package func bytes(of group: GroupID) -> UInt64 {
    let at = Int(group.rawValue) - 1
    return partitionBytes.indices.contains(at) ? partitionBytes[at] : 0
  }

  func encode(into writer: inout ByteWriter) {
    writer.append(UInt32(partitionBytes.count))
    for bytes in partitionBytes { writer.append(bytes) }
    writer.append(freeBytes)
    writer.append(receivedBytes)
    writer.append(bytesPerSecond)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    partitionBytes = []
    let count = try reader.readCount(limit: Limits.partitions, minimumSize: 8, what: "partitions")
    for _ in 0..<count { partitionBytes.append(try reader.read(UInt64.self)) }
    freeBytes = try reader.read(UInt64.self)
    receivedBytes = try reader.read(UInt64.self)
    bytesPerSecond = try reader.read(UInt64.self)
  }
}
