import Foundation
import KVBase
import Testing

/// Nodes of this build on the data directories of release e36daf3.
struct MigratedCluster {
  private static let keyspaces = ["default", "kept1", "kept2", "kept3"]

  private func unpack(_ archive: String) throws -> RecordedRelease {
    let release = try RecordedRelease("e36daf3", nodes: 1...3)
    try release.unpack(archive)
    return release
  }

  /// Starts nodes at other addresses than those that e36daf3 registered.
  private func start(_ ids: ClosedRange<Int>, of nodes: RealNodes) throws {
    for id in ids { try nodes.start(id) }
  }

  /// Compares every record and version with the output of e36daf3. Returns the other records.
  private func expectRecords(_ release: RecordedRelease) throws -> [String] {
    try Self.keyspaces.flatMap { keyspace in
      let file = "\(release.nodes.folder)/\(keyspace).json"
      let expected = try String(contentsOfFile: file, encoding: .utf8).split(separator: "\n").map(
        String.init)
      let found = try release.ask("scan -k \(keyspace)")
      #expect(found.filter(expected.contains) == expected)
      return found.filter { !expected.contains($0) }
    }
  }

  /// Node 1 has an uncommitted entry. Node 2 must elect it in that group, which commits the entry.
  func killed() throws {
    let release = try unpack("killed.tar.gz")
    let nodes = release.nodes
    try start(1...2, of: nodes)
    let others = try expectRecords(release)
    #expect(others.count == 1 && others.allSatisfy { $0.contains("appended") })
    try start(3...3, of: nodes)
    try release.ask("health --wait 100s")
    try release.ask("put new value")
    for id in nodes.ids {
      try nodes.wait("the newest cluster version on node \(id)") {
        let identity = FileManager.default.contents(atPath: nodes.directory(id) + "/identity")
        return identity.map { UInt16($0[11]) } == ClusterVersion.newest.rawValue
      }
    }
    try nodes.stopAll()
    try start(2...3, of: nodes)
    #expect(try expectRecords(release).count == 2)
    #expect(!nodes.text(of: 3).contains("migrating"))
  }

  func withOtherFlags() throws {
    let release = try unpack("stopped.tar.gz")
    let nodes = release.nodes
    #expect(try nodes.refusal(of: 1, members: 1...2).contains("\(DirectoryAdvice.migrationFlags)"))
    try start(1...3, of: nodes)
    #expect(try expectRecords(release).isEmpty)
  }

  /// A limit on the size of files makes the write of the new log fail, as a full disk would.
  func withoutSpace() throws {
    let release = try unpack("killed.tar.gz")
    let nodes = release.nodes
    nodes.prelude = "trap '' XFSZ; ulimit -f 2048"
    #expect(try nodes.refusal(of: 2).contains("\(DirectoryAdvice.migrationFailed)"))
    let names = try FileManager.default.contentsOfDirectory(atPath: nodes.directory(2) + "/log")
    #expect(names == ["0000000000000001.log"])
    nodes.prelude = ":"
    try start(2...3, of: nodes)
    #expect(try expectRecords(release).isEmpty)
  }
}
