package import KVBase

/// Keeps a group from serving a keyspace that a restore is about to replace. Without it, a leader
/// with an outdated map would serve the old contents after the swap.
///
/// The fence ends when the group drops either keyspace, so the cluster map alone decides the
/// outcome. See Sources/Client/KVBackupClient/Restores/README.md.
package struct KeyspaceFence: Hashable, Sendable {
  package var keyspace: KeyspaceID
  /// The staged keyspace that is to replace it.
  package var successor: KeyspaceID
  /// Writes are always refused. Reads are served while the restore checks for records.
  package var refusesReads: Bool

  package init(_ keyspace: KeyspaceID, successor: KeyspaceID, refusesReads: Bool) {
    self.keyspace = keyspace
    self.successor = successor
    self.refusesReads = refusesReads
  }

  /// Encoding: u32 keyspace, u32 successor, u8 whether reads are refused.
  package func encode(into writer: inout ByteWriter) {
    writer.append(keyspace.rawValue)
    writer.append(successor.rawValue)
    writer.append(refusesReads)
  }

  package init(from reader: inout ByteReader) throws(WireError) {
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    successor = KeyspaceID(try reader.read(UInt32.self))
    refusesReads = try reader.readBool()
  }
}
