internal import Glibc

/// The file `ballast` in a data directory. It has no contents and only occupies disk space, which
/// the node releases if another program fills the disk. The node works without the file, so errors
/// are ignored.
package struct Ballast: Sendable {
  static let name = "ballast"

  private let path: String

  package init(in directory: String) { path = "\(directory)/\(Self.name)" }

  package var allocatedBytes: UInt64 {
    var information = stat()
    return unsafe stat(path, &information) == 0 ? UInt64(information.st_blocks) * 512 : 0
  }

  package func resize(to bytes: UInt64) {
    guard bytes > 0 else {
      _ = unsafe unlink(path)
      return
    }
    let descriptor = unsafe open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
    guard descriptor >= 0 else { return }
    if ftruncate(descriptor, off_t(bytes)) == 0 { _ = posix_fallocate(descriptor, 0, off_t(bytes)) }
    _ = close(descriptor)
  }
}

/// The size and free space of a file system.
package struct FileSystemSpace: Sendable {
  package let device: UInt64
  package let totalBytes: UInt64
  /// The bytes that an unprivileged process can use.
  package let freeBytes: UInt64

  /// Returns `nil` if the file system that contains `path` does not report its size.
  package init?(at path: String) {
    var file = stat()
    var system = statvfs()
    guard unsafe stat(path, &file) == 0, unsafe statvfs(path, &system) == 0, system.f_blocks > 0
    else { return nil }
    device = UInt64(file.st_dev)
    totalBytes = UInt64(system.f_blocks) * UInt64(system.f_frsize)
    freeBytes = UInt64(system.f_bavail) * UInt64(system.f_frsize)
  }
}
