import TestSupport
import Testing

@Suite(.ownProcess) struct AbandonedScanTests {
  /// A scan that ran would use up the time limit of the write after it.
  @Test func aClosedConnectionRunsItsWritesButNotItsScans() async throws {
    let fixture = try PubSubFixture()
    let client = try await fixture.connect()
    #expect(try await client.call("publish a 1") == [":0"])
    await fixture.node.withholdReads(true)
    let before = await fixture.node.counts.reads
    let polling = Polling(for: .seconds(20), every: .milliseconds(1))
    try await client.write("keys *\r\nkeys *\r\npublish a 2\r\n")
    #expect(try await polling.suspend { await fixture.node.counts.reads > before })
    client.endInput()
    #expect(try await polling.suspend { await fixture.node.counts.messages == 2 })
    #expect(await fixture.node.counts.reads == before + 1)
  }
}
