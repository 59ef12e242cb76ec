import Foundation
import KVFiles
import TestSupport
import Testing

/// A child process shares its parent's descriptors until it executes its program. A duplicate
/// descriptor has the same effect on a lock.
@Suite struct LockReleaseTests {
  @Test func aSharedDescriptorDoesNotKeepAFileLocked() throws {
    let folder = try TemporaryDirectory()
    let first = try #require(try Files.lock(folder.path + "/LOCK"))
    let shared = dup(first)
    defer { close(shared) }
    Files.unlock(first)
    Files.unlock(try #require(try Files.lock(folder.path + "/LOCK")))
  }

  @Test func aSharedDescriptorDoesNotKeepADirectoryLocked() throws {
    let folder = try TemporaryDirectory()
    let shared = try withExtendedLifetime(try PosixDirectory(folder.path)) {
      let files = FileManager.default
      let number = try files.contentsOfDirectory(atPath: "/proc/self/fd").first {
        let target = try? files.destinationOfSymbolicLink(atPath: "/proc/self/fd/\($0)")
        return target?.hasSuffix(folder.url.lastPathComponent) == true
      }
      return dup(try #require(number.flatMap { Int32($0) }))
    }
    defer { close(shared) }
    #expect(throws: Never.self) { _ = try PosixDirectory(folder.path) }
  }
}
