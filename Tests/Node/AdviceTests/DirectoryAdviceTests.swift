import Foundation
import KVBase
import RealCluster
import TestSupport
import Testing

/// Follows each piece of advice about data directories on real nodes. The switch fails to compile
/// if a case has no test, and TidyTests finds advice that is defined outside `DirectoryAdvice`.
@Suite(.ownProcess) struct DirectoryAdviceTests {
  @Test(arguments: Effort.sample(2, of: DirectoryAdvice.allCases))
  func theAdviceWorks(_ advice: DirectoryAdvice) throws {
    switch advice {
    case .inUse: try inUse()
    case .otherNode: try otherNode()
    case .otherSettings: try otherSettings()
    case .notEmpty: try notEmpty()
    case .lostIdentity: try lostIdentity()
    case .mixed: try mixed()
    case .newerFormat: try otherFormat(9, .newerFormat)
    case .olderFormat: try otherFormat(2, .olderFormat)
    case .migrationFlags: try migrationFlags()
    case .migrationFailed: try migrationFailed()
    case .lostData: try lostData()
    case .unmountedLog: try HostTests().unmountedLog()
    case .lostDisk: try lostDisk()
    case .lostMajority: try RecoverCommandTests().lostMajority()
    case .joins: try joins()
    case .replaced: try replaced()
    case .rolledBack: try DirectoryCopies().rolledBack()
    case .setAside: try DirectoryCopies().setAside()
    case .notAMember: try notAMember()
    case .otherCluster: try otherCluster()
    case .clusterOfOne: try clusterOfOne()
    case .formed: try formed()
    case .lostVotes: try lostVotes()
    }
  }

  /// The operator who reads the advice may have an intact directory.
  @Test func noAdviceDestroysAnything() {
    for advice in DirectoryAdvice.allCases {
      for word in ["remove", "delete", "overwrite", "wipe"] {
        #expect(!"\(advice)".contains(word), "\(advice)")
      }
    }
  }

  @Test(.fullOnly) func aWholeClusterIsRestoredFromCopies() throws {
    try DirectoryCopies().wholeCluster()
  }

  private let files = FileManager.default

  private func moveAway(_ directory: String) throws {
    try files.moveItem(atPath: directory, toPath: directory + "-away")
  }

  private func expect(
    _ text: String, _ advice: DirectoryAdvice, sourceLocation: SourceLocation = #_sourceLocation
  ) {
    #expect(text.contains("\(advice)"), "\(text)", sourceLocation: sourceLocation)
  }

  // MARK: Ownership

  private func inUse() throws {
    let nodes = try RealNodes(1...1)
    let other = try RealNodes(1...1)
    try nodes.start(1)
    try expect(other.refusal(of: 1, in: nodes.directory(1)), .inUse)
    // The second node can start on a directory of its own, or on the first once that is free.
    try other.startAll()
    try other.stop(1)
    try nodes.stop(1)
    try other.start(1, in: nodes.directory(1))
    try other.awaitReady()
    try other.stop(1)
    // The node is also refused if another process has locked only the log.
    let log = unsafe open(nodes.directory(1) + "/log", O_RDONLY | O_DIRECTORY)
    #expect(flock(log, LOCK_EX | LOCK_NB) == 0)
    try expect(nodes.refusal(of: 1), .inUse)
    close(log)
    try nodes.startAll()
  }

  private func otherNode() throws {
    let nodes = try RealNodes(1...2)
    try nodes.start(1, of: 1...1)
    try nodes.stop(1)
    try expect(nodes.refusal(of: 2, in: nodes.directory(1)), .otherNode)
    try nodes.start(2)
    try nodes.stop(2)
    try nodes.start(1, of: 1...1)
  }

  private func otherSettings() throws {
    let nodes = try RealNodes()
    try nodes.start(1, partitions: 4)
    try nodes.stop(1)
    try expect(nodes.refusal(of: 1, partitions: 8), .otherSettings)
    try nodes.startAll()
    // If the original settings were the mistake, the remedy is a new directory.
    let others = try RealNodes()
    try others.start(1, partitions: 8)
    try others.stop(1)
    try expect(others.refusal(of: 1), .otherSettings)
    try moveAway(others.directory(1))
    try others.startAll()
  }

