import Foundation
import KVBase
import RealCluster
import TestSupport
import Testing

/// `kvnode recover` builds a working cluster from the survivors of a lost majority.
@Suite(.ownProcess) struct RecoverCommandTests {
  private let files = FileManager.default

  /// The new node is node 1, in the directory `new`.
  private func recover(_ nodes: RealNodes, from survivors: [String], _ flags: String...) throws
    -> (code: Int32, text: String)
  {
    let outputs = ["--backup", nodes.folder + "/backup", "--data-dir", nodes.folder + "/new"]
    return try RealNodes.run(
      "kvnode",
      ["recover", "--listen", nodes.address(1)] + survivors.flatMap { ["--from", $0] } + outputs
        + flags)
  }

  private func startRecoveredNode(_ nodes: RealNodes) throws {
    try nodes.start(1, of: 1...1, in: nodes.folder + "/new")
    try succeed(nodes, "health --wait 100s")
  }

  /// Runs `kvctl` against node 1 alone.
  private func runKvctl(_ nodes: RealNodes, _ command: String) throws -> (code: Int32, text: String)
  {
    let words = command.split(separator: " ").map(String.init)
    return try RealNodes.run("kvctl", words + ["--endpoints", nodes.address(1), "--timeout", "1m"])
  }

  @discardableResult
  private func succeed(_ nodes: RealNodes, _ command: String) throws -> String {
    let result = try runKvctl(nodes, command)
    try #require(result.code == 0, "kvctl \(command): \(result.text)")
    return result.text
  }

  private func contents(of directory: String) throws -> [String: Data?] {
    let names = try files.subpathsOfDirectory(atPath: directory)
    return Dictionary(
      uniqueKeysWithValues: names.map { ($0, files.contents(atPath: "\(directory)/\($0)")) })
  }

  @Test(.fullOnly) func anAcknowledgedWriteThatWasNotAppliedIsRecovered() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    try succeed(nodes, "keyspace create carts --mode ap")
    try nodes.put("applied")
    let running = try recover(nodes, from: [nodes.directory(3)], "--yes")
    #expect(running.code == 1 && running.text.contains("in use"), "\(running.text)")

    // Without node 2, every acknowledged write is in the log of node 3. The survivor gets that log,
    // but the state and the commit marks from before the write.
    try nodes.stop(2)
    let survivor = try nodes.copyDirectory(of: 3, as: "survivor")
    try nodes.put("logged")
    try succeed(nodes, "put cart tea -k carts")
    let written = try succeed(nodes, "get logged -o json")
    let later = try nodes.copyDirectory(of: 3, as: "later")
    try files.removeItem(atPath: survivor + "/log")
    try files.moveItem(atPath: later + "/log", toPath: survivor + "/log")
    try nodes.stopAll()

    try files.createSymbolicLink(atPath: survivor + "/log/gone", withDestinationPath: "missing")
    let unreadable = try recover(nodes, from: [survivor], "--dry-run")
    #expect(unreadable.code == 1 && unreadable.text.contains("log/gone"), "\(unreadable.text)")
    try files.removeItem(atPath: survivor + "/log/gone")

    let before = try contents(of: survivor)
    let plan = try recover(nodes, from: [survivor], "--dry-run")
    #expect(plan.code == 0 && plan.text.contains("writes after 20"), "\(plan.text)")
    #expect(plan.text.contains(/not known to be committed: [1-9]/), "\(plan.text)")
    #expect(!files.fileExists(atPath: nodes.folder + "/backup"))
    let result = try recover(nodes, from: [survivor], "--yes")
    try #require(result.code == 0, "\(result.text)")
    #expect(try contents(of: survivor) == before)

    try startRecoveredNode(nodes)
    #expect(try succeed(nodes, "get logged -o json").contains(version(in: written)))
    #expect(try succeed(nodes, "get applied").contains("v-applied"))
    #expect(try succeed(nodes, "get cart -k carts").contains("tea"))

    // An old node that returns is refused, and neither side is harmed.
    try nodes.start(3)
    try nodes.awaitText("\(DirectoryAdvice.otherCluster)", of: 1)
    try succeed(nodes, "put afterwards 1")
    try nodes.stopAll()
    try nodes.startAll()
    try nodes.expect(["logged"])

