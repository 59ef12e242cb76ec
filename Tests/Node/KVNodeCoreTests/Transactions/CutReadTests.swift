import KVBase
import KVCommand
import KVState
import KVWire
import Testing

@testable import KVQuorumAndSagaTests

/// Reads in a cut, on the participant of a transaction whose finish is delayed.
@Suite struct CutReadTests {
  private let pair: TwoPhaseCluster
  private var savedViews: Int { pair.cluster.nodes[pair.participant].machines.savedViews.count }

  init() throws {
    pair = try TwoPhaseCluster()
    try pair.begin(holding: .finish)
  }

  private func send(_ step: CutRequest.Step, at positions: [UInt64] = []) throws -> () -> Reply? {
    var cut = CutRequest(step, hold: .call, reader: 1)
    cut.positions = positions.enumerated().map {
      PartitionMark(PartitionID(UInt16($0)), at: LogIndex($1))
    }
    var request = pair.scan
    request.cut = CutRequest.Shared(cut)
    return try pair.send(request)
  }

  private func page(_ reply: Reply?) throws -> GroupPage {
    guard case .pages(let pages)? = reply else { throw WireError.invalid("reply") }
    return pages[0]
  }

  private func open() throws -> UInt64 {
    let status = try #require(try page(send(.open)()).cut)
    #expect(status.kind == .locked && status.awaitsRelease)
    return status.state.position.rawValue
  }

  @Test(arguments: [(.max, "2"), (0, "1")] as [(UInt64, Bytes)])
  func aReadWaitsForTheFinish(coordinator: UInt64, expected: Bytes) throws {
    let reply = try send(.read, at: [coordinator, open()])
    try pair.cluster.run(milliseconds: 250)
    #expect(reply() == nil)
    try pair.release()
    #expect(try page(reply()).records.map(\.record.value) == [expected])
    #expect(try pair.stored() == "2 2" && savedViews == 1)
    _ = try send(.release)
    #expect(savedViews == 0)
  }

  @Test func aLongWaitEndsWithTheRefusalOfALock() throws {
    let reply = try send(.read, at: [.max, open()])
    try pair.cluster.run(milliseconds: 700)
    #expect(reply()?.refusal?.cause == .lock)
  }

  @Test func theViewEndsWithItsClaim() throws {
    _ = try open()
    try pair.release()
    #expect(savedViews == 1)
    try pair.cluster.run(milliseconds: 5500)
    #expect(savedViews == 0)
  }
}
