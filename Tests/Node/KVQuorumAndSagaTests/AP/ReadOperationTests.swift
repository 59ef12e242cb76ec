import KVBase
import KVCommand
import KVLeaderless
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeCore

/// Tests how one read accumulates the responses of its replicas.
@Suite struct ReadOperationTests {
  private let replicas = (1...3).map { ReplicaID(node: NodeID(UInt32($0))) }

  private func time(_ milliseconds: UInt64) -> HybridTime {
    HybridTime(milliseconds: milliseconds)
  }

  private func read() -> ReadOperation {
    let name = KeyName(KeyspaceID(9), "k")
    let request = APRequest(
      body: .read(name), settings: APSettings(conflict: .siblings), level: .quorum,
      deadline: Instant(nanoseconds: 9), terms: .none)
    return ReadOperation(
      request, of: name,
      quorum: ReadQuorum(needed: 2, epoch: Epoch(1), startedAt: Instant(nanoseconds: 1)),
      caller: .part(of: 1, position: 0))
  }

  private func answer(
    _ at: Int, _ value: Bytes, version: UInt64, stable: UInt64
  ) -> ReadResponse {
    let version = Version(time: time(version), replica: replicas[0])
    let seen = SeenVersions(replicas[0], after: time(stable), through: version.time)
    return ReadResponse(
      replica: replicas[at],
      record: APRecord(.siblings, live: [VersionedValue(version, value)], seen: seen),
      stable: time(stable))
  }

  /// The shortcut for identical records must give the result of the general merge.
  @Test func identicalRecordsAreMergedWithTheHigherStableTime() throws {
    let set = try #require(
      QuorumSet(ReplicaSet(epoch: Epoch(1), voters: replicas), own: replicas[0].node))
    let own = answer(0, "new", version: 3000, stable: 1000)
    var other = own
    other.replica = replicas[1]
    other.stable = time(2000)
    other.purge = PurgePoints(impliedBy: other.stable)
    var read = read()
    #expect(read.add(own, set).isEmpty)
    #expect(read.result(at: time(3000), set) == nil)
    #expect(read.add(other, set).isEmpty)
    let expected = ReadResponse.merged([own, other])
    let result = read.result(at: time(3000), set)
    #expect(result?.record == expected.record && expected.record != own.record)
    #expect(result?.stable == other.stable && result?.purge == other.purge)
  }

  /// One replica holds a value that the others have superseded and no longer list. Its old stable
  /// time makes a merge impossible, but the two replicas that agree form a quorum without it.
  @Test func aLaggingReplicaDoesNotBlockARead() throws {
    let set = try #require(
      QuorumSet(ReplicaSet(epoch: Epoch(1), voters: replicas), own: replicas[0].node))
    var read = read()
    #expect(read.add(answer(0, "new", version: 3000, stable: 2000), set).isEmpty)
    #expect(read.add(answer(1, "old", version: 1000, stable: 500), set).isEmpty)
    #expect(read.merged == nil && read.behind == [replicas[1]])
    #expect(read.add(answer(2, "new", version: 3000, stable: 2000), set).isEmpty)
    #expect(read.result(at: time(3000), set)?.record.live.map(\.value) == ["new"])
  }
}