    let mixed = try RealNodes.run(
      "kvnode",
      ["recover", "--from", survivor, "--from", nodes.folder + "/new", "--dry-run"]
        + ["--backup", nodes.folder + "/second"])
    #expect(mixed.code == 1 && mixed.text.contains("different clusters"), "\(mixed.text)")
    #expect(!files.fileExists(atPath: nodes.folder + "/second"))
  }

  /// Follows `DirectoryAdvice.lostMajority`.
  func lostMajority() throws {
    let nodes = try RealNodes()
    try nodes.startAll()
    try nodes.put("a")
    for id in 2...3 { try nodes.stop(id) }
    let refusal = try nodes.refusal(of: 3, in: nodes.folder + "/empty")
    #expect(refusal.contains("kvnode recover"), "\(refusal)")
    let join = try nodes.refusal(of: 2, in: nodes.folder + "/joining", joining: 1)
    #expect(join.contains("\(DirectoryAdvice.lostMajority)"), "\(join)")
    let commands = ["status", "health", "members", "moves", "members replace 3", "plan replace 3"]
    for command in commands {
      try nodes.wait("the advice of 'kvctl \(command)'") {
        let text = try runKvctl(nodes, command).text.split(whereSeparator: \.isWhitespace)
          .joined(separator: " ")
        return text.contains("\(DirectoryAdvice.lostMajority)") && !text.contains("members replace")
      }
    }
    // With the disks of a majority, the disk can be replaced after all.
    try nodes.start(2)
    try nodes.expect(["a"])
    #expect(try runKvctl(nodes, "status").text.contains("replace"))
    try nodes.stopAll()
    let result = try recover(nodes, from: [nodes.directory(1)], "--yes")
    try #require(result.code == 0, "\(result.text)")
    try startRecoveredNode(nodes)
    #expect(try succeed(nodes, "get a").contains("v-a"))
  }

  private func version(in json: String) throws -> Substring {
    try #require(json.firstMatch(of: /"version":"?\d+/)).output
  }

  /// With one replica of each partition, half of the partitions have no survivor.
  @Test(.fullOnly) func noKeyStaysLockedByATornSaga() throws {
    let nodes = try RealNodes(1...2)
    nodes.extraFlags = ["--replication", "1"]
    try nodes.startAll()
    let definition = nodes.folder + "/stuck.json"
    try #"""
    {"name": "stuck", "inputs": ["n"], "steps": [
      {"name": "a", "lock": true, "put": {"keyspace": "default", "key": "a${n}", "value": "x"}},
      {"name": "b", "pivot": true, "put": {"keyspace": "default", "key": "b${n}", "value": "x"}},
      {"name": "c", "add": {"keyspace": "default", "key": "a${n}", "delta": 1}}]}
    """#.write(toFile: definition, atomically: false, encoding: .utf8)
    let numbers = 0..<10
    for n in numbers {
      let run = try runKvctl(nodes, "saga run \(definition) n=\(n) --id s\(n)")
      try #require(run.code == 9, "\(run.text)")
    }
    try nodes.stopAll()

    let result = try recover(nodes, from: [nodes.directory(1)], "--yes")
    try #require(result.code == 0, "\(result.text)")
    for part in [" resolved ", " unknown ", "they will be empty"] {
      #expect(result.text.contains(part), "\(result.text)")
    }
    try startRecoveredNode(nodes)
    for match in result.text.matches(of: /(s\d) +continues/) {
      _ = try runKvctl(nodes, "saga resolve \(match.1)")
    }
    for match in result.text.matches(of: /(s\d) +resolved/) {
      try nodes.wait("the end of saga \(match.1)") {
        try runKvctl(nodes, "saga get \(match.1) -o json").text.contains(#""state":"resolved""#)
      }
    }
    for n in numbers { try succeed(nodes, "put a\(n) free") }
  }

  @Test(.fullOnly, arguments: RecordedRelease.names)
  func theDirectoriesOfAnEarlierReleaseAreRecovered(name: String) throws {
    let release = try RecordedRelease(name, nodes: 1...3)
    let nodes = release.nodes
    try release.unpack("killed.tar.gz")
    let result = try recover(nodes, from: [nodes.directory(3), nodes.directory(1)], "--yes")
    try #require(result.code == 0, "\(result.text)")
    try startRecoveredNode(nodes)
    func lines(_ command: String) throws -> [String] {
      try succeed(nodes, command + " -o json").split(separator: "\n").map(String.init)
        .filter { $0.hasPrefix("{") }
    }
    #expect(
      try lines("keyspace ls").map(RecordedRelease.withoutSizes)
        == release.expected("keyspaces").map(RecordedRelease.withoutSizes))
    let expiring = "/expiring".utf8.map { String($0, radix: 16) }.joined()
    for keyspace in ["default", "accounts", "carts"] {
      let expected = try release.expected("\(keyspace).scan").filter { !$0.contains(expiring) }
      let found = try lines("scan -k \(keyspace) --hex").filter { !$0.contains(expiring) }
      #expect(found.difference(from: expected).map { $0 } == [], "\(keyspace)")
    }
  }

  @Test func aRepeatedSurvivorIsRefused() throws {
    let nodes = try RealNodes(1...1)
    let result = try recover(nodes, from: [nodes.directory(1), nodes.directory(1) + "/."], "--yes")
    #expect(result.code == 2 && result.text.contains("repeats a directory"), "\(result.text)")
  }

  @Test func anOutputInsideASurvivorIsRefused() throws {
    let nodes = try RealNodes(1...1)
    let result = try recover(nodes, from: [nodes.folder], "--yes")
    #expect(result.code == 2 && result.text.contains("must be outside --from"), "\(result.text)")
    #expect(try files.contentsOfDirectory(atPath: nodes.folder) == [])
  }

  @Test func aSurvivorInTheScratchFolderOrWithAnOutputInItsLogIsRefused() throws {
    let nodes = try RealNodes(1...1)
    let inScratch = nodes.folder + "/backup/recovery-scratch/1"
    let linked = nodes.folder + "/old"
    for path in [inScratch, linked] {
      try files.createDirectory(atPath: path, withIntermediateDirectories: true)
    }
    try files.createSymbolicLink(atPath: linked + "/log", withDestinationPath: "../backup")
    for survivor in [inScratch, linked] {
      let result = try recover(nodes, from: [survivor], "--yes")
      #expect(result.code == 2 && result.text.contains("must be outside"), "\(result.text)")
    }
  }
}
