import KVBase
import KVCommand
import KVLog
import KVRaft
import KVState
import Testing

@testable import KVHost

/// Helpers for clusters whose bootstrap was interrupted.
extension TestCluster {
  /// Returns the log of a node that has created its meta group replica, and optionally voted.
  func madeLog(_ at: Int, vote: ReplicaID? = nil) throws -> MemoryLog {
    let log = try Self.makeLog(node: UInt32(at + 1))
    let set = try #require(Bootstrap.replicaSets(nodes[at].configuration).first)
    try log.append([
      .reset(
        .meta, generation: Generation(1), index: .zero, term: .zero,
        configuration: GroupConfiguration(voters: set.voters, learners: set.learners))
    ])
    if let vote { try log.append([.hardState(.meta, HardState(term: Term(1), vote: vote))]) }
    try log.sync()
    return try log.restart()
  }

  func start(_ at: Int, with log: MemoryLog, state: MemoryState = MemoryState()) throws {
    try setUp(at, TestNode(nodes[at].configuration, log: log, state: state, now: now))
  }
}
