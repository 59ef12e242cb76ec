import KVBase
import KVClientCore
import KVCommand
import KVEtcdWire
import KVWire
import Testing

@testable import KVEtcd

/// The outcome of a read from a replica with this state.
func replica(at revision: Revision, floor: Revision = 0) -> Outcome {
  let reply = HistoryReply(.done, keyspace: KeyspaceID(5), revision: revision, floor: floor)
  let receipt = Receipt(
    served: .stale, node: NodeID(1), group: GroupID(1), term: Term(1), index: .zero, replicas: 1)
  return .applied(.history(reply), receipt)
}

@Suite struct SerializableReadTests {
  private let returned = ReturnedRevisions()
  private let noLeader = Outcome.rejected(Failure(.unavailable, .noLeader, notStarted: true, ""))

  /// Returns the targets of the attempts, and then the result. The last outcome repeats.
  private func read(
    _ outcomes: Outcome..., timeout: TimeAmount = .seconds(3600), during: () -> Void = {}
  ) async -> [String] {
    var steps: [String] = []
    let options = CallOptions(timeout: timeout, consistency: .stale)
    func respond(_ step: String) -> Outcome {
      steps.append(step)
      during()
      return outcomes[min(steps.count, outcomes.count) - 1]
    }
    let outcome = await SerializableRead.run(options, after: returned) { _ in
      respond("head")
    } attempt: {
      respond($0.consistency == .stale ? "replica" : $0.after == nil ? "leader" : "recent replica")
    }
    guard case .applied(.history(let reply), _) = outcome else {
      return steps + [EtcdError(outcome).message]
    }
    return steps + ["\(reply.revision)"]
  }

  @Test func theLeaderReplacesOnlyALaggingReplica() async {
    returned.record(7)
    #expect(await read(replica(at: 7)) == ["replica", "7"])
    #expect(await read(replica(at: 6), replica(at: 8)) == ["replica", "leader", "8"])
  }

  @Test func anotherReplicaServesTheReadWithoutALeader() async {
    returned.record(7)
    let steps = await read(replica(at: 6), noLeader, replica(at: 6), replica(at: 7))
    #expect(steps == ["replica", "leader", "head", "head", "recent replica", "7"])
  }

  @Test func aCancelledReadIsNotRepeated() async {
    returned.record(7)
    let task = Task {
      await read(replica(at: 6), replica(at: 7)) {
        unsafe withUnsafeCurrentTask { unsafe $0?.cancel() }
      }
    }
    #expect(await task.value == ["replica", EtcdError.timedOut.message])
  }

  @Test func aReadTimesOutIfOnlyALaggingReplicaResponds() async {
    returned.record(7)
    let steps = await read(replica(at: 6), timeout: .zero)
    #expect(steps == ["replica", EtcdError.timedOut.message])
  }

  @Test func theFirstReadOfAPortPrefersTheLeader() async {
    #expect(await read(replica(at: 7)) == ["leader", "7"])
    #expect(await read(noLeader, replica(at: 6)) == ["leader", "replica", "6"])
  }

  @Test func thePortFollowsAnImportToALowerRevision() async {
    returned.record(900, floor: 900)
    let imported = replica(at: 5, floor: 5)
    // The concurrent response could be newer than the leader's reply.
    let steps = await read(imported) { returned.record(6, floor: 5) }
    #expect(steps == ["replica", "leader", "5"])
    #expect(returned.mark.isAhead(of: imported))
    #expect(await read(replica(at: 6, floor: 5)) == ["replica", "leader", "6"])
    #expect(await read(replica(at: 6, floor: 5)) == ["replica", "6"])
  }
}
