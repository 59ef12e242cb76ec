internal import CStatx
internal import Glibc
package import KVBase

/// The file `origin`, which reveals that a data directory is a copy.
///
/// The file records its own inode number and birth time, which no copy preserves. A node replaces
/// it at each start, so that an old version also stands out if it was copied over the current file.
///
/// Encoding: u8 1, u64 inode, u64 birth time, u64 version threshold, u64 XXH3-64 of these bytes.
package struct OriginFile {
  private static let name = "origin"
  private let directory: String
  /// Whether the directory was copied or marked as restored since the last start. A damaged file
  /// counts as a copy.
  package private(set) var isCopy = false
  /// See `NodeConfiguration.versionThreshold`.
  package var versionThreshold: UInt64 = 0

  /// A directory without the file is new or from an earlier release, and does not count as a copy.
  package init(in directory: String) throws(StorageError) {
    self.directory = directory
    let path = directory + "/" + Self.name
    guard let found = try Files.read(path, limit: 4096).map({ Bytes($0) }) else { return }
    guard found.count == 33, found.load(UInt64.self, at: 25) == XXH3.hash(found[0..<25]) else {
      isCopy = true
      return
    }
    let recorded = (found.load(UInt64.self, at: 1), found.load(UInt64.self, at: 9))
    versionThreshold = found.load(UInt64.self, at: 17)
    isCopy = recorded != Self.identity(of: path)
  }

  /// Replaces the file. With `asRestored`, the next start treats the directory as a copy.
  package func save(asRestored: Bool = false) throws(StorageError) {
    // `Files.replace` reuses this file, so its identity is known before its contents are written.
    let temporary = directory + "/" + Self.name + ".new"
    let descriptor = unsafe open(temporary, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
    if descriptor >= 0 {
      // The node must be able to read a file that root has written.
      var node = stat()
      if geteuid() == 0, unsafe stat(directory + "/identity", &node) == 0 {
        fchown(descriptor, node.st_uid, node.st_gid)
      }
      close(descriptor)
    }
    let (inode, birth) = asRestored ? (0, .max) : Self.identity(of: temporary)
    var writer = ByteWriter()
    writer.append(UInt8(1))
    for number in [inode, birth, versionThreshold] { writer.append(number) }
    writer.append(writer.checksum(from: 0))
    try Files.replace(Self.name, in: directory, with: writer.bytes)
  }

  private static func identity(of path: String) -> (inode: UInt64, birth: UInt64) {
    var inode: UInt = 0
    var birth: UInt = 0
    if unsafe statx_origin(path, &inode, &birth) == 0 { return (UInt64(inode), UInt64(birth)) }
    var status = stat()
    return (unsafe stat(path, &status) == 0 ? UInt64(status.st_ino) : 0, 0)
  }
}
