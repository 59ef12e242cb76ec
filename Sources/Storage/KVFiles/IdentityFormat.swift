package import KVBase

/// Identifies the owner of a data directory. It is stored in a small file that is checked before
/// anything else is opened.
package struct Identity: Hashable, Sendable {
  package var node: NodeID
  /// 0 until the node has learned the cluster ID.
  package var clusterID: UInt64
  /// A hash of the settings that the cluster is created with: node IDs, zones, partition count,
  /// replication factor and default keyspace mode.
  package var creationDigest: UInt64
  /// The data directory ID, chosen at random when the directory is created.
  package var directoryID: UInt64
  /// The newest cluster version whose formats the directory may contain.
  package var version = ClusterVersion.first

  package init(node: NodeID, clusterID: UInt64, creationDigest: UInt64, directoryID: UInt64) {
    self.node = node
    self.clusterID = clusterID
    self.creationDigest = creationDigest
    self.directoryID = directoryID
  }
}

/// Format of the file `identity`: u64 magic "KVNODEID", u32 format, u32 node, u64 cluster, u64
/// creation digest, u64 data directory ID, u64 XXH3-64 of all preceding bytes. The format number is
/// the directory's cluster version, so that a build refuses a directory that it cannot read.
package enum IdentityFormat {
  package static let magic: UInt64 = 0x4B56_4E4F_4445_4944
  /// The newest format that this build reads.
  package static let version = UInt32(ClusterVersion.newest.rawValue)
  static let size = 48

  package static func encode(_ identity: Identity) -> [UInt8] {
    var writer = ByteWriter(capacity: size)
    writer.append(magic)
    writer.append(UInt32(identity.version.rawValue))
    writer.append(identity.node.rawValue)
    writer.append(identity.clusterID)
    writer.append(identity.creationDigest)
    writer.append(identity.directoryID)
    writer.append(writer.checksum(from: 0))
    return writer.bytes
  }

  /// Whether the bytes start with the identity file's magic number, regardless of the format
  /// version.
  static func hasMagic(_ bytes: [UInt8]) -> Bool {
    var reader = ByteReader(Bytes(bytes))
    return (try? reader.read(UInt64.self)) == magic
  }

  package static func decode(_ bytes: [UInt8], file: String) throws(StorageError) -> Identity {
    var reader = ByteReader(Bytes(bytes))
    do throws(WireError) {
      guard try reader.read(UInt64.self) == magic else {
        throw WireError.invalid("identity")
      }
      let format = try reader.read(UInt32.self)
      guard let known = ClusterVersion(rawValue: UInt16(clamping: format)) else {
        throw WireError.unknownValue(what: "identity format", value: UInt64(format))
      }
      let node = NodeID(try reader.read(UInt32.self))
      let clusterID = try reader.read(UInt64.self)
      let creationDigest = try reader.read(UInt64.self)
      let directoryID = try reader.read(UInt64.self)
      let checksum = try reader.read(UInt64.self)
      try reader.finish()
      guard checksum == XXH3.hash(Bytes(bytes)[0..<size - 8]) else {
        throw .checksum(expected: checksum, found: 0)
      }
      var identity = Identity(
        node: node, clusterID: clusterID, creationDigest: creationDigest, directoryID: directoryID)
      identity.version = known
      return identity
    } catch {
      switch error {
      case .unknownValue(_, let format):
        throw .foreign(
          format > UInt64(version)
            ? "\(file) was written in format \(format) by a newer build, and this build reads "
              + "formats up to \(version): \(DirectoryAdvice.newerFormat)"
            : "\(file) was written in format \(format) by an older build, and this build reads "
              + "formats 1 to \(version): \(DirectoryAdvice.olderFormat)")
      default:
        throw .damaged("\(file) is damaged (\(error)): \(DirectoryAdvice.lostIdentity)")
      }
    }
  }
}
