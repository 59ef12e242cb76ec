import Foundation
import TestSupport
import Testing

@testable import JepsenFaults

/// A real single-node cluster with the fault library preloaded.
private final class Node {
  let rig: Rig
  private let port: UInt16
  private var running: TestProcess?
  private var process: Process { running?.process ?? Process() }
  private let log: String

  init() throws {
    // The journal must hold a whole log segment, which may be unsynced while syncs are stalled.
    rig = try Rig(journalBytes: 64 << 20)
    port = try LoopbackSocket.freePort()
    log = rig.folder + "/node.log"
    try start()
  }

  deinit { kill() }

  private func tool(_ name: String) -> String {
    URL(filePath: rig.handle.library).deletingLastPathComponent().appending(path: name).path
  }

  func start() throws {
    let arguments = ["--id", "1", "--data-dir", rig.root, "--listen", "127.0.0.1:\(port)"]
    let environment = ProcessInfo.processInfo.environment.merging(rig.handle.environment) { $1 }
    running = try TestProgram(tool("kvnode"), arguments, environment: environment).start(log: log)
    _ = try Polling(times: 100, every: .milliseconds(100)).block {
      try runKvctl("put", "hello", "1").code == 0
    }
    try #require(process.isRunning, "\(text)")
    #expect(rig.handle.process == process.processIdentifier)
  }

  var text: String { (try? String(contentsOfFile: log, encoding: .utf8)) ?? "" }

  func runKvctl(_ words: String..., timeout: String = "3s") throws -> (code: Int32, text: String) {
    let flags = ["--endpoints", "127.0.0.1:\(port)", "--timeout", timeout]
    return try TestProgram(tool("kvctl"), flags + words).run(errors: .discarded)
  }

  /// Puts `count` values and returns the acknowledged keys.
  func put(_ count: Int, _ prefix: String) throws -> [String] {
    try (0..<count).map { "\(prefix)\($0)" }.filter { try runKvctl("put", $0, "v-\($0)").code == 0 }
  }

  func missing(_ keys: [String]) throws -> [String] {
    try keys.filter { try !runKvctl("get", $0).text.contains("v-\($0)") }
  }

  func kill() { running?.kill() }

  /// Shuts down cleanly, so that all of the node's data is in files.
  func shutDown() throws {
    process.terminate()
    process.waitUntilExit()
    try #require(process.terminationStatus == 0, "\(text)")
  }

  /// The kernel's ID of the named thread in the node's process.
  func thread(_ name: String) throws -> Int32 {
    let folder = "/proc/\(process.processIdentifier)/task"
    let found = try FileManager.default.contentsOfDirectory(atPath: folder).first {
      (try? String(contentsOfFile: "\(folder)/\($0)/comm", encoding: .utf8)) == name + "\n"
    }
    return try #require(found.flatMap { Int32($0) }, "no thread \(name)")
  }

  /// Returns the exit code if the node exits by itself within a timeout.
  func end() -> Int32? {
    let hasEnded = Polling(times: 100, every: .milliseconds(50)).block { !process.isRunning }
    return hasEnded ? process.terminationStatus : nil
  }
}

/// Injects faults into a real node, and checks that it behaves as documented.
@Suite(.ownProcess) struct NodeFaultTests {
  @Test(.fullOnly, arguments: PowerLoss.Mode.allCases)
  func acknowledgedWritesSurviveAPowerLoss(_ mode: PowerLoss.Mode) throws {
    let node = try Node()
    var keys: [String] = []
    for round in 0..<3 {
      keys += try node.put(5, "r\(round)-")
      // Leave a write in the log that is not synced, so that the power loss has something to tear.
      let handle = node.rig.handle
      let stalls = handle.counters.stalls
      handle.stall(forMilliseconds: 600_000, of: "/log/")
      for _ in 0..<100 where handle.counters.stalls == stalls {
        #expect(try node.runKvctl("put", "unsynced", "v", timeout: "200ms").code != 0)
      }
      node.kill()
      handle.endStall()
      let report = try PowerLoss.apply(node.rig.handle, mode: mode, seed: UInt64(round))
      #expect(report.pendingWrites > 0, "\(report)")
      #expect(report.caveats.isEmpty)
      try node.start()
    }
    #expect(keys.count == 15)
    #expect(try node.missing(keys) == [])
  }

