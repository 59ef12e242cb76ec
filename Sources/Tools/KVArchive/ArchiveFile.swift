internal import Glibc
internal import KVBase
internal import KVCommandLine

/// An archive in a file or a pipe.
package final class ArchiveFile: StoredArchive {
  private static let copyBytes = 1 << 20

  package let name: String
  private let descriptor: Int32
  /// The text before and after the reason for a failed write.
  private let writeFailure: (action: String, remedy: String)

  private init(_ descriptor: Int32, name: String, writeFailure: (String, String)? = nil) {
    self.descriptor = descriptor
    self.name = name
    self.writeFailure = writeFailure ?? ("cannot write to \(name)", "; the backup is incomplete")
  }

  /// Creates an unlinked file that only the owner can open. `size` names the space that it needs.
  package static func temporary(copyOf name: String, size: String) throws -> ArchiveFile {
    // The default is on a disk, whereas the usual temporary directory is often in memory.
    let folder = Console.environment["TMPDIR"].flatMap { $0.isEmpty ? nil : $0 } ?? "/var/tmp"
    let action = "cannot keep a temporary copy of \(name) in \(folder)"
    let remedy = "; set TMPDIR to a directory with room for \(size)"
    var path = Array("\(folder)/kvctl-backup-XXXXXX".utf8CString)
    let opened = unsafe mkstemp(&path)
    guard opened >= 0 else { throw failure(action, remedy) }
    unsafe unlink(path)
    return ArchiveFile(opened, name: name, writeFailure: (action, remedy))
  }

  /// The path `-` means standard input.
  package convenience init(reading path: String) throws {
    let opened = path == "-" ? STDIN_FILENO : unsafe open(path, O_RDONLY | O_CLOEXEC)
    guard opened >= 0 else { throw Self.failure("cannot open \(path)") }
    self.init(opened, name: path == "-" ? "standard input" : path)
  }

  package static var standardOutput: ArchiveFile {
    ArchiveFile(STDOUT_FILENO, name: "standard output")
  }

  deinit { if descriptor > STDERR_FILENO { close(descriptor) } }

  private var status: stat {
    var status = stat()
    unsafe fstat(descriptor, &status)
    return status
  }

  package var size: Int { Int(status.st_size) }
  private var isRegular: Bool { status.st_mode & S_IFMT == S_IFREG }

  /// Reads from the current position, which also works for a pipe.
  package var sequential: ArchiveStream {
    ArchiveStream(name: name, size: isRegular ? size : nil) { try self.read(count: $0, at: nil) }
  }

  package func read(_ range: Range<Int>) throws -> [UInt8] {
    let bytes = try read(count: range.count, at: range.lowerBound)
    guard bytes.count == range.count else {
      throw StorageError.damaged("\(name) was truncated while it was being read")
    }
    return bytes
  }

  /// Returns this file if it can be read at any offset. Otherwise copies it to a temporary file,
  /// in which an encrypted archive stays encrypted.
  package func seekable(key: BackupKey?) throws -> ArchiveFile {
    if isRegular, lseek(descriptor, 0, SEEK_CUR) == 0 { return self }
    var bytes = try read(count: ChunkSeal.headerBytes, at: nil)
    // Refuse a wrong key before the long copy.
    _ = try ChunkSeal(header: Bytes(bytes), key: key, name: name)
    let copy: ArchiveFile = try Self.temporary(copyOf: name, size: "the whole backup")
    while !bytes.isEmpty {
      try copy.write(bytes)
      bytes = try read(count: Self.copyBytes, at: nil)
    }
    return copy
  }

  private func read(count: Int, at offset: Int?) throws -> [UInt8] {
    try unsafe [UInt8](unsafeUninitializedCapacity: count) { buffer, done in
      while done < count {
        let start = unsafe buffer.baseAddress?.advanced(by: done)
        let more: Int
        if let offset {
          more = unsafe pread(descriptor, start, count - done, offset + done)
        } else {
          more = unsafe Glibc.read(descriptor, start, count - done)
        }
        if more == 0 { return }
        guard more > 0 || mayRetry(POLLIN) else { throw Self.failure("cannot read \(name)") }
        done += max(0, more)
      }
    }
  }

  /// Returns `false` with `errno` set if the write fails.
  private func writeAll(_ bytes: [UInt8]) -> Bool {
    var done = 0
    while done < bytes.count {
      let more = unsafe bytes.withUnsafeBytes {
        unsafe Glibc.write(descriptor, $0.baseAddress?.advanced(by: done), $0.count - done)
      }
      guard more >= 0 || mayRetry(POLLOUT) else { return false }
      done += max(0, more)
    }
    return true
  }

  /// Waits if the call has failed only because another process has made the pipe non-blocking.
  private func mayRetry(_ event: Int32) -> Bool {
    guard errno == EAGAIN else { return errno == EINTR }
    var entry = pollfd(fd: descriptor, events: Int16(event), revents: 0)
    unsafe poll(&entry, 1, -1)
    return true
  }

  private static func failure(_ action: @autoclosure () -> String, _ remedy: String = "")
    -> StorageError
  {
    let reason = unsafe String(cString: strerror(errno))
    return .io("\(action()): \(reason)\(remedy)")
  }
}

extension ArchiveFile: ArchiveOutput {
  package func write(_ bytes: [UInt8]) throws {
    guard writeAll(bytes) else { throw Self.failure(writeFailure.action, writeFailure.remedy) }
  }

  package func commit() throws {
    guard !isRegular || fsync(descriptor) == 0 else { throw Self.failure("cannot sync \(name)") }
  }

  /// Written bytes cannot be taken back, but they lack the last chunk and so never verify.
  package func discard() {}
}
