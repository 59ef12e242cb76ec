internal import Glibc
package import KVBase

/// A node's data directory, which contains `identity`, `LOCK`, `announcement`, `history`,
/// `origin`, `committed`, `log/` and `state/`. `open` rejects a directory that does not belong to
/// this node before writing anything to it.
package struct DataDirectory {
  package let path: String
  package var identity: Identity
  /// Whether the data directory was created by this process, rather than found on disk.
  package let isNew: Bool
  private let lock: Int32

  /// Locks the directory for this process, creating it if necessary.
  ///
  /// - Parameters:
  ///   - creationDigest: A hash of the cluster settings that the node was started with.
  ///   - difference: Called for the error message if the directory was created with other settings.
  ///     Returns a description of those settings, or `nil` if they are unknown.
  package static func open(
    _ path: String, node: NodeID, creationDigest: UInt64, directoryID: @autoclosure () -> UInt64,
    difference: (_ recordedDigest: UInt64) -> String? = { _ in nil }
  ) throws(StorageError) -> DataDirectory {
    try checkLogLink(path)
    let file = path + "/identity"
    let found = try Files.read(file, limit: 4096)
    let holdsData =
      Files.exists(path + "/state") || Files.exists(path + "/log") && !hasPreparedLog(path)
    if found == nil, holdsData {
      throw .damaged(
        "\(path) contains a log or state but no identity file: \(DirectoryAdvice.lostIdentity)")
    }
    // A file named `identity` could belong to another program, so also require node data or the
    // magic number.
    if let found, holdsData || IdentityFormat.hasMagic(found) {
      let identity = try IdentityFormat.decode(found, file: file)
      guard identity.node == node else {
        throw .foreign(
          "\(path) belongs to node \(identity.node.rawValue), but this is node \(node.rawValue): "
            + "\(DirectoryAdvice.otherNode)")
      }
      // The cluster settings in the flags must match only until bootstrap. After that, the cluster
      // map defines them and the flags are ignored.
      guard identity.clusterID != 0 || identity.creationDigest == creationDigest else {
        throw .foreign(
          "\(path) was created with "
            + (difference(identity.creationDigest)
              ?? "different --peers IDs, --partitions, --replication, --zones or --mode")
            + ", and its cluster has not been bootstrapped yet: \(DirectoryAdvice.otherSettings)")
      }
      return DataDirectory(
        path: path, identity: identity, isNew: false, lock: try acquireLock(path))
    }
    if let foreignName = try foreignNames(in: path).first {
      throw .foreign(
        "\(path) is not empty and is not a kvnode data directory (it contains \(foreignName)): "
          + "\(DirectoryAdvice.notEmpty)")
    }
    try Files.makeDirectory(path)
    let lock = try acquireLock(path)
    let identity = Identity(
      node: node, clusterID: 0, creationDigest: creationDigest, directoryID: directoryID())
    return DataDirectory(path: path, identity: identity, isNew: true, lock: lock)
  }

  /// Returns `nil` if the identity file is missing or cannot be read.
  package static func identity(in path: String) -> Identity? {
    guard let found = try? Files.read(path + "/identity", limit: 4096) else { return nil }
    return try? IdentityFormat.decode(found, file: path)
  }

  /// Whether `path` is the data directory of a node that has recorded its cluster ID.
  package static func hasJoined(_ path: String) -> Bool {
    identity(in: path).map { $0.clusterID != 0 } ?? false
  }

  /// Whether the directory has certainly lost its identity file.
  package static func isGone(_ path: String) -> Bool {
    !Files.exists(path + "/identity") && errno == ENOENT
  }

  /// Whether the directory contains files but no identity file.
  package static func isForeign(_ path: String) -> Bool {
    guard let names = try? foreignNames(in: path) else { return false }
    return !names.isEmpty && !names.contains("identity")
  }

  /// Returns the entries that a new data directory must not have. It may have `LOCK`, which an
  /// interrupted first start leaves behind, and `lost+found`, which is in the root of a file
  /// system. A ballast holds no data.
  private static func foreignNames(in path: String) throws(StorageError) -> [String] {
    let allowed = ["LOCK", "lost+found", Ballast.name] + (hasPreparedLog(path) ? ["log"] : [])
    return try Files.names(in: path).filter { !allowed.contains($0) }
  }

  /// Whether `log` is an empty directory, such as a mount point or a link to another disk. A
  /// dangling link counts too, and `checkLogLink` reports it.
  private static func hasPreparedLog(_ path: String) -> Bool {
    guard Files.exists(path + "/log"), let names = try? Files.names(in: path + "/log") else {
      return Files.missingTarget(ofLink: path + "/log") != nil
    }
    return names.allSatisfy { $0 == "lost+found" }
  }

  private static func checkLogLink(_ path: String) throws(StorageError) {
    guard let target = Files.missingTarget(ofLink: path + "/log") else { return }
    throw .io(
      "\(path)/log is a link to \(target), which does not exist: \(DirectoryAdvice.unmountedLog)")
  }

  /// Throws if the directory cannot be created, is not writable, or is in use.
  package static func checkAccess(_ path: String) throws(StorageError) {
    try checkLogLink(path)
    try Files.makeDirectory(path)
    Files.unlock(try acquireLock(path))
  }

  private static func acquireLock(_ path: String) throws(StorageError) -> Int32 {
    guard let lock = try Files.lock(path + "/LOCK") else {
      throw .foreign("\(path) is in use by another kvnode: \(DirectoryAdvice.inUse)")
    }
    return lock
  }

  /// Writes the identity file. This is the last step of creating a data directory, so a directory
  /// with an identity file is always complete.
  package func commit() throws(StorageError) {
    try Files.replace("identity", in: path, with: IdentityFormat.encode(identity))
  }

  /// Stores the cluster's ID and version in the identity file once the node has learned them.
  package mutating func setClusterID(_ id: UInt64, version: ClusterVersion = .first)
    throws(StorageError)
  {
    identity.clusterID = id
    identity.version = version
    try commit()
  }

  // MARK: Upgrade hold

  /// Whether the empty file `upgrade-hold` exists. Builds without upgrades ignore that file.
  package var holdsUpgrade: Bool { Files.exists(path + "/upgrade-hold") }

  package func save(upgradeHold isHeld: Bool) throws(StorageError) {
    if isHeld { return try Files.replace("upgrade-hold", in: path, with: []) }
    try Files.remove("upgrade-hold", in: path)
  }

  // MARK: Gossip incarnation number

  /// Returns the highest incarnation number that this node may have gossiped. Returns 0 if the file
  /// is missing or damaged; the node then learns its last number from its peers.
  package func incarnation() throws(StorageError) -> UInt64 {
    guard let bytes = try Files.read(path + "/announcement", limit: 64), bytes.count == 16 else {
      return 0
    }
    let all = Bytes(bytes)
    return all.load(UInt64.self, at: 8) == XXH3.hash(all[0..<8]) ? all.load(UInt64.self, at: 0) : 0
  }

  /// Durably stores the incarnation number in the file `announcement`: u64 number, u64 XXH3-64 of
  /// the number.
  package func save(incarnation number: UInt64) throws(StorageError) {
    var writer = ByteWriter()
    writer.append(number)
    writer.append(writer.checksum(from: 0))
    try Files.replace("announcement", in: path, with: writer.bytes)
  }

  package func release() { Files.unlock(lock) }
}
