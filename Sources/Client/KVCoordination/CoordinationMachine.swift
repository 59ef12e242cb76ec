package import KVBase
package import KVClientCore
package import KVCommand
internal import KVWire

/// A pure state machine that works through client calls. The real client and the simulator drive
/// the same machines.
///
/// The driver calls `advance` at the start, after every other mutating method, and at
/// `nextDeadline`. It starts the calls that `advance` has added, and passes each outcome to
/// `completed`. A machine never cancels a call. It ignores an outcome that it no longer needs.
package protocol CoordinationMachine: Sendable {
  mutating func advance(now: Instant, into calls: inout CoordinationCalls)
  mutating func completed(_ id: CallID, _ outcome: Outcome, now: Instant)
  /// Valid after `advance`. `nil` if the machine waits only for outcomes or for its user.
  var nextDeadline: Instant? { get }
}

/// The calls that a machine has requested. A machine must always get the same instance, which
/// numbers the calls.
package struct CoordinationCalls: Sendable {
  package struct Call: Sendable {
    package var id: CallID
    package var operation: ClientOperation
    package var options: CallOptions
  }

  private var requested: [Call] = []
  private var lastID: UInt64 = 0

  package init() {}

  /// Removes and returns the calls that the driver has to start.
  package mutating func take() -> [Call] {
    defer { requested = [] }
    return requested
  }

  mutating func start(_ operation: ClientOperation, _ options: CallOptions) -> CallID {
    lastID += 1
    requested.append(Call(id: CallID(lastID), operation: operation, options: options))
    return CallID(lastID)
  }
}

/// The reason why a machine has ended.
package enum CoordinationError: Error, Sendable {
  /// A call has failed with this outcome, and repeating it would not help.
  case call(Outcome)
  /// No replica has the changes that follow the watch's cursor.
  case tooOld(PartitionID)
  /// The watch's cursor belongs to a lineage that a restore has discarded.
  case otherLineage(PartitionID)
  /// The watch's next revision is below the floor of its history keyspace.
  case compacted(floor: Revision)
  /// The lock was still held by another client when the wait ended.
  case lockBusy
  /// The lease has ended, or may have ended because no renewal was confirmed in time.
  case leaseLost

  static func refusal(_ code: StatusCode, _ message: String) -> CoordinationError {
    .call(.rejected(Failure(code, .none, notStarted: true, message)))
  }
}

/// The limits and intervals of watches, leases and locks.
enum CoordinationLimits {
  /// How long a node holds the poll of an idle watch.
  static var pollWait: TimeAmount { .seconds(10) }
  /// The delay before a failed call is repeated.
  static var retryDelay: TimeAmount { .milliseconds(50) }
  /// The longest delay between two passes over the replicas of a partition.
  static var longestBackoff: TimeAmount { .seconds(1) }
  /// The minimum time between two fetches of the cluster map by a running watch.
  static var mapInterval: TimeAmount { .seconds(1) }
  /// How long a watch stays on a follower after the leader has failed to serve it.
  static var leaderAvoidance: TimeAmount { .seconds(10) }
  /// How long a watch waits for unavailable replicas after the others have reported `tooOld`.
  static var tooOldWait: TimeAmount { .seconds(60) }
  /// A watch by revision returns to the state store after more consecutive failures than this.
  static var failedPolls: UInt64 { 2 }
  /// The number of records that a watch requests for each page of its initial listing.
  static var pageRecords: Int { 1024 }
  static var lockNameBytes: Int { 1024 }
  /// A contender gives up a free lock after this many renewals that left too little of the lease.
  static var lateRenewals: Int { 5 }
  static var shortestLock: TimeAmount { .milliseconds(100) }
}

extension Outcome {
  var failure: Failure? {
    switch self {
    case .rejected(let failure), .unknown(let failure): failure
    default: nil
    }
  }

  /// Whether the call has failed for a reason that may pass, such as an election.
  var isTransient: Bool {
    guard let failure, failure.reason != .otherCluster else { return false }
    switch failure.code {
    case .unavailable, .deadlineExceeded, .resourceExhausted, .aborted, .internal, .unknown,
      .failedPrecondition:
      return true
    default: return false
    }
  }

  /// The result of a transaction that has run.
  package var transaction: TransactionResult? {
    guard case .applied(.transaction(let result), _) = self else { return nil }
    return result
  }
}

extension CallOptions {
  /// These options with only the keyspace, the timeouts and the trace. Reads are linearizable.
  package var plain: CallOptions {
    var options = CallOptions(keyspace: keyspace, timeout: timeout)
    options.timeoutIfBusy = timeoutIfBusy
    options.traceparent = traceparent
    return options
  }
}

/// Returns the earliest of the deadlines that exist.
func earliest(_ deadlines: Instant?...) -> Instant? { deadlines.compactMap { $0 }.min() }
