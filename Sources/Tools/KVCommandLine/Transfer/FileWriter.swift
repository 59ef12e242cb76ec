internal import Glibc

/// A buffered writer for a file or standard output that replaces files atomically.
///
/// Output goes to a temporary file in the same directory, which `commit` syncs and renames to the
/// target path. If `commit` is not called, the temporary file is removed and an existing file stays
/// unchanged. A path that is not a regular file, such as a pipe, is written directly.
package struct FileWriter: ~Copyable {
  private let descriptor: Int32
  /// The name of the output in error messages.
  private let name: String
  private var buffer: [UInt8] = []
  /// The temporary file and its target path. `nil` after the rename, or if the output is written
  /// directly.
  private var replacement: (temporary: String, path: String)?

  /// Opens `path` for writing. The path `-` means standard output.
  package init(path: String) throws(FileError) {
    name = path == "-" ? "standard output" : path
    guard path != "-" else {
      descriptor = STDOUT_FILENO
      return
    }
    var information = stat()
    let exists = unsafe stat(path, &information) == 0
    let isFile = information.st_mode & S_IFMT == S_IFREG
    // Preserve the permissions of an existing file.
    let mode = exists && isFile ? information.st_mode & 0o777 : 0o644
    guard !exists || isFile else {
      let opened = unsafe open(path, O_WRONLY | O_CLOEXEC)
      guard opened >= 0 else { throw FileError("opened", path, errno) }
      descriptor = opened
      return
    }
    // If the path is a symbolic link to an existing file, replace that file and keep the link.
    let target = exists ? Self.resolved(path) : path
    let temporary = "\(target).\(getpid()).part"
    let opened = unsafe open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, mode)
    guard opened >= 0 else { throw FileError("created", path, errno) }
    descriptor = opened
    if exists { fchmod(opened, mode) }
    replacement = (temporary, target)
  }

  private static func resolved(_ path: String) -> String {
    guard let found = unsafe realpath(path, nil) else { return path }
    defer { unsafe free(found) }
    return unsafe String(cString: found)
  }

  deinit {
    if descriptor != STDOUT_FILENO { close(descriptor) }
    if let replacement { unsafe unlink(replacement.temporary) }
  }

  /// The buffer size at which the output is flushed.
  private static let bufferBytes = 64 << 10

  package mutating func write(line: [UInt8]) throws(FileError) {
    buffer += line
    buffer.append(10)
    if buffer.count >= Self.bufferBytes { try flush() }
  }

  /// Flushes the output. If there is a temporary file, syncs it and renames it to the target path.
  package mutating func commit() throws(FileError) {
    try flush()
    guard let (temporary, path) = replacement else { return }
    guard fsync(descriptor) == 0 else { throw FileError("synced", name, errno) }
    guard unsafe rename(temporary, path) == 0 else { throw FileError("replaced", name, errno) }
    replacement = nil
  }

  private mutating func flush() throws(FileError) {
    var offset = 0
    while offset < buffer.count {
      let count = unsafe buffer.withUnsafeBytes {
        let remaining = unsafe UnsafeRawBufferPointer(rebasing: $0[offset...])
        return unsafe Glibc.write(descriptor, remaining.baseAddress, remaining.count)
      }
      guard count >= 0 else {
        if errno == EINTR { continue }
        throw FileError("written", name, errno)
      }
      offset += count
    }
    buffer.removeAll(keepingCapacity: true)
  }
}
