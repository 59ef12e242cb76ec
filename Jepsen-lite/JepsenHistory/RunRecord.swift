/// The settings, history and verdicts of a checked run; the input for reports. As in the history,
/// times are nanoseconds on the run's `RunClock`, which starts shortly before the load.
package struct RunRecord: Sendable {
  /// Name and version of the system under test, such as `kvnode 0.2.0` or `etcd 3.5.1`.
  package var system: String
  package var workload: String
  package var nemeses: [String]
  package var seed: UInt64
  package var seconds: Double
  /// Target rate in operations per second; 0 means as fast as the clients can go.
  package var rate: Int
  package var clients: Int
  package var nodes: Int
  /// The number of replicas of each key when the cluster started.
  package var replication: Int
  /// The command line that repeats the run.
  package var command: String
  /// Additional settings to show in reports, such as `linearizable-reads: lease`.
  package var settings: [(name: String, value: String)]
  /// Wall-clock start time of the load, such as `2026-01-31 12:00:00 UTC`.
  package var startedAt: String
  package var loadEndNanoseconds: UInt64
  /// Start time of the final reads, which follow the load and the healing of the cluster.
  package var finalNanoseconds: UInt64 = 0
  /// The recorded client operations, sorted by start time. Empty for `jepsen-lite compare`, which
  /// keeps one history per keyspace.
  package var history: [HistoryOperation]
  package var faults: [FaultRecord]
  package var nodeStates: [NodeState]
  /// The verdicts, in display order.
  package var verdicts: [Verdict]
  /// Verdicts that required the live cluster, and so cannot be recomputed from the history. They
  /// are also in `verdicts`.
  package var liveVerdicts: [Verdict] = []
  /// The nodes that replicate each key at the end of the run, in ascending order, if known.
  package var replicaSets: [String: [Int]] = [:]
  /// The hint totals over time. Empty unless the run tested an ap keyspace.
  package var hints: [HintTotals] = []
  /// The totals of held writes over time. Empty unless the run tested a sloppy keyspace.
  package var heldWrites: [HintTotals] = []
  /// The set additions of a last-write-wins keyspace, which may lose some and still pass.
  package var lastWriteWinsAdditions = Guarantees.AdditionCounts()

  package init(
    system: String, workload: String, nemeses: [String], seed: UInt64, seconds: Double, rate: Int,
    clients: Int, nodes: Int, command: String, startedAt: String
  ) {
    self.system = system
    self.workload = workload
    self.nemeses = nemeses
    self.seed = seed
    self.seconds = seconds
    self.rate = rate
    self.clients = clients
    self.nodes = nodes
    replication = nodes
    self.command = command
    self.startedAt = startedAt
    settings = []
    loadEndNanoseconds = 0
    history = []
    faults = []
    nodeStates = []
    verdicts = []
  }

  /// The worst status among the verdicts on guaranteed properties. From worst to best: violated,
  /// invalid, unknown, passed.
  package var status: Verdict.Status { Verdict.Status(of: verdicts) }
}

extension Verdict.Status {
  /// Picks the worst status among `verdicts`. From worst to best: violated, invalid, unknown,
  /// passed. Verdicts on properties that the system does not guarantee are ignored. If no verdict
  /// remains, the status is `invalid`.
  package init(of verdicts: [Verdict]) {
    let all = verdicts.filter(\.isGuaranteed).map(\.status)
    let worst = [Verdict.Status.violated, .invalid, .unknown].first { all.contains($0) }
    self = worst ?? (all.isEmpty ? .invalid : .passed)
  }
}

/// An injected fault and the evidence that it took effect.
package struct FaultRecord: Hashable, Sendable {
  /// The name of the nemesis, such as `isolate-leader`. For a scheduled fault or a membership
  /// change, its schedule keyword, such as `cut` or `join`.
  package var nemesis: String
  /// Description of the fault and its targets, such as `n2 cut off from n1, n3`.
  package var summary: String
  /// The target nodes.
  package var nodes: [Int]
  /// Why these nodes were chosen.
  package var reason: String
  package var startNanoseconds: UInt64
  package var endNanoseconds: UInt64
  /// The measured effect, such as the number of bytes blocked or the clock offset that was read
  /// back.
  package var proof: String
  /// Whether `proof` shows that the fault took effect.
  package var tookEffect: Bool
  /// The fault in the syntax of a schedule file, with its target nodes named explicitly. Empty if
  /// nothing was injected.
  package var scheduleLine = ""
  /// Whether the fault is a membership change: a node joined, left or was replaced.
  package var changesMembers = false
  /// The rates over time. Empty unless the fault is a flood.
  package var flood: [FloodSample] = []

  package init(
    nemesis: String, summary: String, nodes: [Int], reason: String = "", startNanoseconds: UInt64,
    endNanoseconds: UInt64, proof: String, tookEffect: Bool
  ) {
    self.nemesis = nemesis
    self.summary = summary
    self.nodes = nodes
    self.reason = reason
    self.startNanoseconds = startNanoseconds
    self.endNanoseconds = endNanoseconds
    self.proof = proof
    self.tookEffect = tookEffect
  }
}

/// A flood's calls per second around some time.
package struct FloodSample: Hashable, Sendable {
  package var nanoseconds: UInt64
  package var offered: Int
  /// The calls that succeeded within their deadline.
  package var completed: Int
  /// The calls that a node rejected as overloaded and not started.
  package var refused: Int

  package init(nanoseconds: UInt64, offered: Int, completed: Int, refused: Int) {
    self.nanoseconds = nanoseconds
    self.offered = offered
    self.completed = completed
    self.refused = refused
  }
}

/// The numbers of hints or held writes that all nodes had stored and delivered by some time.
package struct HintTotals: Hashable, Sendable {
  package var nanoseconds: UInt64
  package var stored: Int
  package var delivered: Int

  package init(nanoseconds: UInt64, stored: Int, delivered: Int) {
    self.nanoseconds = nanoseconds
    self.stored = stored
    self.delivered = delivered
  }
}

/// An interval during which a node stayed in one state.
package struct NodeState: Hashable, Sendable {
  package enum Condition: String, Hashable, Sendable {
    /// The node is running and leads the Raft group that the harness monitors.
    case leader
    case follower
    /// The node is running, but its role is unknown.
    case running
    case paused
    case down
    /// The node has not joined the cluster yet, has left it, or is waiting to be replaced.
    case absent
  }

  package var node: Int
  package var condition: Condition
  package var startNanoseconds: UInt64
  package var endNanoseconds: UInt64

  package init(
    node: Int, condition: Condition, startNanoseconds: UInt64, endNanoseconds: UInt64
  ) {
    self.node = node
    self.condition = condition
    self.startNanoseconds = startNanoseconds
    self.endNanoseconds = endNanoseconds
  }
}
