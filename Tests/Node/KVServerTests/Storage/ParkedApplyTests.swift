import KVBase
import KVCommand
import KVLeaderless
import KVPlacement
import KVState
import TestSupport
import Testing

@testable import KVServer

/// Tests entries that must wait for records on disk, on a node with real threads.
@Suite(.ownProcess) struct ParkedApplyTests {
  /// The value is too large to share a block with another, so reading one key caches no other.
  private static let old = Bytes([UInt8](repeating: 1, count: 16 << 10))

  /// Returns a few keys of the group, in order.
  private static func keys(_ group: GroupID) -> [Bytes] {
    (0..<32).map { Bytes("key \($0)") }.filter {
      GroupID(partition: Ring.partition(of: $0, partitions: 2)) == group
    }.sorted()
  }

  /// Writes the group's first key until that succeeds, which shows that the group has a leader.
  private func awaitLeader(of group: GroupID, _ node: LiveNode, _ value: Bytes) throws {
    let key = Self.keys(group)[0]
    let isLed = try LiveNode.wait {
      node.put(key, value)
      return try node.value(of: key, in: group) == value
    }
    #expect(isLed)
  }

  @Test func aGroupThatWaitsForItsRecordsBlocksNoOther() throws {
    let temporary = try TemporaryDirectory()
    let configuration = DataDirectoryTests.configuration(temporary.path + "/n1", partitions: 2)
    let groups = [GroupID(1), GroupID(2)]
    func fill() throws {
      let node = try LiveNode(configuration)
      defer { node.shutDown() }
      for group in groups {
        try awaitLeader(of: group, node, "first")
        // Write each key once. A write that is unapplied at shutdown would be replayed into memory.
        for key in Self.keys(group).dropFirst() {
          node.put(key, Self.old)
          #expect(try LiveNode.wait { try node.value(of: key, in: group) == Self.old })
        }
      }
    }
    try fill()
    let node = try LiveNode(configuration)
    defer { node.stop() }
    for group in groups { try awaitLeader(of: group, node, "second") }
    // Startup caches the first and the last record while it scans the adjacent rows, so avoid
    // those.
    let cold = Self.keys(groups[0])[3]
    let free = Self.keys(groups[1])[3]
    try #require(try !node.isInMemory(cold, of: groups[0]))
    try node.holding({ $0.lookups }, threads: StateLimits.readThreads) {
      node.put(cold, "new", condition: .ifPresent)
      node.put(free, "new")
      #expect(try LiveNode.wait { try node.value(of: free, in: groups[1]) == "new" })
      // This put was sent first, but only the blocked threads can look up its record.
      let present = try node.value(of: cold, in: groups[0])
      #expect(present == Self.old, "\(present?.count ?? -1) bytes")
    }
    #expect(try LiveNode.wait { try node.value(of: cold, in: groups[0]) == "new" })
  }

  /// A put to a siblings keyspace must merge with the stored record, which is not cached. A
  /// last-write-wins put needs no lookup.
  @Test func anApPartitionThatWaitsForItsRecordsBlocksNoOther() throws {
    let temporary = try TemporaryDirectory()
    var configuration = DataDirectoryTests.configuration(temporary.path + "/n1", partitions: 2)
    configuration.cacheBytes = 1 << 10
    let keys = [GroupID(1), GroupID(2)].map(Self.keys)
    func fill() throws -> (carts: LiveKeyspace, notes: LiveKeyspace) {
      let node = try LiveNode(configuration)
      defer { node.shutDown() }
      let carts = try node.makeKeyspace("carts", APSettings(conflict: .siblings))
      let notes = try node.makeKeyspace("notes", APSettings())
      for key in keys[0] { node.put(key, Self.old, in: carts) }
      for key in keys[0] {
        #expect(try LiveNode.wait { try node.value(of: key, in: carts) == Self.old })
      }
      return (carts, notes)
    }
    let (carts, notes) = try fill()
    let node = try LiveNode(configuration)
    defer { node.stop() }
    let cold = keys[0][3]
    let free = keys[1][0]
    let new = Bytes([UInt8](repeating: 2, count: Self.old.count))
    // Retry until the node accepts writes.
    let serves = try LiveNode.wait {
      node.put(keys[1][1], "first", in: notes)
      return try node.value(of: keys[1][1], in: notes) == "first"
    }
    #expect(serves)
    try #require(try !node.isInMemory(cold, in: carts))
    try node.holding({ $0.lookups }, threads: StateLimits.readThreads) {
      let written = node.writtenBytes
      node.put(cold, new, in: carts)
      #expect(try LiveNode.wait { node.writtenBytes > written + new.count })
      node.put(free, "new", in: notes)
      #expect(try LiveNode.wait { try node.value(of: free, in: notes) == "new" })
      let present = try node.value(of: cold, in: carts)
      #expect(present == Self.old, "\(present?.count ?? -1) bytes")
    }
    #expect(try LiveNode.wait { try node.value(of: cold, in: carts) == new })
  }
}
