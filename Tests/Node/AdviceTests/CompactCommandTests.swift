import Foundation
import RealCluster
import TestSupport
import Testing

@Suite(.ownProcess) struct CompactCommandTests {
  @Test func compactKeepsTheRecordsAndRejectsAnUnknownNode() throws {
    let nodes = try RealNodes(1...1)
    try nodes.startAll()
    try nodes.put("a")
    let compacted = try nodes.runKvctl("compact")
    #expect(compacted.code == 0 && compacted.text.contains("compacted from"), "\(compacted.text)")
    try nodes.expect(["a"])
    let unknown = try nodes.runKvctl("compact", "9")
    #expect(unknown.code != 0 && unknown.text.contains("not a member"), "\(unknown.text)")
  }
}