  private func notEmpty() throws {
    let nodes = try RealNodes(1...1)
    try files.createDirectory(
      atPath: nodes.directory(1), withIntermediateDirectories: true)
    // An unrelated file has the same name as one of a node's files.
    let file = URL(filePath: nodes.directory(1) + "/identity")
    try Data("a person's".utf8).write(to: file)
    try expect(nodes.refusal(of: 1), .notEmpty)
    #expect(try Data(contentsOf: file) == Data("a person's".utf8))
    try nodes.start(1, in: nodes.folder + "/new")
    try nodes.stop(1)
    try files.createDirectory(
      atPath: nodes.folder + "/empty", withIntermediateDirectories: true)
    try nodes.start(1, in: nodes.folder + "/empty")
  }

  // MARK: Missing and mismatched files

  private func lostIdentity() throws {
    let nodes = try RealNodes(1...1)
    let file = nodes.directory(1) + "/identity"
    try nodes.start(1)
    // Take the oldest possible copy, from before or just after the bootstrap.
    let copy = try Data(contentsOf: URL(filePath: file))
    try nodes.awaitReady()
    try nodes.put("a")
    try nodes.stop(1)
    try files.removeItem(atPath: file)
    try expect(nodes.refusal(of: 1), .lostIdentity)
    for damage in [0, 30] {
      var bytes = copy
      bytes[damage] ^= 0x10
      try bytes.write(to: URL(filePath: file))
      try expect(nodes.refusal(of: 1), .lostIdentity)
    }
    try copy.write(to: URL(filePath: file))
    try nodes.startAll()
    try nodes.expect(["a"])
    // An interrupted first start leaves a log without an identity file.
    let new = try RealNodes(1...1)
    try new.start(1)
    try new.stop(1)
    for name in try files.contentsOfDirectory(atPath: new.directory(1)) where name != "log" {
      try files.removeItem(atPath: new.directory(1) + "/" + name)
    }
    try expect(new.refusal(of: 1), .lostIdentity)
    try moveAway(new.directory(1))
    try new.startAll()
    try lostIdentityOfAMember()
  }

