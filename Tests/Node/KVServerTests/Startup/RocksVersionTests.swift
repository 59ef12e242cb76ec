import KVBase
import Testing

@testable import KVRocks

/// The refusal of RocksDB versions whose compactions can discard read errors.
@Suite struct RocksVersionTests {
  @Test func theVersionOfTheLoadedLibraryIsFound() {
    #expect(RocksLibrary.version.split(separator: ".").compactMap { Int($0) }.count == 3)
  }

  @Test(arguments: [
    ("7.8.3", false), ("8.0.0", true), ("8.4.4", true), ("8.5.0", true), ("8.5.1", false),
    ("8.10.0", false), ("9.0.0", false), ("10.2.1", false),
  ])
  func versionsThatLoseDataAreRefused(_ version: String, _ isRefused: Bool) {
    #expect(((try? RocksLibrary.check(version)) == nil) == isRefused)
  }
}
