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
}
