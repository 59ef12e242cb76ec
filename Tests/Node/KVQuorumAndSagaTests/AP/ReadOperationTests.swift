import KVBase
import KVCommand
import KVLeaderless
import KVWire
import Testing

@testable import KVAPEngine
@testable import KVNodeContract
@testable import KVNodeCore

/// Tests how one read accumulates the responses of its replicas.
@Suite struct ReadOperationTests {
  private let replicas = (1...3).map { ReplicaID(node: NodeID(UInt32($0))) }

  private func time(_ milliseconds: UInt64) -> HybridTime {
    HybridTime(milliseconds: milliseconds)
  }

  private func read(at level: Consistency = .quorum) -> ReadOperation {
    let name = KeyName(KeyspaceID(9), "k")
    let request = APRequest(
      body: .read(name), settings: APSettings(conflict: .siblings), level: level,
      deadline: Instant(nanoseconds: 9), terms: .none)
    return ReadOperation(
      request, of: name,
      quorum: ReadQuorum(
        needed: level.needed(of: 3), epoch: Epoch(1), startedAt: Instant(nanoseconds: 1)),
      caller: .part(of: 1, position: 0))
  }

  private func merge() -> ReadMerge { ReadMerge(read().quorum, level: .quorum, seen: nil) }

  /// Returns the result that `other` gives without a merge, after the coordinator has read `own`.
  private func match(
    _ own: ReadResponse, _ other: ReadResponse, epoch: UInt64 = 1, level: Consistency = .quorum
  ) throws -> FinishedRead? {
    func set(_ epoch: UInt64) throws -> QuorumSet {
      try #require(
        QuorumSet(ReplicaSet(epoch: Epoch(epoch), voters: replicas), own: replicas[0].node))
    }
    let answers = [own, other].map {
      ReadOperation.Answer(
        operation: 1, replica: $0.replica, record: $0.record, stable: $0.stable, clock: $0.clock,
        purge: $0.purge)
    }
    var read = read(at: level)
    var usage = ResourceUsage()
    var losses = LostRecords()
    let alone = read.match(answers[0], at: time(5000), try set(1))
    #expect(alone == nil)
    _ = read.responded(
      answers[0], in: try set(1), peers: PeerTable(), counting: &usage, reportingTo: &losses)
    return read.match(answers[1], at: time(5000), try set(epoch))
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

  @Test func onlyAQuorumOfEqualRecordsInOneEpochNeedsNoMerge() throws {
    let own = answer(0, "new", version: 3000, stable: 1000)
    var other = answer(1, "new", version: 3000, stable: 1000)
    other.stable = time(2000)
    let result = try match(own, other)
    let merged = ReadResponse.merged([own, other])
    #expect(result?.found == merged.found(of: read().name, at: time(5000)))
    #expect(result?.responders == [NodeID(1), NodeID(2)] && result?.heldBytes == 3)
    #expect(try match(own, own) == nil)
    #expect(try match(own, other, epoch: 2) == nil)
    #expect(try match(own, other, level: .all) == nil)
    #expect(try match(own, answer(1, "newer", version: 4000, stable: 1000)) == nil)
  }

  @Test func anExpiredValueMatchesOnlyIfTheOtherClockHasPassedItsExpiry() throws {
    var own = answer(0, "new", version: 3000, stable: 1000)
    own.record.live[0].expiry = time(4000)
    var other = own
    other.replica = replicas[1]
    other.clock = time(3999)
    #expect(try match(own, other) == nil)
    other.clock = time(4000)
    #expect(try match(own, other)?.found.values == [])
  }

  @Test func eachNodeAsksItsSuccessorFirstInEveryPartition() {
    for voters in [replicas, Array(replicas.reversed())] {
      let placed = ReplicaSet(epoch: Epoch(1), voters: voters)
      let asked = replicas.map { QuorumSet(placed, own: $0.node)?.readOrder.first }
      #expect(asked == [replicas[1], replicas[2], replicas[0]])
    }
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
    var read = merge()
    #expect(read.add(own, set).isEmpty)
    #expect(read.result(at: time(3000), set) == nil)
    #expect(read.add(other, set).isEmpty)
    let expected = ReadResponse.merged([own, other])
    let result = read.result(at: time(3000), set)
    #expect(result?.record == expected.record && expected.record != own.record)
    #expect(result?.stable == other.stable && result?.purge == other.purge)
  }

  @Test(arguments: [(0, [10, 20, 40, 80, 160, 320, 640, 1140]), (300, [10, 320, 940])])
  func aLaggingReplicaIsQueriedAgainWithBackOff(delay: Int, expected: [Int]) throws {
    let set = try #require(
      QuorumSet(ReplicaSet(epoch: Epoch(1), voters: replicas), own: replicas[0].node))
    var read = merge()
    _ = read.add(answer(0, "new", version: 3000, stable: 2000), set)
    _ = read.add(answer(1, "old", version: 1000, stable: 500), set)
    let times = stride(from: 10, through: 1500, by: 10).filter {
      let now = Instant.zero + .milliseconds(UInt64($0))
      return read.laggingToQuery(delay: .milliseconds(UInt64(delay)), now: now) == [replicas[1]]
    }
    #expect(times == expected)
  }

  /// One replica holds a value that the others have superseded and no longer list. Its old stable
  /// time makes a merge impossible, but the two replicas that agree form a quorum without it.
  @Test func aLaggingReplicaDoesNotBlockARead() throws {
    let set = try #require(
      QuorumSet(ReplicaSet(epoch: Epoch(1), voters: replicas), own: replicas[0].node))
    var read = merge()
    #expect(read.add(answer(0, "new", version: 3000, stable: 2000), set).isEmpty)
    #expect(read.add(answer(1, "old", version: 1000, stable: 500), set).isEmpty)
    #expect(read.merged == nil && read.behind == [replicas[1]])
    #expect(read.add(answer(2, "new", version: 3000, stable: 2000), set).isEmpty)
    #expect(read.result(at: time(3000), set)?.record.live.map(\.value) == ["new"])
  }
}
