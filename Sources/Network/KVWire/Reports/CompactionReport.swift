internal import KVBase

/// The state of a compaction of a node's whole state store. The client chooses its ID, and repeats
/// the request until the compaction has ended.
///
/// A node runs one compaction at a time, and remembers 16 results until it restarts. Any other ID
/// starts a compaction once none is running.
package struct CompactionReport: Hashable, Sendable {
  package var id: UInt64
  /// False while the compaction is running or waiting. The remaining fields are then empty.
  package var hasEnded: Bool
  /// The size of the store's files.
  package var bytesBefore: UInt64
  package var bytesAfter: UInt64
  /// The reason for a failure, or empty.
  package var problem: String

  package init(
    id: UInt64, hasEnded: Bool = false, bytesBefore: UInt64 = 0, bytesAfter: UInt64 = 0,
    problem: String = ""
  ) {
    self.id = id
    self.hasEnded = hasEnded
    self.bytesBefore = bytesBefore
    self.bytesAfter = bytesAfter
    self.problem = problem
  }

  /// Encoding: u64 ID, u8 has ended, u64 bytes before, u64 bytes after, problem (u16 length,
  /// bytes).
  func encode(into writer: inout ByteWriter) {
    writer.append(id)
    writer.append(hasEnded)
    writer.append(bytesBefore)
    writer.append(bytesAfter)
    writer.append(message: problem)
  }

  init(from reader: inout ByteReader) throws(WireError) {
    id = try reader.read(UInt64.self)
    hasEnded = try reader.readBool()
    bytesBefore = try reader.read(UInt64.self)
    bytesAfter = try reader.read(UInt64.self)
    problem = try reader.readMessage()
  }
}
