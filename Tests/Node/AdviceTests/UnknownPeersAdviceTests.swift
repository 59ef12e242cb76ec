import Foundation
import KVBase
import RealCluster
import TestSupport
import Testing

/// A node that first ran alone is restarted with the `--peers` of a larger cluster.
@Suite(.ownProcess) struct UnknownPeersAdviceTests {
  /// Returns the outputs of `kvctl health` and `kvctl status` without their line breaks.
  private func reports(_ nodes: RealNodes) throws -> [String] {
    try nodes.awaitReady()
    return try ["health", "status"].map { command in
      let result = try nodes.runKvctl(command)
      #expect(result.code == 0, "\(result.text)")
      return result.text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
    }
  }

  /// `DirectoryAdviceTests` follows the third remedy, which creates a new cluster.
  @Test func theRefusalAndTheWarningEndWhenTheirRemediesAreFollowed() throws {
    let nodes = try RealNodes()
    try nodes.start(1, of: 1...1, partitions: 1)
    try nodes.awaitText("the cluster is ready", of: 1)
    try nodes.put("a")
    try nodes.stop(1)
    let refusal = try nodes.refusal(of: 1, partitions: 1)
    #expect(refusal.contains("its data: n2, n3.") && refusal.contains("\(DirectoryAdvice.joins)"))

    try nodes.start(1, of: 1...1, partitions: 1)
    try nodes.start(2, partitions: 1, joining: 1)
    try nodes.awaitMoves()
    try nodes.stop(1)
    try nodes.start(1, partitions: 1)
    for text in try reports(nodes) {
      #expect(text.contains("none of its data: n3."), "\(text)")
      #expect(text.contains("\(DirectoryAdvice.joins)"), "\(text)")
    }

    try nodes.stop(1)
    try nodes.start(1, of: 1...2, partitions: 1)
    for text in try reports(nodes) {
      #expect(text.contains("n2") && !text.contains("--peers"), "\(text)")
    }
    try nodes.expect(["a"])
  }
}
