import Foundation
import KVBase
import RealCluster
import Testing

/// Scenarios that start nodes on copies of their data directories. The cluster has three real
/// nodes, and a cp and an ap keyspace that each contain the key `old`.
struct DirectoryCopies {
  private let nodes: RealNodes

  init() throws {
    nodes = try RealNodes()
    try nodes.startAll()
    try succeed(nodes.runKvctl("keyspace", "create", "carts", "--mode", "ap"))
    try nodes.put("old")
    try putOnAll("old")
  }

  /// Writes at level `all`, so that every node is connected and has written to its log.
  private func putOnAll(_ key: String) throws {
    try succeed(
      nodes.runKvctl("put", key, "v-\(key)", "--keyspace", "carts", "--consistency", "all"))
  }

  private func succeed(_ result: (code: Int32, text: String)) throws {
    try #require(result.code == 0, "\(result.text)")
  }

  private func expect(_ text: String, _ parts: String...) {
    for part in parts { #expect(text.contains(part), "\(text)") }
  }

  private func deleteOld() throws {
    for name in ["default", "carts"] {
      try succeed(nodes.runKvctl("del", "old", "--keyspace", name))
    }
  }

  private func expectOldDeleted() throws {
    for name in ["default", "carts"] {
      let all = try nodes.runKvctl("export", "--keyspace", name)
      #expect(all.code == 0 && !all.text.contains("v-old"), "\(all.text)")
    }
  }

  func rolledBack() throws {
    let advice = "\(DirectoryAdvice.rolledBack)"
    try nodes.stop(3)
    let before = try nodes.copyDirectory(of: 3, as: "before")
    try nodes.start(3)
    try nodes.awaitReady()
    let after = try nodes.copyDirectory(of: 3, as: "after")
    // A second process at another address is refused, and the first keeps running.
    let duplicate = try nodes.copyDirectory(of: 3, as: "twin")
    try putOnAll("linked")
    try expect(RealNodes(3...3).refusal(of: 3, in: duplicate), advice)
    try deleteOld()
    try putOnAll("new")
    // Wait until the tombstones are purged, so that nothing would hide a resurrected value.
    try nodes.awaitStableTime()
    try nodes.stop(3)
    try expect(nodes.refusal(of: 3, in: before), "older copy", advice)
    // The copy stays fenced even if no peer is running.
    try nodes.stopAll()
    try expect(nodes.refusal(of: 3, in: before), "fenced", advice)
    // A peer still detects a copy after its own restart, and does not count the copy's vote.
    try nodes.start(1)
    try expect(nodes.refusal(of: 3, in: after), "older copy", advice)
    // With node 3's latest directory, two of the three nodes form a majority.
    try nodes.start(3)
    try nodes.put("a")
    try nodes.start(2)
    try nodes.awaitReady()
    try nodes.stop(3)
    try nodes.replaceThird()
    try nodes.stop(1)
    try nodes.expect(["a"])
    try expectOldDeleted()
  }

  func setAside() throws {
    try nodes.awaitStableTime()
    for id in 1...2 { try nodes.stop(id) }
    try succeed(
      nodes.runKvctl("put", "only", "v-only", "--keyspace", "carts", "--consistency", "one"))
    try succeed(nodes.runKvctl("del", "gone", "--keyspace", "carts", "--consistency", "one"))
    try nodes.stop(3)
    for id in 1...2 { try nodes.start(id) }
    try deleteOld()
    try succeed(nodes.runKvctl("members", "replace", "3"))
    try expect(nodes.refusal(of: 3), "\(DirectoryAdvice.setAside)")
    #expect(try nodes.runKvctl("get", "only", "--keyspace", "carts").code != 0)
    let file = nodes.folder + "/left.jsonl"
    try succeed(
      RealNodes.run(
        "kvnode",
        ["export", file, "--id", "3", "--data-dir", nodes.directory(3), "--keyspace", "carts"]))
    let lines = try String(contentsOfFile: file, encoding: .utf8).split(separator: "\n")
    #expect(lines.count == 2 && lines.contains(#"{"key":"gone","deleted":true}"#), "\(lines)")
    let imported = try nodes.runKvctl("import", file, "--keyspace", "carts")
    #expect(imported.code == 1)
    expect(imported.text, "the record is a deletion")
    try expect(nodes.runKvctl("get", "only", "--keyspace", "carts").text, "v-only")
    try expectOldDeleted()
  }

  /// Restores copies of all directories that were taken while all nodes were stopped.
  func wholeCluster() throws {
    try nodes.stopAll()
    let copies = try nodes.ids.map { try nodes.copyDirectory(of: $0, as: "copy-\($0)") }
    try nodes.startAll()
    try deleteOld()
    try nodes.stopAll()
    for (id, copy) in zip(nodes.ids, copies) { try nodes.start(id, in: copy) }
    try nodes.awaitReady()
    try nodes.expect(["old"])
    try expect(nodes.runKvctl("get", "old", "--keyspace", "carts").text, "v-old")
    try putOnAll("new")
    // As a last resort, deleting the `history` files lets all directories start, even a fenced one.
    try nodes.stop(3)
    try expect(nodes.refusal(of: 3), "older copy")
    try nodes.stopAll()
    for id in nodes.ids {
      try FileManager.default.removeItem(atPath: nodes.directory(id) + "/history")
    }
    try nodes.startAll()
    try expectOldDeleted()
  }
}
