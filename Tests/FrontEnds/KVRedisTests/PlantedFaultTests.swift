import KVBase
import KVRedis
import TestSupport
import Testing

/// `PubSubTests` runs the same scenarios without a fault.
@Suite(.ownProcess, .enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  @Test func aMessagePrecedesTheConfirmation() async throws {
    let fixture = try PubSubFixture(fault: .messageBeforeConfirmation)
    #expect(try await !fixture.confirmsFirst("subscribe", version: 2))
  }

  @Test func aMessageOvertakesASubscription() async throws {
    let fixture = try PubSubFixture(fault: .publishOvertakesSubscribe)
    #expect(try await !fixture.deliversLaterMessage("subscribe", publishing: ["publish a first"]))
  }

  @Test func aMessageOvertakesASubscriptionOnABusyLoop() async throws {
    let fixture = try PubSubFixture(fault: .publishOvertakesUnreadSubscribe, loops: 2)
    #expect(try await !fixture.deliversToBusyLoop(publishing: "publish a first"))
  }

  @Test func aMessageFollowsTheEndOfItsSubscription() async throws {
    let fixture = try PubSubFixture(fault: .messageAfterUnsubscribe)
    #expect(try await !fixture.isSilentAfterUnsubscribing(""))
  }
}
