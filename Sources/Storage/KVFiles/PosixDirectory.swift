internal import Glibc
package import KVBase
internal import KVLog

/// The directory of a log on a real disk.
package final class PosixDirectory: SegmentDirectory {
  package let path: String
  private let handle: FileHandle
  private let isReadOnly: Bool

  /// Opens the directory and locks it against other processes for the lifetime of this object.
  /// Several read-only users can share the lock.
  package init(_ path: String, isReadOnly: Bool = false) throws(StorageError) {
    self.isReadOnly = isReadOnly
    let opened = unsafe Glibc.open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard opened >= 0 else { throw systemError("cannot open directory \(path)") }
    handle = FileHandle(opened)
    self.path = path
    guard flock(opened, (isReadOnly ? LOCK_SH : LOCK_EX) | LOCK_NB) == 0 else {
      if errno == EWOULDBLOCK {
        throw .io("\(path) is in use by another process: \(DirectoryAdvice.inUse)")
      }
      throw systemError("cannot lock \(path)")
    }
  }

  // `Files.unlock` explains why closing the handle is not enough.
  deinit { flock(handle.descriptor, LOCK_UN) }

  /// Gives only the owner access to the directory. A directory of another user, such as a mount
  /// point, or on a file system without permissions stays as it is.
  package func makePrivate() { fchmod(handle.descriptor, 0o700) }

  package func list() throws(StorageError) -> [String] {
    // Use a separate descriptor, because `fdopendir` takes ownership of it and moves its offset.
    let copy = unsafe openat(handle.descriptor, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard copy >= 0 else { throw systemError("cannot open directory \(path)") }
    guard let stream = unsafe fdopendir(copy) else {
      close(copy)
      throw systemError("cannot read directory \(path)")
    }
    defer { unsafe closedir(stream) }
    var names: [String] = []
    errno = 0
    while let entry = unsafe readdir(stream) {
      let name = unsafe withUnsafeBytes(of: &entry.pointee.d_name) {
        unsafe String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
      }
      if name != "." && name != ".." { names.append(name) }
      errno = 0
    }
    guard errno == 0 else { throw systemError("cannot read directory \(path)") }
    return names.sorted()
  }

  package func open(_ name: String) throws(StorageError) -> PosixFile {
    let opened = unsafe openat(
      handle.descriptor, name, (isReadOnly ? O_RDONLY : O_RDWR) | O_CLOEXEC)
    guard opened >= 0 else { throw systemError("cannot open \(path)/\(name)") }
    return PosixFile(FileHandle(opened), path: "\(path)/\(name)")
  }

  package func create(_ name: String, size: Int) throws(StorageError) -> PosixFile {
    try create(name, size: size, syncsEachMiB: false)
  }

  /// Syncs each MiB, so that a concurrent sync of the active segment need not wait for all of them.
  package func createGently(_ name: String, size: Int) throws(StorageError) -> PosixFile {
    try create(name, size: size, syncsEachMiB: true)
  }

  /// Fills the file by writing zeros instead of only reserving space, so that a later `fdatasync`
  /// has no blocks to allocate.
  private func create(_ name: String, size: Int, syncsEachMiB: Bool) throws(StorageError)
    -> PosixFile
  {
    let opened = unsafe openat(
      handle.descriptor, name, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
    guard opened >= 0 else { throw systemError("cannot create \(path)/\(name)") }
    let file = PosixFile(FileHandle(opened), path: "\(path)/\(name)")
    let chunk = [UInt8](repeating: 0, count: min(size, 1 << 20))
    var offset = 0
    while offset < size {
      let count = min(chunk.count, size - offset)
      try file.write(count == chunk.count ? chunk : Array(chunk.prefix(count)), at: offset)
      offset += count
      if syncsEachMiB, offset < size { try file.syncAll() }
    }
    try file.syncAll()
    return file
  }

  package func rename(_ name: String, to newName: String) throws(StorageError) {
    guard unsafe renameat(handle.descriptor, name, handle.descriptor, newName) == 0 else {
      throw systemError("cannot rename \(path)/\(name) to \(newName)")
    }
  }

  package func remove(_ name: String) throws(StorageError) {
    guard unsafe unlinkat(handle.descriptor, name, 0) == 0 else {
      throw systemError("cannot remove \(path)/\(name)")
    }
  }

  package func sync() throws(StorageError) {
    guard PosixCalls.succeeds({ fsync(handle.descriptor) }) else {
      throw systemError("cannot sync directory \(path)")
    }
  }
}
