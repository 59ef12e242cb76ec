import Foundation
import KVBase
import KVRocks
import TestSupport
import Testing

@testable import KVServer

/// The startup warning about RocksDB versions whose compactions can discard read errors.
@Suite struct RocksVersionTests {
  @Test func theVersionOfTheLinkedLibraryIsFound() throws {
    let temporary = try TemporaryDirectory()
    #expect(StartNotices.rocksVersion(in: temporary.path) == nil)
    _ = try RocksStore(path: temporary.path + "/state")
    let version = try #require(StartNotices.rocksVersion(in: temporary.path))
    #expect(version.split(separator: ".").compactMap { Int($0) }.count == 3, "\(version)")
  }

  @Test(arguments: [
    ("7.8.3", false), ("8.0.0", true), ("8.4.4", true), ("8.5.0", true), ("8.5.1", false),
    ("8.10.0", false), ("9.0.0", false), ("10.2.1", false),
  ])
  func theNewestOptionsFileDecidesTheWarning(_ version: String, _ warns: Bool) throws {
    let temporary = try TemporaryDirectory()
    let state = temporary.path + "/state"
    try FileManager.default.createDirectory(atPath: state, withIntermediateDirectories: true)
    let other = warns ? "7.8.3" : "8.1.1"
    for (number, version) in [("999999", other), ("1000000", version), ("1000001.dbtmp", other)] {
      try "[Version]\n  rocksdb_version=\(version)\n  options_file_version=1.1\n"
        .write(toFile: "\(state)/OPTIONS-\(number)", atomically: false, encoding: .utf8)
    }
    let configuration = DataDirectoryTests.configuration(temporary.path, nodes: 3)
    let notices = StartNotices(configuration, map: nil, clusterID: 0).all
    #expect(notices.count == (warns ? 1 : 0))
    #expect(notices.allSatisfy { $0.hasPrefix("warning: RocksDB \(version) can lose data") })
  }
}
