import KVBase
import KVRocks
import KVState
import RealCluster
import Testing

/// A record disappears from a stopped node, and the operator follows the advice of `kvctl verify`.
enum DivergedReplica {
  static func isFoundAndReplaced() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    try nodes.put("a")
    #expect(try nodes.runKvctl("verify").code == 0)
    try nodes.stop(3)
    let partition = try removeRecord("a", from: nodes.directory(3))
    #expect(try nodes.runKvctl("verify", "\(partition)").code == 5)
    try nodes.start(3)
    try nodes.awaitReady()
    let found = try nodes.runKvctl("verify")
    let text = found.text.replacing("\n", with: " ")
    #expect(found.code == 1 && text.contains("\(DirectoryAdvice.diverged)"), "\(text)")
    #expect(text.contains("Partition \(partition): the state on n3 differs"), "\(text)")
    let json = try nodes.runKvctl("verify", "\(partition)", "-o", "json").text
    #expect(json.contains(#""differing":[3]"#), "\(json)")
    let health = try nodes.runKvctl("health")
    #expect(health.code == 0 && health.text.contains("diverged"), "\(health.text)")

    try nodes.stop(3)
    try nodes.replaceThird()
    #expect(try nodes.runKvctl("moves", "--wait", "1m").code == 0)
    #expect(try nodes.runKvctl("verify").code == 0)
    #expect(try !nodes.runKvctl("health").text.contains("diverged"))
    try nodes.stop(1)
    try nodes.expect(["a"])
  }

  /// Returns the partition that held the record.
  private static func removeRecord(_ key: Bytes, from directory: String) throws -> Int {
    let store = try RocksStore(path: directory + "/state")
    let rows = (1...4).map { StateKey(GroupID($0), Generation(1)).record(.default, key) }
    let partition = try #require(try rows.firstIndex { try store.get($0, tier: .all) != .absent })
    var batch = RocksStore.Batch()
    batch.delete(key: rows[partition])
    try store.write(&batch)
    try store.flush()
    return partition
  }
}
