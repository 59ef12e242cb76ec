import Foundation
import KVCommandLine
import TestSupport
import Testing

@Suite struct FileLockTests {
  /// A child process shares its parent's descriptors until it executes its program. A duplicate
  /// descriptor has the same effect on a lock.
  @Test func aSharedDescriptorDoesNotKeepTheLock() throws {
    let folder = try TemporaryDirectory()
    let path = folder.path + "/session"
    var shared: Int32 = -1
    try FileLock.withLock(on: path) {
      let files = FileManager.default
      let number = try files.contentsOfDirectory(atPath: "/proc/self/fd").first {
        let target = try? files.destinationOfSymbolicLink(atPath: "/proc/self/fd/\($0)")
        return target?.hasSuffix(folder.url.lastPathComponent + "/session") == true
      }
      shared = dup(try #require(number.flatMap { Int32($0) }))
    }
    defer { close(shared) }
    let other = try FileHandle(forUpdating: URL(filePath: path))
    #expect(flock(other.fileDescriptor, LOCK_EX | LOCK_NB) == 0)
  }
}
