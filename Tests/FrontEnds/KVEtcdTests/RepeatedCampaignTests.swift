import KVEtcdWire
import TestSupport
import Testing

@Suite(.ownProcess) struct RepeatedCampaignTests {
  @Test func aLeadersRepeatedCampaignWritesOnlyANewValue() async throws {
    let etcd = try await EtcdFixture()
    for id in 1...2 { try await etcd.call(.grant, #"{"ID":\#(id),"TTL":600}"#) }
    func campaign(_ lease: Int, _ value: String) throws -> RecordedCall {
      try etcd.start(
        .campaign, #"{"name":\#(base64("e")),"lease":\#(lease),"value":\#(base64(value))}"#)
    }
    _ = try await campaign(1, "a").next()
    let queue = try etcd.start(.watch, #"{"create_request":{"key":"AA==","range_end":"AA=="}}"#)
    #expect(try await queue.next()["created"].isSet)
    let waiter = try campaign(2, "b")
    #expect(try await queue.next()["events"].list.map(\.["kv"]["value"].decoded) == ["b"])
    for value in ["a", "c"] { _ = try await campaign(1, value).next() }
    #expect(try await queue.next()["events"].list.map(\.["kv"]["value"].decoded) == ["c"])
    #expect(waiter.isSilent)
  }
}