  /// An operator who mistakes the directory for an empty one and moves it away can still restore
  /// it.
  private func lostIdentityOfAMember() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    try nodes.put("a")
    try nodes.stop(3)
    let directory = nodes.directory(3)
    let file = nodes.directory(3) + "/identity"
    let identity = try Data(contentsOf: URL(filePath: file))
    try files.removeItem(atPath: file)
    try expect(nodes.refusal(of: 3), .lostIdentity)
    try moveAway(directory)
    try expect(nodes.refusal(of: 3), .lostDisk)
    try files.removeItem(atPath: directory)
    try files.moveItem(atPath: directory + "-away", toPath: directory)
    try identity.write(to: URL(filePath: file))
    try nodes.start(3)
    try nodes.awaitReady()
    try nodes.expect(["a"])
  }

  private func swap(_ a: String, _ b: String) throws {
    try files.moveItem(atPath: a, toPath: a + "-aside")
    try files.moveItem(atPath: b, toPath: a)
    try files.moveItem(atPath: a + "-aside", toPath: b)
  }

  private func mixed() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    try nodes.put("a")
    try nodes.stopAll()
    let logs = (1...2).map { nodes.directory($0) + "/log" }
    try swap(logs[0], logs[1])
    for id in 1...2 { try expect(nodes.refusal(of: id), .mixed) }
    try swap(logs[0], logs[1])
    // A log that is older than the state.
    let old = nodes.folder + "/old"
    try files.copyItem(atPath: logs[0], toPath: old)
    try nodes.startAll()
    for key in ["b", "c", "d", "e", "f", "g"] { try nodes.put(key) }
    try nodes.stopAll()
    try swap(logs[0], old)
    try expect(nodes.refusal(of: 1), .mixed)
    try swap(logs[0], old)
    try nodes.startAll()
    try nodes.expect(["a", "b", "c", "d", "e", "f", "g"])
  }

  // MARK: Migration

  private func migrationFlags() throws {
    let cluster = try MigratedCluster(from: "stopped.tar.gz")
    let nodes = cluster.nodes
    try expect(nodes.refusal(of: 1, members: 1...2), .migrationFlags)
    try cluster.start(1...3)
    #expect(try cluster.expectRecords().isEmpty)
  }

  /// A limit on the size of files makes the write of the new log fail, as a full disk would.
  private func migrationFailed() throws {
    let cluster = try MigratedCluster(from: "killed.tar.gz")
    let nodes = cluster.nodes
    nodes.prelude = "trap '' XFSZ; ulimit -f 2048"
    try expect(nodes.refusal(of: 2), .migrationFailed)
    let names = try files.contentsOfDirectory(atPath: nodes.directory(2) + "/log")
    #expect(names == ["0000000000000001.log"])
    nodes.prelude = ":"
    try cluster.start(2...3)
    #expect(try cluster.expectRecords().isEmpty)
  }

  // MARK: Lost data

  /// Exports all records, imports them into a new cluster, and checks that they are replicated.
  private func moveToNewCluster(_ nodes: RealNodes, _ keys: [String]) throws {
    let file = nodes.folder + "/export.jsonl"
    let exported = try nodes.runKvctl("export", file)
    #expect(exported.code == 0, "\(exported.text)")
    let new = try RealNodes()
    try new.startAll()
    let imported = try new.runKvctl("import", file)
    #expect(imported.code == 0, "\(imported.text)")
    try new.expect(keys)
    // The records must survive the failure of a node.
    try new.stop(1)
    try new.expect(keys)
  }

  private func otherFormat(_ format: UInt8, _ advice: DirectoryAdvice) throws {
    let nodes = try RealNodes(1...1)
    try nodes.startAll()
    try nodes.put("a")
    try nodes.stop(1)
    for file in try DirectoryDamage.filesWithFormat(nodes.directory(1)) {
      // The node must refuse a file in another build's format, and leave it unchanged.
      let written = try Data(contentsOf: file)
      try DirectoryDamage.setFormat(format, of: file)
      let other = try Data(contentsOf: file)
      try expect(nodes.refusal(of: 1), advice)
      #expect(try Data(contentsOf: file) == other)
      try written.write(to: file)
    }
    try nodes.startAll()
    try nodes.expect(["a"])
    if advice == .olderFormat { try moveToNewCluster(nodes, ["a"]) }
  }

  private func lostData() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    for key in ["a", "b", "c"] { try nodes.put(key) }
    try nodes.stop(3)
    let image = nodes.folder + "/image"
    try files.copyItem(atPath: nodes.directory(3), toPath: image)
    try DirectoryDamage.flipBit(inLogOf: nodes.directory(3))
    try expect(nodes.refusal(of: 3), .lostData)
    try nodes.put("d")
    try nodes.expect(["a", "b", "c", "d"])
    // One remedy is to restore an image of the same disk.
    try nodes.start(3, in: image)
    try nodes.awaitReady()
    try nodes.stop(3)
    try DirectoryDamage.cutManifest(ofStateOf: image)
    try expect(nodes.refusal(of: 3, in: image), .lostData)
    try nodes.replaceThird()
    try nodes.stop(1)
    try nodes.expect(["a", "b", "c", "d"])
  }

  private func lostDisk() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    try nodes.put("a")
    try nodes.stop(3)
    try expect(nodes.refusal(of: 3, in: nodes.folder + "/empty"), .lostDisk)
    try nodes.put("b")
    // kvctl gives the same advice, instead of suggesting that the node is not running.
    for command in ["status", "health"] {
      let said = try nodes.runKvctl(command).text.replacing("\n", with: " ")
      expect(said, .lostDisk)
      #expect(!said.contains("check that kvnode is running"), "\(said)")
    }
    try nodes.replaceThird()
    try nodes.expect(["a", "b"])
    #expect(try !nodes.runKvctl("status").text.contains("refused"))
    // The replacement has all records, so another node may now fail.
    try nodes.stop(1)
    try nodes.expect(["a", "b"])
    try nodes.start(1)
    // If the original disk still exists, the remedy is to start the node with it.
    let others = try RealNodes()
    try others.startAll()
    try others.stop(3)
    try expect(others.refusal(of: 3, in: others.folder + "/empty"), .lostDisk)
    try others.start(3)
    try others.awaitReady()
  }

  private func joins() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    try nodes.put("a")
    try nodes.stop(3)
    #expect(try nodes.runKvctl("members", "replace", "3").code == 0)
    try expect(nodes.refusal(of: 3, in: nodes.folder + "/empty"), .joins)
    try nodes.replaceThird()
    try nodes.expect(["a"])
  }

  private func replaced() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    try nodes.put("a")
    try nodes.stop(3)
    try nodes.replaceThird()
    try nodes.stop(3)
    try expect(nodes.refusal(of: 3), .replaced)
    try nodes.start(3, in: nodes.folder + "/new")
    try nodes.awaitReady()
    try nodes.expect(["a"])
  }

  // MARK: Clusters

  private func notAMember() throws {
    let nodes = try RealNodes(1...4)
    for id in 1...3 { try nodes.start(id, of: 1...3) }
    try nodes.put("a")
    try nodes.stop(3)
    try expect(nodes.refusal(of: 4), .notAMember)
    try nodes.start(3, of: 1...4)
    try nodes.awaitReady()
    try nodes.expect(["a"])
    try nodes.start(4, in: nodes.folder + "/new", joining: 1)
    try nodes.awaitReady()
    try nodes.awaitMoves()
    #expect(try nodes.runKvctl("members").text.contains("n4"))
    try nodes.stopAll()
    for id in 1...4 { try? files.removeItem(atPath: nodes.directory(id)) }
    try nodes.startAll()
    #expect(try nodes.runKvctl("members").text.contains("n4"))
  }

  private func otherCluster() throws {
    let nodes = try RealNodes()
    let other = try RealNodes(3...3)
    try other.startAll()
    try other.stop(3)
    try nodes.startAll()
    try nodes.stop(3)
    // Node 3 now knows no peers, but the other nodes still dial it.
    try nodes.start(3, of: 3...3, in: other.directory(3))
    for id in 1...2 { try nodes.awaitText("\(DirectoryAdvice.otherCluster)", of: id) }
    try nodes.stop(3)
    try nodes.start(3)
    try nodes.awaitReady()
  }

  private func clusterOfOne() throws {
    let nodes = try RealNodes()
    try nodes.start(1, of: 1...1)
    try nodes.awaitText("\(DirectoryAdvice.clusterOfOne)", of: 1)
    try nodes.stop(1)
    try moveAway(nodes.directory(1))
    try nodes.startAll()
  }

  private func formed() throws {
    let nodes = try RealNodes()
    try nodes.start(1, of: 1...1)
    try nodes.put("a")
    try nodes.stop(1)
    #expect(try nodes.refusal(of: 1).contains("\(DirectoryAdvice.formed)"))
    for id in 1...3 { try nodes.start(id, in: "\(nodes.folder)/new-\(id)") }
    try nodes.awaitReady()
  }

  /// Node 1 has voted, and so did node 2 in its original directory.
  private func lostVotes() throws {
    let nodes = try RealNodes()
    let first = nodes.folder + "/first"
    try DirectoryDamage.makeVoter(1, of: 3, in: nodes.directory(1))
    try DirectoryDamage.makeVoter(2, of: 3, in: first)
    for id in 1...3 { try nodes.start(id) }
    for id in 2...3 { try nodes.awaitText("\(DirectoryAdvice.lostVotes)", of: id) }
    try nodes.stopAll()
    try nodes.start(1)
    try nodes.start(2, in: first)
    try nodes.start(3)
    try nodes.awaitReady()
    try nodes.stopAll()
    // If the original directory is lost, the remedy is to bootstrap the cluster again.
    for id in 1...3 { try moveAway(nodes.directory(id)) }
    try nodes.startAll()
  }
}