  @Test func withALyingDiskAcknowledgedWritesAreLost() throws {
    let node = try Node()
    let before = try node.put(1, "before-")
    node.rig.handle.lieAboutSyncs(true)
    let after = try node.put(2, "after-")
    #expect(after.count == 2)
    node.kill()
    node.rig.handle.heal()
    let report = try PowerLoss.apply(node.rig.handle, mode: .loseAll, seed: 1)
    #expect(report.bytesDropped > 0)
    #expect(report.files.contains { $0.hasPrefix("log/") })
    #expect(node.rig.handle.counters.syncsLied > 0)
    try node.start()
    #expect(try node.missing(before) == [])
    #expect(try node.missing(after) == after)
  }

  @Test func aFailedSyncStopsTheNodeWithAMessage() throws {
    let node = try Node()
    node.rig.handle.failSyncs(1, of: "/log/")
    #expect(try node.put(1, "a") == [])
    #expect(node.end() != nil)
    #expect(node.text.contains("cannot sync"), "\(node.text)")
    #expect(node.rig.handle.counters.syncsFailed == 1)
    node.rig.handle.heal()
    try node.start()
  }

  @Test func aFullDiskStopsTheNodeWithAMessage() throws {
    let node = try Node()
    let keys = try node.put(1, "before-")
    node.rig.handle.limitSpace(toBytes: 0, of: "/log/", countsOverwrites: true)
    #expect(try node.put(1, "a") == [])
    #expect(node.end() != nil)
    #expect(node.text.contains("No space left"), "\(node.text)")
    #expect(node.rig.handle.counters.spaceRefusals > 0)
    node.rig.handle.heal()
    try node.start()
    #expect(try node.missing(keys) == [])
  }

  /// Other threads perform all file access, including reads of records that are not in memory.
  @Test func theEventLoopThreadTouchesNoFile() throws {
    let node = try Node()
    // Each value fills its own block.
    let long = String(repeating: "x", count: 8 << 10)
    var isAnyRead = false
    // A restart may replay the records from the log into memory, so repeat until a read needs a
    // file.
    for round in 1...5 where !isAnyRead {
      for key in ["a", "b", "c", "d", "e"] {
        #expect(try node.runKvctl("put", "\(key)\(round)", long).code == 0)
      }
      try node.shutDown()
      try node.start()
      node.rig.handle.watch(thread: try node.thread("kv-loop"))
      let reads = node.rig.handle.counters.reads
      #expect(try node.runKvctl("append", "a\(round)", "y").code == 0)
      #expect(try node.runKvctl("put", "b\(round)", "new", "--if-version", "1").code != 0)
      #expect(try node.runKvctl("del", "c\(round)").code == 0)
      #expect(try node.runKvctl("get", "d\(round)").code == 0)
      #expect(try node.runKvctl("scan").code == 0)
      #expect(try node.runKvctl("keyspace", "create", "more\(round)").code == 0)
      #expect(node.rig.handle.counters.watchedCalls == 0)
      isAnyRead = node.rig.handle.counters.reads > reads
    }
    #expect(isAnyRead, "everything was in memory")
    // As a control, the calls of the log's thread are counted.
    node.rig.handle.watch(thread: try node.thread("kv-log"))
    #expect(try node.put(1, "z").count == 1)
    #expect(node.rig.handle.counters.watchedCalls > 0)
  }

  @Test func aSlowDiskSlowsPuts() throws {
    let node = try Node()
    node.rig.handle.slowDisk(writeMicroseconds: 0, syncMicroseconds: 400_000)
    var keys: [String] = []
    let taken = try ContinuousClock().measure { keys = try node.put(1, "a") }
    #expect(keys == ["a0"])
    #expect(taken >= .milliseconds(400))
  }

  @Test func theNodesClockReadsAreIntercepted() throws {
    let node = try Node()
    let before = node.rig.handle.counters
    node.rig.handle.setWallOffset(milliseconds: 60_000)
    node.rig.handle.setRate(partsPerMillion: 300_000)
    #expect(try node.put(1, "a").count == 1)
    let after = node.rig.handle.counters
    #expect(after.clockReadsChanged > before.clockReadsChanged)
    let read = node.rig.handle.clockReading
    #expect(read.wallOffsetNanoseconds == 60_000_000_000)
    // Leases are measured with the boot-time clock.
    #expect(read.bootOffsetNanoseconds > 0)
    #expect(read.monotonicOffsetNanoseconds > 0)
  }
}
