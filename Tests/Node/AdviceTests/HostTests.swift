import Foundation
import KVBase
import RealCluster
import TestSupport
import Testing

/// Real nodes on a host that is badly prepared, or that changes while they run.
@Suite(.ownProcess) struct HostTests {
  private let files = FileManager.default

  @Test func messagesOfANodeWithClosedStreamsReachNoFile() throws {
    let nodes = try RealNodes(1...1)
    nodes.prelude = "exec <&- >&- 2>&-"
    let process = try nodes.run(1).processIdentifier
    try nodes.awaitReady()
    try nodes.put("a")
    for descriptor in 0...2 {
      let link = "/proc/\(process)/fd/\(descriptor)"
      #expect(try files.destinationOfSymbolicLink(atPath: link) == "/dev/null")
    }
    try nodes.stop(1)
    nodes.prelude = ":"
    try nodes.startAll()
    try nodes.expect(["a"])

    // A client that cannot print its result must fail, and must not write it to a socket.
    for (arguments, code) in [("put b v-b <&- 2>&-", 0), ("get a <&- >&- 2>&-", 1)] {
      let client = "'\(try TestProgram.path(of: "kvctl"))' --endpoints \(nodes.address(1))"
      let shell = try Process.run(
        URL(filePath: "/bin/sh"), arguments: ["-c", "\(client) \(arguments)"])
      shell.waitUntilExit()
      #expect(shell.terminationReason == .exit && shell.terminationStatus == code, "\(arguments)")
    }
  }

  /// Returns a stopped single node whose record "a" is in an SST file, and the paths of those
  /// files.
  private func flushedNode() throws -> (RealNodes, tables: [String]) {
    let nodes = try RealNodes(1...1)
    try nodes.startAll()
    try nodes.put("a")
    try nodes.stop(1)
    let state = nodes.directory(1) + "/state/"
    let tables = try files.contentsOfDirectory(atPath: state).filter { $0.hasSuffix(".sst") }
    try #require(!tables.isEmpty)
    return (nodes, tables.map { state + $0 })
  }

