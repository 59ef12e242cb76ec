package import KVBase

/// A node's data directory: `identity`, `LOCK`, `announcement`, `history`, `log/`, `state/`. What
/// does not belong to this node is refused before anything is written.
package struct DataDirectory {
  package let path: String
  package var identity: Identity
  /// Made by this start.
  package let isNew: Bool
  private let lock: Int32

  /// Locks the directory for this process, and makes it where there is none. `difference` says with
  /// which settings a directory of another creation digest was made, where that is known.
  package static func open(
    _ path: String, node: NodeID, creationDigest: UInt64, incarnation: @autoclosure () -> UInt64,
    difference: (_ recordedDigest: UInt64) -> String? = { _ in nil }
  ) throws(StorageError) -> DataDirectory {
    let file = path + "/identity"
    let found = try Files.read(file, limit: 4096)
    let holdsData = Files.exists(path + "/log") || Files.exists(path + "/state")
    if found == nil, holdsData {
      throw .damaged(
        "\(path) holds a log or a state but no identity: \(DirectoryAdvice.lostIdentity)")
    }
    // A file of that name alone may be anybody's.
    if let found, holdsData || IdentityFormat.isMarked(found) {
      let identity = try IdentityFormat.decode(found, file: file)
      guard identity.node == node else {
        throw .foreign(
          "\(path) belongs to node \(identity.node.rawValue), and this is node \(node.rawValue): "
            + "\(DirectoryAdvice.otherNode)")
      }
      // Once the cluster is formed, its map says what it is, whatever the flags say.
      guard identity.clusterID != 0 || identity.creationDigest == creationDigest else {
        throw .foreign(
          "\(path) was made by a start with "
            + (difference(identity.creationDigest)
              ?? "other --peers ids, --partitions, --replication, --zones or --mode")
            + ", and no cluster has been formed there yet: \(DirectoryAdvice.otherSettings)")
      }
      return DataDirectory(
        path: path, identity: identity, isNew: false, lock: try acquireLock(path))
    }
    // What an interrupted first start leaves, and what a file system keeps in its root.
    let stranger = try Files.names(in: path).first { !["LOCK", "lost+found"].contains($0) }
    if let stranger {
      throw .foreign(
        "\(path) is not empty and no data directory of kvnode (it holds \(stranger)): "
          + "\(DirectoryAdvice.notEmpty)")
    }
    try Files.makeDirectory(path)
    let lock = try acquireLock(path)
    let identity = Identity(
      node: node, clusterID: 0, creationDigest: creationDigest, incarnation: incarnation())
    return DataDirectory(path: path, identity: identity, isNew: true, lock: lock)
  }

  /// Whether the directory is that of a node which knows its cluster.
  package static func hasJoined(_ path: String) -> Bool {
    guard let found = try? Files.read(path + "/identity", limit: 4096),
      let identity = try? IdentityFormat.decode(found, file: path)
    else { return false }
    return identity.clusterID != 0
  }

  /// Whether there is something in the directory, and no node has put it there.
  package static func isForeign(_ path: String) -> Bool {
    guard let names = try? Files.names(in: path), !names.contains("identity") else { return false }
    return names.contains { !["LOCK", "lost+found"].contains($0) }
  }

  /// Throws where the directory can't be made or written, or is in use.
  package static func checkAccess(_ path: String) throws(StorageError) {
    try Files.makeDirectory(path)
    Files.unlock(try acquireLock(path))
  }

  private static func acquireLock(_ path: String) throws(StorageError) -> Int32 {
    guard let lock = try Files.lock(path + "/LOCK") else {
      throw .foreign("\(path) is in use by another kvnode: \(DirectoryAdvice.inUse)")
    }
    return lock
  }

  /// Writes the identity of a new directory: the last step of making one, so that a directory with
  /// an identity is whole.
  package func commit() throws(StorageError) {
    try Files.replace("identity", in: path, with: IdentityFormat.encode(identity))
  }

  /// Remembers the cluster's id, once it is known.
  package mutating func setClusterID(_ id: UInt64) throws(StorageError) {
    identity.clusterID = id
    try Files.replace("identity", in: path, with: IdentityFormat.encode(identity))
  }

  // MARK: Announcements

  /// The highest number under which the node may have announced itself to the failure detectors of
  /// others. 0 where none is known: they tell the node then what they remember.
  package func announcement() throws(StorageError) -> UInt64 {
    guard let bytes = try Files.read(path + "/announcement", limit: 64), bytes.count == 16 else {
      return 0
    }
    let all = Bytes(bytes)
    return all.load(UInt64.self, at: 8) == XXH3.hash(all[0..<8]) ? all.load(UInt64.self, at: 0) : 0
  }

  /// The file `announcement`: u64 number, u64 XXH3-64 of it.
  package func setAnnouncement(_ number: UInt64) throws(StorageError) {
    var writer = ByteWriter()
    writer.append(number)
    writer.append(writer.checksum(from: 0))
    try Files.replace("announcement", in: path, with: writer.bytes)
  }

  package func release() { Files.unlock(lock) }
}
