import KVBase
import KVCommand
import KVLeaderless
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// Tests how a scan merges the pages of several replicas.
@Suite struct ScanOperationTests {
  private static let keyspace = KeyspaceID(9)
  private let later = Instant(nanoseconds: 2)

  private func page(
    _ node: UInt32, _ keys: [Bytes], _ value: Bytes, version: UInt64, more: Bool
  ) -> ScanOperation.Page {
    let replica = ReplicaID(node: NodeID(node))
    let version = Version(time: HybridTime(milliseconds: version), replica: replica)
    let record = APRecord(.lastWriteWins, live: [VersionedValue(version, value)])
    return ScanOperation.Page(
      replica: replica, records: keys.map { KeyedRecord(KeyName(Self.keyspace, $0), record) },
      more: more, stable: .zero)
  }

  /// One replica's page ends early and has newer values. The other page reaches further, but its
  /// remaining values may be outdated too.
  @Test(arguments: [false, true])
  func keysBeyondTheShortestPageAreLeftToTheNextPage(descending: Bool) throws {
    let voters = (1...3).map { ReplicaID(node: NodeID(UInt32($0))) }
    let set = try #require(
      QuorumSet(ReplicaSet(epoch: Epoch(1), voters: voters), own: NodeID(1)))
    let keys: [Bytes] = descending ? ["d", "c", "b", "a"] : ["a", "b", "c", "d"]
    let range = RecordRange(
      Self.keyspace, from: Bytes(), to: nil, descending: descending, limit: 10)
    let request = APRequest(
      body: .scan(range, keysOnly: false), settings: APSettings(), level: .quorum,
      deadline: Instant(nanoseconds: 9), terms: .none)
    var scan = ScanOperation(
      request: request, range: range, keysOnly: false,
      quorum: ReadQuorum(needed: 2, epoch: Epoch(1), startedAt: Instant(nanoseconds: 1)),
      caller: Requester.client(Caller(connection: ConnectionID(1), stream: 1)))
    scan.add(page(1, Array(keys[..<2]), "new", version: 2000, more: true))
    #expect(scan.result(at: HybridTime(milliseconds: 3000), set) == nil)
    scan.add(page(2, keys, "old", version: 1000, more: false))
    #expect(scan.result(at: HybridTime(milliseconds: 3000), set) == nil)
    let repairs = scan.dueRepairs(1, delay: .seconds(60), now: later)
    guard case .send(.merge(_, let records), voters[1], _)? = repairs.first
    else { throw TestCluster.TestFailure("the second replica is not repaired") }
    #expect(records.map(\.name.key) == Array(keys[..<2]))
    scan.repairAcknowledged(voters[1], clock: .zero)
    let result = scan.result(at: HybridTime(milliseconds: 3000), set)
    #expect(result?.found.map(\.key) == Array(keys[..<2]))
    #expect(result?.found.map { $0.found.values.map(\.value) } == [["new"], ["new"]])
    #expect(result?.more == true)
  }

  /// Otherwise a later scan of other replicas could return the value again.
  @Test func anExpiredValueIsHiddenOnlyWhenAQuorumOfClocksIsPastIt() throws {
    let voters = (1...3).map { ReplicaID(node: NodeID(UInt32($0))) }
    let set = try #require(QuorumSet(ReplicaSet(epoch: Epoch(1), voters: voters), own: NodeID(1)))
    let range = RecordRange(Self.keyspace, from: Bytes(), to: nil, limit: 10)
    var scan = ScanOperation(
      request: APRequest(
        body: .scan(range, keysOnly: true), settings: APSettings(), level: .quorum,
        deadline: .distantFuture, terms: .none), range: range, keysOnly: true,
      quorum: ReadQuorum(needed: 2, epoch: Epoch(1), startedAt: .zero),
      caller: .sagaStep(1))
    let expiry = HybridTime(milliseconds: 2000)
    var own = page(1, ["a"], "value", version: 1000, more: false)
    own.records[0].record.live[0].expiry = expiry
    own.clock = expiry
    scan.add(own)
    scan.add(.init(replica: voters[1], records: own.records, more: false, stable: .zero))
    #expect(scan.result(at: expiry, set) == nil)
    #expect(scan.dueRepairs(1, delay: .zero, now: later).count == 1)
    #expect(scan.dueRepairs(1, delay: .seconds(60), now: later + .seconds(30)).isEmpty)
    scan.repairAcknowledged(voters[1], clock: HybridTime(milliseconds: 1999))
    #expect(scan.result(at: expiry, set) == nil)
    scan.repairAcknowledged(voters[1], clock: expiry)
    #expect(scan.result(at: expiry, set)?.found.isEmpty == true)
  }
}
