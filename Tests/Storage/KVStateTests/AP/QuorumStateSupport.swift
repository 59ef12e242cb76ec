import KVBase
import KVLeaderless
import Testing

@testable import KVState

extension APStates {
  /// Applies entries of the test's partition, including the lookups for parked entries and the
  /// background steps. `defers` decides for each step whether to postpone it.
  func run(
    _ batches: [APEntries], tier: ReadTier = .all, defers: () -> Bool = { false }
  ) throws {
    let partition = QuorumTestCluster.partition
    let machines = StateMachines(store: store)
    // Run a step that an earlier call postponed.
    try runBackgroundTask(partition)
    var requests = [APApplyRequest(partition: partition, batches: batches, end: .zero)]
    while true {
      var outcome = try apply(requests, tier: tier)
      if tier == .all {
        #expect(outcome.backgroundTasks.isEmpty)
        outcome.backgroundTasks = try apply([], tier: .memory).backgroundTasks
      }
      #expect(tier == .memory || outcome.parked.isEmpty)
      requests = try outcome.parked.map { parked in
        #expect(!parked.keys.isEmpty || limits.batchBytes < ReplicaLimits().batchBytes)
        return parked.resumed(with: try machines.lookUp(parked.keys[...]))
      }
      let isLater = defers()
      if !isLater { for partition in outcome.backgroundTasks { try runBackgroundTask(partition) } }
      if requests.isEmpty, isLater || outcome.backgroundTasks.isEmpty { return }
    }
  }

  /// Checks that the replica's records and status match the model.
  func expect(_ naive: NaiveQuorum, sequence: UInt64) throws {
    let partition = QuorumTestCluster.partition
    let nothing = APApplyRequest(partition: partition, batches: [], end: .zero)
    let status = try #require(try apply([nothing], tier: .all).results.last)
    #expect(status.sequence == sequence)
    #expect(status.stable == naive.stable)
    #expect(status.purge == naive.purge)
    #expect(status.fence == naive.fence)
    #expect(status.ceiling == naive.ceiling)
    #expect(status.hints.map(\.replica) == naive.hints.keys.sorted())
    #expect(status.hints.map(\.keys) == naive.hints.keys.sorted().map { naive.hints[$0]?.count })
    // Further tombstones may be waiting to be purged.
    let tombstones = naive.records.values.count { $0.live.last.map { $0.value == nil } ?? false }
    #expect(status.tombstones >= tombstones)
    for (target, names) in naive.hints {
      let all = APQuery.hints(target, after: nil, limit: 1000)
      #expect(try read(partition, all, tier: .all)?.result == .hints(names.sorted(), more: false))
    }
    var pages: [KeyedRecord] = []
    for keyspace in [1, 2, 7].map({ KeyspaceID($0) }) where !naive.dropped.contains(keyspace) {
      let range = RecordRange(keyspace, from: Bytes(), to: nil, limit: 1000)
      guard case .page(let page, false)? = try read(partition, .page(range), tier: .all)?.result
      else {
        Issue.record("no page of \(keyspace)")
        return
      }
      pages += page
    }
    #expect(pages == naive.all)
    for keyed in naive.all {
      let query = APQuery.record(keyed.name, keyed.record.policy)
      let answer = try read(partition, query, tier: .memory) ?? read(partition, query, tier: .all)
      #expect(answer == APQueryResponse(.record(keyed.record), stable: naive.stable))
    }
    try expectSums(naive)
  }

  /// The maintained sums must equal those of a fresh state that received only the same records.
  private func expectSums(_ naive: NaiveQuorum) throws {
    let partition = QuorumTestCluster.partition
    let all = APQuery.sums(through: HybridTime(.max))
    let result = try read(partition, all, tier: .memory)?.result
    guard case .sums(let sums?)? = result else { return }
    let other = APStates<MemoryState>(store: MemoryState())
    let given = APEntries(
      sequence: 1,
      entries: [
        .version(naive.version), .merge(naive.all, stableTime: .zero), .commit(naive.stable),
      ])
    try other.run([given])
    #expect(try other.read(partition, all, tier: .memory)?.result == result)
    let slots = APQuery.outlines(sums.map(\.slot))
    #expect(
      try other.read(partition, slots, tier: .memory) == (try read(partition, slots, tier: .memory))
    )
  }
}
