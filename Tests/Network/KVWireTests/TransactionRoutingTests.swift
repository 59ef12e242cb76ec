import KVBase
import KVCommand
import KVWire
import Testing

@Suite struct TransactionRoutingTests {
  private let plain = KeyspaceDescriptor(id: .default, name: "default", mode: .cp)

  private func partition(_ operations: TransactionOperation...) -> PartitionID? {
    plain.partition(of: Transaction(then: [], otherwise: operations), partitions: 256)
  }

  @Test func aRangeIsRoutedOnlyIfAllItsKeysAreInThatPartition() {
    let letters = Array("{}a|".utf8) + [0, 255]
    var words: [[UInt8]] = [[]]
    for _ in 0..<3 { words = [[]] + words.flatMap { word in letters.map { word + [$0] } } }
    let keys = (words + words.map { Array("{a}".utf8) + $0 }).map { Bytes($0) }.sorted()
    let partitions = keys.map { plain.partition(of: $0, partitions: 256) }
    var routed = 0
    for first in keys.indices where !keys[first].isEmpty {
      // If any wider range is wrong, so is the narrowest one that has a key of another partition.
      guard let other = partitions[first...].firstIndex(where: { $0 != partitions[first] }) else {
        continue
      }
      let wide = KeyRange(from: keys[first], to: KeyOrder.successor(of: keys[other]))
      #expect(plain.partition(of: wide, partitions: 256) == nil, "\(wide)")
      let prefix = KeyRange(prefix: keys[first])
      if plain.partition(of: prefix, partitions: 256) == partitions[first] { routed += 1 }
    }
    #expect(routed > 200)
  }

  @Test func keysRangesAndAnchorsMustShareAPartition() {
    let tagged = plain.partition(of: "{t}", partitions: 256)
    let foreign = LeaseID(anchor: "{u}", number: 1)
    #expect(partition(.get("{t}a"), .deleteRange(KeyRange(prefix: "{t}/"))) == tagged)
    #expect(partition(.grantLease(anchor: "{t}", milliseconds: 1, member: "")) == tagged)
    #expect(partition(.grantLease(anchor: "t", milliseconds: 1, member: nil)) == tagged)
    #expect(partition(.grantLease(anchor: "t", milliseconds: 1, member: "")) == nil)
    #expect(partition(.get("{t}a"), .get("{u}a")) == nil)
    #expect(partition(.setLifetime("{t}a", .lease(foreign))) == nil)
    #expect(partition(.get("{t}a"), .renewLease(foreign)) == nil)
    #expect(partition(.deleteRange(KeyRange(from: "{t}", to: nil))) == nil)
    #expect(partition() == nil)
  }

  @Test func aPinnedKeyspaceHasOnePartition() {
    var pinned = plain
    pinned.pinnedPartition = PartitionID(7)
    let transaction = Transaction(then: [.get("a"), .deleteRange(KeyRange(from: "", to: nil))])
    #expect(pinned.partition(of: transaction, partitions: 256) == PartitionID(7))
  }

  @Test(arguments: [false, true]) func thePartitionsOfAPlanAreBounded(writes: Bool) {
    let all = KeyRange(prefix: "")
    let read = TransactionOperation.range(all, limit: 1, descending: false, keysOnly: false)
    let transaction = Transaction(then: [writes ? .deleteRange(all) : read])
    let limit = writes ? TwoPhaseLimits.partitions : TwoPhaseLimits.readPartitions
    #expect(plain.plan(of: transaction, partitions: limit).problem == nil)
    let problem = plain.plan(of: transaction, partitions: 2 * limit).problem
    #expect(problem?.hasPrefix("too many partitions") == true)
  }

  @Test func aReadTransactionCannotWrite() {
    var writer = ByteWriter()
    Request(.read(.transaction(Transaction(then: [], otherwise: [.setLifetime("k", .permanent)]))))
      .encode(into: &writer)
    #expect(throws: WireError.self) { try Request(decoding: writer.take()) }
  }
}
