import KVBase
import KVEtcdWire
import Testing

@testable import KVEtcd

@Suite struct SharedWorkTests {
  @Test func aLinkedQueueKeepsTheOrderOfAnArray() {
    var random = SeededRandom(seed: 1)
    var queue = LinkedQueue<UInt64>()
    var model = [UInt64]()
    for _ in 0..<2000 {
      let element = random.below(8)
      if random.chance(1, in: 2) {
        queue.append(element)
        if !model.contains(element) { model.append(element) }
      } else {
        queue.remove(element)
        model.removeAll { $0 == element }
      }
      #expect(queue.first == model.first)
    }
  }

  @Test func theGatewayTakesOnlyTheEventsFromTheCache() throws {
    let transcoder = JSONTranscoder(try #require(EtcdMethod.watch.gateway).response)
    let response = ResponseHeader().response { writer in
      writer.append(2, Int64(7))
      for key: Bytes in ["a", "b"] { writer.message(11) { $0.message(2) { $0.append(1, key) } } }
    }
    var plain = [UInt8]()
    var cached = [UInt8]()
    var names = [String]()
    transcoder.write(Bytes(response), into: &plain)
    transcoder.write(Bytes(response), into: &cached) { _, name, encode in
      names.append(name)
      return encode()
    }
    #expect(cached == plain && names == ["events", "events"])
  }
}
