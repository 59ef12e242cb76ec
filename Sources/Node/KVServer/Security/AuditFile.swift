internal import Glibc
internal import KVBase

/// The `--audit-log` file. Unlike a `LineFile`, it removes a partially written line, so that every
/// line is valid JSON.
final class AuditFile {
  private let path: String
  private var descriptor: Int32

  init(path: String) throws(StorageError) {
    descriptor = try Self.open(path)
    self.path = path
  }

  deinit { close(descriptor) }

  /// Checks that the file could be opened. Does not create it, because it may be in the data
  /// directory, which must stay empty until the node initializes it.
  static func checkAccess(_ path: String, dataDirectory: String) throws(StorageError) {
    let action = "cannot open audit log \(path)"
    if unsafe access(path + "/", F_OK) == 0 { throw error(action, EISDIR) }
    if unsafe access(path, W_OK) == 0 { return }
    guard errno == ENOENT else { throw error(action, errno) }
    let parent = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
    if unsafe access(parent, W_OK | X_OK) == 0 { return }
    let code = errno
    if code == ENOENT, (dataDirectory + "/").hasPrefix(parent) { return }
    throw error(action, code)
  }

  /// Opens the path again. Keeps the previous file if that fails.
  func reopen() throws(StorageError) {
    let opened = try Self.open(path)
    close(descriptor)
    descriptor = opened
  }

  /// Appends `line` and a line feed. Tests replace `write` to simulate a full disk.
  func append(
    _ line: String,
    write: (Int32, [UInt8]) -> Int = { unsafe Glibc.write($0, $1, $1.count) }
  ) throws(StorageError) {
    let bytes = Array((line + "\n").utf8)
    var done = 0
    while done < bytes.count {
      let count = write(descriptor, Array(bytes[done...]))
      let code = count < 0 ? errno : EIO
      if count > 0 {
        done += count
      } else if code != EINTR {
        if done > 0 { removePartialLine(length: done) }
        throw Self.error("cannot write to \(path)", code)
      }
    }
  }

  private func removePartialLine(length: Int) {
    let end = lseek(descriptor, 0, SEEK_END)
    if end >= length, ftruncate(descriptor, end - length) == 0 { return }
    // A pipe or an append-only file cannot be truncated, so try to terminate the line instead.
    _ = unsafe Glibc.write(descriptor, "\n", 1)
  }

  private static func open(_ path: String) throws(StorageError) -> Int32 {
    let opened = unsafe Glibc.open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
    let code = errno
    guard opened >= 0 else { throw error("cannot open audit log \(path)", code) }
    return opened
  }

  private static func error(_ action: String, _ code: Int32) -> StorageError {
    .io("\(action): \(unsafe String(cString: strerror(code)))")
  }
}
