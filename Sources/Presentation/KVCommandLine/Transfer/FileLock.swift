internal import Glibc

/// An exclusive lock between processes that read a file and then replace it with `FileWriter`. The
/// lock is held on the file itself, so there is no lock file to leave behind.
package enum FileLock {
  /// The longest wait for the lock. Only a suspended process or a stalled disk holds it this long.
  private static let waitLimit = Duration.seconds(60)
  private static let pollMicroseconds: UInt32 = 2000

  /// Calls `body` with the lock held. Creates an empty file if `path` does not exist.
  package static func withLock(on path: String, _ body: () throws -> Void) throws {
    let deadline = ContinuousClock.now + waitLimit
    repeat {
      // NFS grants an exclusive lock only on a file that is open for writing.
      var descriptor = unsafe open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
      let problem = errno
      if descriptor < 0 { descriptor = unsafe open(path, O_RDONLY | O_CLOEXEC) }
      guard descriptor >= 0 else { throw FileError("opened", path, problem) }
      defer {
        // Closing alone would keep the lock while a new child process shares the descriptor.
        flock(descriptor, LOCK_UN)
        close(descriptor)
      }
      if flock(descriptor, LOCK_EX | LOCK_NB) == 0 {
        // The previous holder may have replaced the file since it was opened.
        if isCurrent(descriptor, at: path) { return try body() }
      } else {
        guard errno == EWOULDBLOCK else { throw FileError("locked", path, errno) }
        usleep(pollMicroseconds)
      }
    } while ContinuousClock.now < deadline
    throw FileError("locked", path, ETIMEDOUT)
  }

  private static func isCurrent(_ descriptor: Int32, at path: String) -> Bool {
    var opened = stat()
    var named = stat()
    guard unsafe fstat(descriptor, &opened) == 0, unsafe stat(path, &named) == 0 else {
      return false
    }
    return opened.st_dev == named.st_dev && opened.st_ino == named.st_ino
  }
}
