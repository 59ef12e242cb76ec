internal import CStatx
internal import Glibc
package import KVBase
internal import KVLog

/// A log segment file on a real disk.
package final class PosixFile: SegmentFile {
  private let handle: FileHandle
  /// The path at which the file was opened. Recycling may have renamed the file since.
  private let path: String

  init(_ handle: consuming FileHandle, path: String) {
    self.handle = handle
    self.path = path
  }

  package var size: Int {
    var status = stat()
    return unsafe fstat(handle.descriptor, &status) == 0 ? Int(status.st_size) : 0
  }

  package func read(at offset: Int, count: Int) throws(StorageError) -> Bytes {
    var transfer = PosixCalls.Transfer()
    let bytes = unsafe [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
      transfer = PosixCalls.transfer(count) { done in
        unsafe pread(
          handle.descriptor, buffer.baseAddress?.advanced(by: done), count - done,
          off_t(offset + done))
      }
      filled = transfer.done
    }
    let action = "cannot read \(path) at offset \(offset + transfer.done)"
    if let failure = transfer.failure { throw systemError(action, failure) }
    guard bytes.count == count else { throw .io("\(action): unexpected end of file") }
    return Bytes(bytes)
  }

  package func write(_ bytes: [UInt8], at offset: Int) throws(StorageError) {
    let transfer = unsafe bytes.withUnsafeBytes { buffer in
      PosixCalls.transfer(buffer.count) { done in
        unsafe pwrite(
          handle.descriptor, buffer.baseAddress?.advanced(by: done), buffer.count - done,
          off_t(offset + done))
      }
    }
    guard transfer.done == bytes.count else {
      throw systemError(
        "cannot write \(path) at offset \(offset + transfer.done)", transfer.failure ?? ENOSPC)
    }
  }

  /// Fails if the file has been deleted, because its data would vanish when the process exits.
  package func sync() throws(StorageError) {
    guard PosixCalls.succeeds({ fdatasync(handle.descriptor) }), let linkCount else {
      throw systemError("cannot sync \(path)")
    }
    guard linkCount > 0 else { throw .deleted(path) }
  }

  /// Asks the kernel to drop the file's synced pages from the page cache.
  package func evictFromCache() { posix_fadvise(handle.descriptor, 0, 0, POSIX_FADV_DONTNEED) }

  /// `fstat` is only the fallback, because it also reads the file's timestamps. From Linux 6.13 on,
  /// that makes the next write update the inode, which slows down the next sync.
  private var linkCount: Int? {
    let count = statx_link_count(handle.descriptor)
    if count >= 0 { return count }
    var status = stat()
    return unsafe fstat(handle.descriptor, &status) == 0 ? Int(status.st_nlink) : nil
  }

  /// Syncs the metadata too, including the file's length. Used for a newly created file.
  func syncAll() throws(StorageError) {
    guard PosixCalls.succeeds({ fsync(handle.descriptor) }) else {
      throw systemError("cannot sync \(path)")
    }
  }
}
