import KVBase
import Testing

@testable import KVGossip

/// SWIM §4.1: each update is piggybacked on a limited number of outgoing messages.
@Suite struct UpdateQueueTests {
  private static func up(_ node: UInt32, _ incarnation: UInt64 = 1) -> MemberUpdate {
    MemberUpdate(
      node: NodeID(node), directoryID: 7, incarnation: incarnation,
      claim: .up(address: "n\(node):1", software: "s"))
  }

  @Test func theLeastTransmittedUpdateIsSentFirst() {
    var queue = UpdateQueue()
    queue.add(Self.up(1))
    let first = queue.next(bytes: 1000, transmissions: 3)
    #expect(first == [Self.up(1)])
    queue.add(Self.up(2))
    // The message has room for one update.
    let second = queue.next(bytes: 40, transmissions: 3)
    #expect(second == [Self.up(2)])
    let third = queue.next(bytes: 1000, transmissions: 3)
    #expect(Set(third) == [Self.up(1), Self.up(2)])
  }

  @Test func eachUpdateIsSentALimitedNumberOfTimes() {
    var queue = UpdateQueue()
    for node in 1...5 { queue.add(Self.up(UInt32(node))) }
    var sent: [NodeID: Int] = [:]
    while !queue.isEmpty {
      for update in queue.next(bytes: 70, transmissions: 4) { sent[update.node, default: 0] += 1 }
    }
    #expect(sent.count == 5)
    #expect(sent.values.allSatisfy { $0 == 4 })
  }

  @Test func aLaterUpdateReplacesTheEarlierOne() {
    var queue = UpdateQueue()
    for number in 1...1000 { queue.add(Self.up(1, UInt64(number))) }
    queue.add(Self.up(2))
    let sent = queue.next(bytes: 1000, transmissions: 1)
    #expect(Set(sent) == [Self.up(1, 1000), Self.up(2)])
    #expect(queue.isEmpty)
    let rest = queue.next(bytes: 1000, transmissions: 1)
    #expect(rest.isEmpty)
  }

  @Test func theSizeEqualsTheEncodedSize() {
    let claims: [MemberUpdate.Claim] = [
      .up(address: "a:1", software: "kvnode"), .down(by: NodeID(3)),
      .suspect(by: [NodeID(1)]), .suspect(by: [NodeID(1), NodeID(2), NodeID(9)]),
    ]
    for claim in claims {
      let update = MemberUpdate(node: NodeID(1), directoryID: 2, incarnation: 3, claim: claim)
      var writer = ByteWriter()
      update.encode(into: &writer)
      #expect(writer.count == update.encodedBytes)
    }
  }
}
