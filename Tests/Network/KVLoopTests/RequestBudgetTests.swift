import KVLoop
import Testing

@Suite final class RequestBudgetTests {
  private let budget = RequestBudget(bufferLimit: 64 << 20, workingLimit: 4 << 20)
  private var closed: [String] = []

  private func share(_ name: String, of port: PortBuffers, mebibytes: Int) -> PortBuffers.Share {
    let share = PortBuffers.Share(of: port) { self.closed.append(name) }
    share.heldBytes = mebibytes << 20
    return share
  }

  @Test func anExcessClosesTheCostliestConnection() {
    let port = PortBuffers(budget)
    let large = share("large", of: port, mebibytes: 60)
    let small = share("small", of: port, mebibytes: 4)
    #expect(closed.isEmpty)
    small.heldBytes += 1 << 20
    #expect(closed == ["large"] && budget.closedConnections == 1)
    large.heldBytes = 0
    large.end()
    #expect(budget.usedBytes == 5 << 20)
    small.end()
    #expect(budget.usedBytes == 0)
  }

  @Test func aFullPortLeavesAThirdToAnother() {
    let full = share("full", of: PortBuffers(budget), mebibytes: 64)
    defer { full.end() }
    let other = share("other", of: PortBuffers(budget), mebibytes: 21)
    #expect(closed.isEmpty)
    other.heldBytes += 1 << 20
    #expect(closed == ["other"])
  }

  @Test func newCommandsLeaveRoomForRunningOnes() {
    let running = RequestBudget.Reservation(in: budget)
    #expect(running.admit(1 << 20))
    #expect(!RequestBudget.Reservation(in: budget).admit(1 << 20))
    #expect(running.resize(to: 4 << 20))
  }

  @Test func onlyLargeReservationsAreRefused() {
    let first = RequestBudget.Reservation(in: budget)
    let second = RequestBudget.Reservation(in: budget)
    #expect(first.resize(to: 4160 << 10))
    #expect(!second.resize(to: 65 << 10))
    #expect(second.resize(to: 64 << 10))
    first.release()
    #expect(second.resize(to: 1088 << 10))
    #expect(budget.usedBytes == 1 << 20)
    second.release()
  }
}
