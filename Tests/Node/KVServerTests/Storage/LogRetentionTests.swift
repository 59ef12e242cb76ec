import Foundation
import KVBase
import KVCommand
import KVLeaderless
import KVNodeContract
import KVNodeCore
import TestSupport
import Testing

@testable import KVServer

/// A node under continuous writes trims its log after each flush of the state.
@Suite(.ownProcess) struct LogRetentionTests {
  private static let valueBytes = 16 << 10
  private static let rounds = 4
  private static let perRound = 32
  private static func key(_ number: Int) -> Bytes { Bytes("key \(number)") }
  private static func value(_ number: Int) -> Bytes {
    Bytes(Array(repeating: UInt8(truncatingIfNeeded: number), count: valueBytes))
  }

  /// The keyspace that a test writes to: an ap keyspace, or else the default cp keyspace.
  private struct Target {
    let node: LiveNode
    var keyspace: LiveKeyspace?

    func put(_ number: Int) {
      let key = LogRetentionTests.key(number)
      let value = LogRetentionTests.value(number)
      if let keyspace { node.put(key, value, in: keyspace) } else { node.put(key, value) }
    }

    func has(_ number: Int) throws -> Bool {
      let key = LogRetentionTests.key(number)
      let value = try keyspace.map { try node.value(of: key, in: $0) } ?? node.value(of: key)
      return value == LogRetentionTests.value(number)
    }
  }

  @Test(arguments: KeyspaceMode.allCases)
  func trimmedEntriesSurviveAKill(mode: KeyspaceMode) throws {
    let temporary = try TemporaryDirectory()
    var configuration = DataDirectoryTests.configuration(temporary.path + "/n1", partitions: 1)
    configuration.node.flushBytes = 64 << 10
    configuration.node.logKeepBytes = 64 << 10
    configuration.segmentBytes = 64 << 10
    let keyspace = try fill(configuration, mode)
    let next = Target(node: try LiveNode(configuration), keyspace: keyspace)
    defer { next.node.stop() }
    for number in 0..<Self.rounds * Self.perRound {
      #expect(try LiveNode.wait { try next.has(number) }, "key \(number)")
    }
  }

  /// The test copies the files of the running node, because closing the store would flush it.
  @Test(arguments: KeyspaceMode.allCases)
  func unflushedEntriesAreRecoveredFromTheLogAfterAKill(mode: KeyspaceMode) throws {
    let temporary = try TemporaryDirectory()
    var configuration = DataDirectoryTests.configuration(temporary.path + "/n1", partitions: 1)
    let target = try serve(configuration, mode)
    defer { target.node.stop() }
    let killed = temporary.path + "/killed"
    try target.node.holding({ $0.flushes }, threads: 1) {
      try write(0..<8, target)
      try FileManager.default.copyItem(atPath: configuration.dataDirectory, toPath: killed)
    }
    configuration.dataDirectory = killed
    let next = Target(node: try LiveNode(configuration), keyspace: target.keyspace)
    defer { next.node.stop() }
    for number in 0..<8 { #expect(try LiveNode.wait { try next.has(number) }, "key \(number)") }
  }

  /// A flush covers only the entries that were applied when it was requested.
  @Test func entriesAppliedDuringAFlushStayInTheLog() throws {
    let temporary = try TemporaryDirectory()
    var configuration = DataDirectoryTests.configuration(temporary.path + "/n1", partitions: 1)
    configuration.node.flushBytes = 512 << 10
    configuration.node.logKeepBytes = 64 << 10
    configuration.segmentBytes = 64 << 10
    let target = try serve(configuration, .ap)
    defer { target.node.stop() }
    let before = 640 << 10
    // A flush that the node's start has requested must not be the one that is held.
    try awaitFlushRequests(target.node)
    try target.node.holding({ $0.flushes }, threads: 1) {
      // The flush can start while writes are logged but not applied, so apply most of them before
      // the log reaches the flush threshold.
      try write(0..<28, target)
      try write(28..<before / Self.valueBytes, target)
      try awaitFlushRequests(target.node)
      try write(100..<120, target)
    }
    let isLetGo = try LiveNode.wait { target.node.retainedBytes < before }
    #expect(isLetGo, "\(target.node.retainedBytes) bytes are retained")
    // Wait until the trimming has finished.
    usleep(300_000)
    #expect(target.node.retainedBytes >= 20 * Self.valueBytes)
  }

  /// The log is too short to be flushed, so no old segment can become a spare.
  @Test func theNextSegmentFileIsCreatedAheadOfTime() throws {
    let temporary = try TemporaryDirectory()
    var configuration = DataDirectoryTests.configuration(temporary.path + "/n1", partitions: 1)
    configuration.segmentBytes = 64 << 10
    let target = try serve(configuration, .cp)
    defer { target.node.stop() }
    try write(0..<16, target)
    let hasSpare = try LiveNode.wait {
      try FileManager.default.contentsOfDirectory(atPath: configuration.dataDirectory + "/log")
        .contains { $0.hasPrefix("spare-") }
    }
    #expect(hasSpare)
  }

  /// Returns once the node has requested any flush that is due. It does so in its maintenance pass,
  /// on the first tick after every 100 ms. The calls of `map` wait for a delayed event loop.
  private func awaitFlushRequests(_ node: LiveNode) throws {
    for _ in 0..<3 {
      usleep(100_000)
      _ = try node.map()
    }
  }

  /// Starts a node, and returns once it accepts writes.
  private func serve(
    _ configuration: ServerConfiguration, _ mode: KeyspaceMode
  ) throws -> Target {
    var target = Target(node: try LiveNode(configuration))
    if mode == .ap { target.keyspace = try target.node.makeKeyspace("carts", APSettings()) }
    let serves = try LiveNode.wait {
      target.put(0)
      usleep(9_000)
      return try target.has(0)
    }
    #expect(serves)
    return target
  }

  /// Writes 2 MiB, expects the log to be trimmed after every 512 KiB, and then kills the node.
  private func fill(
    _ configuration: ServerConfiguration, _ mode: KeyspaceMode
  ) throws -> LiveKeyspace? {
    let target = try serve(configuration, mode)
    let node = target.node
    defer { node.stop() }
    for round in 0..<Self.rounds {
      // Write in two parts, so that a flush that starts before the first is applied is followed by
      // another.
      let first = round * Self.perRound
      try write(first..<first + Self.perRound - 4, target)
      try write(first + Self.perRound - 4..<first + Self.perRound, target)
      // The limit covers the group's share, the writes since the last flush, and two partial
      // segments.
      let isLetGo = try LiveNode.wait { node.retainedBytes <= 256 << 10 }
      #expect(isLetGo, "round \(round): \(node.retainedBytes) bytes are retained")
    }
    return target.keyspace
  }

  /// Writes the keys, and returns once they are applied.
  private func write(_ numbers: Range<Int>, _ target: Target) throws {
    for number in numbers { target.put(number) }
    #expect(try LiveNode.wait { try target.has(numbers.upperBound - 1) })
  }
}
