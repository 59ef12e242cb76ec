import KVBase
import KVClientCore
import KVCommand
import KVWire
import Testing

@testable import KVClient

@Suite struct SharedPollsTests {
  private func key(after index: UInt64, wait: UInt32 = 1000) -> SharedPolls.Key? {
    let request = WatchRequest(
      keyspace: KeyspaceID(1), range: KeyRange(key: "k"),
      cursors: [.init(PartitionID(0), after: LogIndex(index))], waitMilliseconds: wait)
    return SharedPolls.Key(.watch(NodeID(1), request), CallOptions())
  }

  @Test func onlyEqualLongPollsShareACall() throws {
    var polls = SharedPolls()
    var answered: [UInt64] = []
    func add(_ id: UInt64, after index: UInt64) throws -> Bool {
      polls.add(id, for: try #require(key(after: index))) { _ in answered.append(id) }
    }
    #expect(try [add(1, after: 5), add(2, after: 5), add(3, after: 6)] == [true, false, true])
    for done in polls.finish(1) { done(.watch([])) }
    #expect(answered == [1, 2])
    #expect(try add(4, after: 5))
    #expect(key(after: 5, wait: 0) == nil)
  }

  @Test func aCallEndsWithItsLastPoll() throws {
    var polls = SharedPolls()
    let key = try #require(self.key(after: 5))
    for id in 1...2 as ClosedRange<UInt64> { _ = polls.add(id, for: key) { _ in } }
    let unused = [1, 1, 2].map { polls.remove($0).map(\.unused) }
    #expect(unused == [.some(nil), nil, 1])
    let startsCall = polls.add(3, for: key) { _ in }
    let counts = [1, 3].map { polls.finish($0).count }
    #expect(startsCall && counts == [0, 1])
  }
}
