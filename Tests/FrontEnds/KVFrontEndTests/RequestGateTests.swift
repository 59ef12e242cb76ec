import KVBase
import KVClient
import KVFrontEnd
import TestSupport
import Testing

@Suite(.ownProcess) struct RequestGateTests {
  private let gate = RequestGate("scans", limit: 2)

  private func expectFull() async {
    await #expect(throws: KVError.self) { try await gate.enter(within: .milliseconds(1)) }
  }

  @Test func aWaiterTakesTheSlotOfAFinishedRequest() async throws {
    for _ in 0..<2 { try await gate.enter(within: .zero) }
    async let waiter: Void = gate.enter(within: .seconds(60))
    gate.leave()
    try await waiter
    await expectFull()
  }

  @Test func anAbandonedWaitTakesNoSlot() async throws {
    for _ in 0..<2 { try await gate.enter(within: .zero) }
    await expectFull()
    let cancelled = Task { try await gate.enter(within: .seconds(60)) }
    cancelled.cancel()
    await #expect(throws: KVError.self) { try await cancelled.value }
    gate.leave()
    try await gate.enter(within: .zero)
    await expectFull()
  }

  @Test func aLargeRequestMayExceedTheLimit() {
    #expect(gate.enterIfOpen())
    #expect(gate.enterIfOpen(places: 8))
    gate.leave()
    #expect(!gate.enterIfOpen())
    gate.leave(places: 8)
    #expect(gate.enterIfOpen())
  }

  @Test func retriesRunInOrderUntilTheGateIsFullAgain() {
    let retried = Locked<[Int]>([])
    #expect(gate.enterIfOpen(places: 2))
    for number in 1...4 {
      gate.whenOpen { [gate] in
        retried.withLock { $0.append(number) }
        // The first waiter no longer needs a place.
        if number > 1 { #expect(gate.enterIfOpen()) }
      }
    }
    #expect(retried.withLock { $0.isEmpty })
    gate.leave(places: 2)
    #expect(retried.withLock { $0 } == [1, 2, 3])
    gate.leave()
    #expect(retried.withLock { $0 } == [1, 2, 3, 4])
  }
}
