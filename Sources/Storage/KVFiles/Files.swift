internal import Glibc
package import KVBase

/// File operations on a data directory. Errors name the operation and the path.
package enum Files {
  package static func exists(_ path: String) -> Bool { unsafe access(path, F_OK) == 0 }

  /// Returns the target of a symbolic link if that target does not exist, and otherwise `nil`.
  static func missingTarget(ofLink path: String) -> String? {
    guard !exists(path), errno == ENOENT else { return nil }
    var target = [CChar](repeating: 0, count: Int(PATH_MAX))
    let count = unsafe readlink(path, &target, Int(PATH_MAX))
    guard count > 0 else { return nil }
    return String(decoding: target.prefix(count).map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  /// Returns the sorted names in a directory, or an empty list if the directory does not exist.
  package static func names(in path: String) throws(StorageError) -> [String] {
    guard exists(path) else { return [] }
    guard let directory = unsafe opendir(path) else {
      throw systemError("cannot open directory \(path)")
    }
    defer { unsafe closedir(directory) }
    var names: [String] = []
    while let entry = unsafe readdir(directory) {
      let name = unsafe withUnsafePointer(to: &entry.pointee.d_name) {
        // readdir(3) guarantees that the name is NUL-terminated.
        unsafe String(cString: UnsafeRawPointer($0).assumingMemoryBound(to: CChar.self))
      }
      if name != ".", name != ".." { names.append(name) }
    }
    return names.sorted()
  }

  /// Creates a directory and any missing parents, and makes each new directory entry durable.
  /// Existing directories are not modified. If `path` already exists and its parent is readable,
  /// its entry is synced too, because the process that created it may have been interrupted before
  /// syncing (etcd#6378). Only the owner has access to a new directory.
  package static func makeDirectory(_ path: String) throws(StorageError) {
    try makeDirectory(path, syncing: syncDirectory)
  }

  static func makeDirectory(
    _ path: String, syncing sync: (String) throws(StorageError) -> Void
  ) throws(StorageError) {
    for partial in prefixes(of: path) where partial == path || !exists(partial) {
      let isMade = unsafe mkdir(partial, 0o700) == 0
      guard isMade || errno == EEXIST else {
        throw systemError("cannot create directory \(partial)")
      }
      let above = parent(of: partial)
      let isReadable = unsafe access(above, R_OK) == 0
      // If the directory already existed, this process may lack permission to read its parent.
      if isMade || isReadable { try sync(above) }
    }
  }

  /// Restricts a directory and its entries to their owner. An entry is unchanged if it belongs to
  /// another user, as a mount point may, or if its file system has no permissions.
  package static func makePrivate(directory: String) throws(StorageError) {
    for path in [directory] + (try names(in: directory)).map({ directory + "/" + $0 }) {
      var status = stat()
      guard unsafe stat(path, &status) == 0, status.st_mode & 0o077 != 0 else { continue }
      unsafe chmod(path, status.st_mode & 0o7700)
    }
  }

  /// Returns the ancestors of `path`, excluding the root, followed by `path` itself.
  private static func prefixes(of path: String) -> [String] {
    var result: [String] = []
    var prefix = ""
    for part in path.split(separator: "/") {
      prefix += prefix.isEmpty && !path.hasPrefix("/") ? part : "/" + part
      result.append(prefix)
    }
    if !result.isEmpty { result[result.count - 1] = path }
    return result
  }

  /// Returns the directory that contains the entry `path`. It is computed from the string, because
  /// `..` resolves to a different directory if `path` is a symbolic link.
  static func parent(of path: String) -> String {
    let parts = path.split(separator: "/")
    let above = parts.dropLast().joined(separator: "/")
    if path.hasPrefix("/") { return "/" + above }
    return above.isEmpty ? "." : above
  }

  /// Returns the first `limit` bytes of a small file, or `nil` if the file does not exist.
  package static func read(_ path: String, limit: Int) throws(StorageError) -> [UInt8]? {
    let opened = unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard opened >= 0 else {
      if errno == ENOENT { return nil }
      throw systemError("cannot open \(path)")
    }
    let handle = FileHandle(opened)
    var transfer = PosixCalls.Transfer()
    let bytes = unsafe [UInt8](unsafeUninitializedCapacity: limit) { buffer, filled in
      transfer = PosixCalls.transfer(limit) { done in
        unsafe Glibc.read(handle.descriptor, buffer.baseAddress?.advanced(by: done), limit - done)
      }
      filled = transfer.done
    }
    if let failure = transfer.failure { throw systemError("cannot read \(path)", failure) }
    return bytes
  }

  /// Replaces a file atomically and durably: writes and syncs a temporary file, renames it, and
  /// syncs the directory.
  package static func replace(
    _ name: String, in directory: String, with bytes: [UInt8]
  ) throws(StorageError) {
    let path = directory + "/" + name
    let temporary = path + ".new"
    try write(bytes, to: temporary, flags: O_CREAT | O_TRUNC, sync: fsync)
    guard unsafe rename(temporary, path) == 0 else {
      throw systemError("cannot rename \(temporary) to \(path)")
    }
    try syncDirectory(directory)
  }

  /// Durably overwrites a small file in place, or creates it. Unlike `replace`, this usually needs
  /// no commit of the file system's journal, which would delay other syncs. A crash can tear the
  /// file, so its contents need a checksum.
  package static func overwrite(
    _ name: String, in directory: String, with bytes: [UInt8]
  ) throws(StorageError) {
    let path = directory + "/" + name
    var file = stat()
    guard unsafe stat(path, &file) == 0, file.st_size == bytes.count else {
      return try replace(name, in: directory, with: bytes)
    }
    try write(bytes, to: path, flags: 0, sync: fdatasync)
  }

  /// Durably appends to an existing file.
  package static func append(
    _ bytes: [UInt8], to name: String, in directory: String
  ) throws(StorageError) {
    try write(bytes, to: directory + "/" + name, flags: O_APPEND, sync: fdatasync)
  }

  /// Durably removes a file, if it exists.
  package static func remove(_ name: String, in directory: String) throws(StorageError) {
    guard unsafe unlink(directory + "/" + name) == 0 || errno == ENOENT else {
      throw systemError("cannot remove \(directory)/\(name)")
    }
    try syncDirectory(directory)
  }

  private static func write(_ bytes: [UInt8], to path: String, flags: Int32, sync: (Int32) -> Int32)
    throws(StorageError)
  {
    let opened = unsafe open(path, O_WRONLY | O_CLOEXEC | flags, 0o600)
    guard opened >= 0 else { throw systemError("cannot create \(path)") }
    let handle = FileHandle(opened)
    let transfer = unsafe bytes.withUnsafeBytes { unsafe PosixCalls.write($0, to: opened) }
    guard transfer.done == bytes.count else {
      throw systemError("cannot write \(path)", transfer.failure ?? ENOSPC)
    }
    guard PosixCalls.succeeds({ sync(handle.descriptor) }) else {
      throw systemError("cannot sync \(path)")
    }
  }

  /// Makes a directory's entries durable.
  package static func syncDirectory(_ path: String) throws(StorageError) {
    let opened = unsafe open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard opened >= 0 else { throw systemError("cannot open directory \(path)") }
    let handle = FileHandle(opened)
    guard PosixCalls.succeeds({ fsync(handle.descriptor) }) else {
      throw systemError("cannot sync directory \(path)")
    }
  }

  /// Locks a file until `unlock` is called or the process exits. Returns `nil` if another process
  /// holds the lock.
  package static func lock(_ path: String) throws(StorageError) -> Int32? {
    let descriptor = unsafe open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { throw systemError("cannot open \(path)") }
    guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else {
      let isHeld = errno == EWOULDBLOCK
      let failure = systemError("cannot lock \(path)")
      _ = Glibc.close(descriptor)
      if isHeld { return nil }
      throw failure
    }
    return descriptor
  }

  /// Releases a lock and closes its descriptor. Closing alone would keep the lock while a new child
  /// process still shares the descriptor.
  package static func unlock(_ descriptor: Int32) {
    flock(descriptor, LOCK_UN)
    _ = Glibc.close(descriptor)
  }
}
