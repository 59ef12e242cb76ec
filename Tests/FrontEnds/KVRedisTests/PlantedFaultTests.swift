import KVBase
import KVRESP
import TestSupport
import Testing

@testable import KVRedis

/// `PubSubTests` and the tests of outages run the same scenarios without a fault.
@Suite(.ownProcess, .enabled(if: FaultPlanting.isAvailable)) struct PlantedFaultTests {
  @Test func aMessagePrecedesTheConfirmation() async throws {
    let fixture = try PubSubFixture(fault: PubSubFault.messageBeforeConfirmation)
    #expect(try await !fixture.confirmsFirst("subscribe", version: 2))
  }

  @Test func aMessageOvertakesASubscription() async throws {
    let fixture = try PubSubFixture(fault: PubSubFault.publishOvertakesSubscribe)
    #expect(try await !fixture.deliversLaterMessage("subscribe", publishing: ["publish a first"]))
  }

  @Test func aMessageOvertakesASubscriptionOnABusyLoop() async throws {
    let fixture = try PubSubFixture(fault: PubSubFault.publishOvertakesUnreadSubscribe, loops: 2)
    #expect(try await !fixture.deliversToBusyLoop(publishing: "publish a first"))
  }

  @Test func aMessageFollowsTheEndOfItsSubscription() async throws {
    let fixture = try PubSubFixture(fault: PubSubFault.messageAfterUnsubscribe)
    #expect(try await !fixture.isSilentAfterUnsubscribing(""))
  }

  @Test func anOutageClosesAnUndecidedPop() async throws {
    #expect(try await !PubSubFixture.answersUndecidedPop(fault: .undecidedCommandClosed))
  }

  @Test func aPipelineWithAnEffectEndsWithLoading() {
    var state = OutageReplies()
    FaultPlanting.with(fault: OutageFault.loadingAfterEffect) { state.sent([.ok]) }
    #expect(state.replacements(for: [.error("TRYAGAIN no leader")]) != nil)
  }
}