  @Test func aStartWithoutTheCurrentFileDeletesNoSSTFile() throws {
    let (nodes, tables) = try flushedNode()
    let current = nodes.directory(1) + "/state/CURRENT"
    try files.moveItem(atPath: current, toPath: nodes.folder + "/CURRENT")
    for _ in 1...2 { #expect(try nodes.refusal(of: 1).contains("\(DirectoryAdvice.lostData)")) }
    #expect(tables.allSatisfy(files.fileExists))
    try files.moveItem(atPath: nodes.folder + "/CURRENT", toPath: current)
    try nodes.startAll()
    try nodes.expect(["a"])
  }

  @Test func aDamagedDataBlockIsReportedWithItsRemedy() throws {
    let (nodes, tables) = try flushedNode()
    for table in tables.map({ URL(filePath: $0) }) {
      var bytes = try Data(contentsOf: table)
      bytes[10] ^= 1
      try bytes.write(to: table)
    }
    let text = try nodes.refusal(of: 1)
    #expect(text.contains("Corruption:"), "\(text)")
    #expect(text.ranges(of: "\(DirectoryAdvice.lostData)").count == 1, "\(text)")
    let export = try RealNodes.run(
      "kvnode", ["export", "--id", "1", "--data-dir", nodes.directory(1)])
    #expect(export.text.contains("\(DirectoryAdvice.lostData)"), "\(export.text)")
  }

  @Test func noWriteIsAcknowledgedAfterTheLogIsDeleted() throws {
    let nodes = try RealNodes(1...1)
    try nodes.startAll()
    try nodes.put("a")
    try files.removeItem(atPath: nodes.directory(1) + "/log")
    let put = try RealNodes.run("kvctl", ["put", "b", "v", "--endpoints", nodes.address(1)])
    #expect(put.code != 0)
    try nodes.awaitText("was deleted while the node was running", of: 1)
  }

  @Test func aNewDataDirectoryIsPrivate() throws {
    let (nodes, _) = try flushedNode()
    let mode = try files.attributesOfItem(atPath: nodes.directory(1))[.posixPermissions]
    #expect(mode as? Int == 0o700)
  }

  @Test func theLogMayBeALinkToAnotherDisk() throws {
    let nodes = try RealNodes(1...2)
    let disk = nodes.folder + "/disk"
    try files.createDirectory(atPath: disk + "/lost+found", withIntermediateDirectories: true)
    for id in 1...2 {
      try files.createDirectory(atPath: nodes.directory(id), withIntermediateDirectories: true)
      try files.createSymbolicLink(atPath: nodes.directory(id) + "/log", withDestinationPath: disk)
    }
    try nodes.start(1, of: 1...1)
    try nodes.put("a")
    try nodes.stop(1)
    #expect(try files.contentsOfDirectory(atPath: disk).count > 1)
    // The disk is no longer empty, so a second node must not take it.
    #expect(try nodes.refusal(of: 2, members: 2...2).contains("no identity file"))
    try nodes.start(1, of: 1...1)
    try nodes.expect(["a"])
    // Deleting the data directory leaves this log intact, but must still stop the node.
    try files.removeItem(atPath: nodes.directory(1))
    try nodes.awaitText("stopped:", of: 1)
  }

  /// Follows `DirectoryAdvice.unmountedLog`. Moving the disk's folder stands for a mount.
  func unmountedLog() throws {
    let nodes = try RealNodes(1...1)
    let disk = nodes.folder + "/disk"
    let dangling = "is a link to \(disk), which does not exist: \(DirectoryAdvice.unmountedLog)"
    try files.createDirectory(atPath: nodes.directory(1), withIntermediateDirectories: true)
    try files.createSymbolicLink(atPath: nodes.directory(1) + "/log", withDestinationPath: disk)
    #expect(try nodes.refusal(of: 1).contains(dangling))
    #expect(try nodes.refusal(of: 1, joining: 1).contains(dangling))
    try files.createDirectory(atPath: disk, withIntermediateDirectories: true)
    try nodes.startAll()
    try nodes.put("a")
    try nodes.stop(1)

    try files.moveItem(atPath: disk, toPath: disk + "-unmounted")
    #expect(try nodes.refusal(of: 1).contains(dangling))
    try files.createDirectory(atPath: disk, withIntermediateDirectories: true)
    #expect(try nodes.refusal(of: 1).contains("no log segments: \(DirectoryAdvice.unmountedLog)"))
    try files.removeItem(atPath: disk)
    try files.moveItem(atPath: disk + "-unmounted", toPath: disk)
    try nodes.startAll()
    try nodes.expect(["a"])
  }

  @Test func aKilledNodeServesItsRecordsWithoutAMajority() throws {
    let nodes = try RealNodes(1...2)
    let survivor = try nodes.run(1)
    try nodes.start(2)
    try nodes.awaitReady()
    #expect(try nodes.runKvctl("keyspace", "create", "carts", "--mode", "ap").code == 0)
    #expect(try nodes.runKvctl("put", "a", "v-a", "-k", "carts").code == 0)
    try nodes.put("a")
    // The last of these saves starts well after node 1 has applied the writes above.
    let file = nodes.directory(1) + "/committed"
    for _ in 1...3 {
      let before = files.contents(atPath: file)
      try nodes.put("b")
      try nodes.wait("new commit marks") { files.contents(atPath: file) != before }
    }
    kill(survivor.processIdentifier, SIGKILL)
    survivor.waitUntilExit()
    try nodes.stop(2)
    try nodes.start(1)
    for (keyspace, level) in [("default", "stale"), ("carts", "one")] {
      let got = try nodes.runKvctl("get", "a", "-k", keyspace, "--consistency", level)
      #expect(got.code == 0 && got.text.contains("v-a"), "\(got.text)")
    }
  }

  @Test func aHangUpSignalReopensTheEventsFile() throws {
    let nodes = try RealNodes(1...1)
    let events = nodes.folder + "/events"
    nodes.extraFlags = ["--events", events]
    let process = try nodes.run(1).processIdentifier
    try nodes.awaitReady()
    try files.moveItem(atPath: events, toPath: events + ".1")
    kill(process, SIGHUP)
    try nodes.awaitText("received SIGHUP", of: 1)
    try nodes.wait("the new events file") { files.fileExists(atPath: events) }
    try nodes.put("a")
    try nodes.stop(1)
    #expect(try String(contentsOfFile: events, encoding: .utf8).contains("committed"))
  }

  @Test func theLimitOfOpenFilesIsRaisedOrTheStartIsRefused() throws {
    let nodes = try RealNodes(1...1)
    nodes.prelude = "ulimit -n 200"
    #expect(try nodes.refusal(of: 1).contains("the node needs at least 370"))
    #expect(!files.fileExists(atPath: nodes.directory(1)))
    nodes.prelude = "ulimit -Sn 200; ulimit -Hn 370"
    try nodes.startAll()
    try nodes.put("a")
  }
}
