import KVBase
import KVCommand
import KVNodeContract
import Testing

@testable import KVNodeCore

@Suite struct ComparisonResultsTests {
  private let group = GroupID(1)
  private let learner = ReplicaID(node: NodeID(9))
  private var results = ComparisonResults()
  private var outputs = NodeOutputs()
  private var index = LogIndex.zero

  @discardableResult
  private mutating func record(
    voters: [UInt64?], learner digest: UInt64?, isOwn: Bool = true
  ) -> StateComparison {
    var replicas = [StateComparison.Replica(learner, isVoter: false, digest: digest)]
    for (at, digest) in voters.enumerated() {
      let id = ReplicaID(node: NodeID(UInt32(at + 1)))
      replicas.append(StateComparison.Replica(id, isVoter: true, digest: digest))
    }
    index = index.next
    let comparison = StateComparison(group: group, index: index, replicas: replicas)
    results.record(comparison, isOwn: isOwn, now: .zero, &outputs)
    return comparison
  }

  @Test mutating func aLeaderAndItsCopyAreNotAMajority() {
    let copied = record(voters: [7, nil, nil], learner: 7)
    #expect(copied.matching.isEmpty)
    let split = record(voters: [7, nil, nil], learner: 8)
    #expect(split.matching.isEmpty && split.differing.count == 2)
    record(voters: [7, nil, nil], learner: 7)
    #expect(results.alarm() != nil)
  }

  @Test mutating func aQuorumThatAgreesVerifiesTheLearner() {
    let groups: [[UInt64?]] = [[7], [7, 7], [7, 7, nil], [7, 7, 7, nil, nil]]
    for voters in groups {
      let comparison = record(voters: voters, learner: 7)
      #expect(comparison.matching.contains(learner))
    }
  }

  @Test mutating func aMoveDoesNotRelyOnAResultThatMayHaveBeenResent() {
    record(voters: [7], learner: 7, isOwn: false)
    #expect(results.recent(of: group, now: .zero) == nil)
  }

  @Test mutating func theRetryDelayDoublesUpToItsLimit() {
    let delays: [UInt64] = [30, 60, 120, 240, 480, 960, 1800, 1800]
    for seconds in delays {
      record(voters: [7, 7, 7], learner: 8)
      let before = Instant.zero + TimeAmount.seconds(seconds - 1)
      let after = Instant.zero + TimeAmount.seconds(seconds)
      #expect(results.backedOff(in: group, now: before) == [learner])
      #expect(results.backedOff(in: group, now: after).isEmpty)
    }
  }

  @Test mutating func aRebuildThatDoesNotHelpIsNotRepeatedAtOnce() {
    let soon = Instant.zero + TimeAmount.seconds(1)
    record(voters: [7, 7, 8], learner: nil)
    results.awaitRebuild(in: group, now: .zero)
    #expect(results.isRecheckDue(of: group, now: soon))
    record(voters: [7, 7, 8], learner: nil)
    results.awaitRebuild(in: group, now: .zero)
    #expect(!results.isRecheckDue(of: group, now: soon))
  }

  @Test mutating func theHistoryKeepsAnUnresolvedDivergence() {
    let divergence = record(voters: [7, 7, 7], learner: 8)
    let partial = record(voters: [7, 7, 7], learner: nil)
    #expect(results.comparisons(of: group) == [divergence, partial])
  }
}
