package import JepsenHistory

/// The history and the results of one keyspace in a comparison.
package struct ComparedKeyspace: Sendable {
  package var name: String
  /// A short description of the keyspace.
  package var about: String
  /// True if one of two concurrent updates to a record may be lost.
  package var lastWriteWins: Bool
  /// The client operations issued during the load.
  package var history: [HistoryOperation]
  package var verdicts: [Verdict]
  /// How many additions to the shared test sets were acknowledged, and which of them were lost. All
  /// clients add to the same sets.
  package var additions: Guarantees.AdditionCounts
  /// The same for the increments of the shared counters.
  package var increments = Guarantees.AdditionCounts()
  /// Staleness of the reads of the shared sets. If the last write wins, it ignores the updates that
  /// overlapped another one.
  package var staleness: Guarantees.Staleness
  /// The number of reads that missed only the updates that `staleness` ignores.
  package var racedReads: Int = 0
  /// As `staleness`, but a missed update counts if and only if it was not lost.
  package var survivorStaleness = Guarantees.Staleness(versions: [], times: [], unwritten: 0)
  package var linearizability = Linearizability()
  /// Convergence is measured with marker records written during the faults; `probeRecords` is their
  /// number. `convergenceNanoseconds` is the time from the end of the last fault until every node
  /// had all of them. It is `nil` if there were no markers or the wait timed out.
  package var probeRecords: Int
  package var convergenceNanoseconds: UInt64?

  package init(
    name: String, about: String, lastWriteWins: Bool, history: [HistoryOperation],
    verdicts: [Verdict],
    additions: Guarantees.AdditionCounts, staleness: Guarantees.Staleness, probeRecords: Int,
    convergenceNanoseconds: UInt64?
  ) {
    self.name = name
    self.about = about
    self.lastWriteWins = lastWriteWins
    self.history = history
    self.verdicts = verdicts
    self.additions = additions
    self.staleness = staleness
    self.probeRecords = probeRecords
    self.convergenceNanoseconds = convergenceNanoseconds
  }
}

/// The results of running the same load and the same faults against several keyspaces of one
/// cluster.
package struct ComparisonRecord: Sendable {
  /// The settings and faults that all keyspaces share. Its history is empty.
  package var run: RunRecord
  package var keyspaces: [ComparedKeyspace]
  package var cuts: [NodeCut] = []
  /// The time for which the machine stalled the cluster during the load.
  package var stalledNanoseconds: UInt64 = 0

  package init(run: RunRecord, keyspaces: [ComparedKeyspace]) {
    self.run = run
    self.keyspaces = keyspaces
  }

  /// Returns the number of the node, counted from 1, with which `client` is colocated.
  package static func localNode(of client: Int, _ nodes: Int) -> Int { client % nodes + 1 }

  func localNode(of operation: HistoryOperation) -> Int {
    Self.localNode(of: run.client(of: operation), run.nodes)
  }

  /// Returns the calls of one side's clients, as `RunRecord.withEnds` does.
  func calls(in keyspace: ComparedKeyspace, at side: ComparisonAnalysis.Side) -> [HistoryOperation]
  {
    run.withEnds(keyspace.history.filter { side.nodes.contains(localNode(of: $0)) })
  }
}
