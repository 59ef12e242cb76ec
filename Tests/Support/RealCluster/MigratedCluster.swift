internal import Foundation
internal import Testing

/// Nodes of this build on the data directories of release e36daf3. They run at other addresses than
/// those that e36daf3 registered.
package struct MigratedCluster {
  private static let keyspaces = ["default", "kept1", "kept2", "kept3"]

  package let release: RecordedRelease
  package var nodes: RealNodes { release.nodes }

  package init(from archive: String) throws {
    release = try RecordedRelease("e36daf3", nodes: 1...3)
    try release.unpack(archive)
  }

  package func start(_ ids: ClosedRange<Int>) throws {
    for id in ids { try nodes.start(id) }
  }

  /// Compares every record and version with the output of e36daf3. Returns the other records.
  package func expectRecords() throws -> [String] {
    try Self.keyspaces.flatMap { keyspace in
      let file = "\(nodes.folder)/\(keyspace).json"
      let expected = try String(contentsOfFile: file, encoding: .utf8).split(separator: "\n").map(
        String.init)
      let found = try release.runKvctl("scan -k \(keyspace)")
      #expect(found.filter(expected.contains) == expected)
      return found.filter { !expected.contains($0) }
    }
  }
}
