package import KVBase
package import KVCommand
internal import KVNodeContract
internal import KVSaga
internal import KVState
internal import KVWire

/// A command that is not in the log yet. It has the facts by which a leader orders and admits it,
/// so the leader decodes it again only to compare its keys with locks.
package struct PendingWrite: Sendable {
  enum Kind: Sendable {
    case plain
    /// A history operation that both writes and reads ranges. See `ScanningWrites`.
    case scanning
    /// The entries of a transaction across partitions. The first two take locks.
    case begin, prepare, transactionEnd
    case saga, backupStep, restore, expiry, drop
  }

  var command: Bytes
  /// `nil` if the node itself has issued the command.
  var caller: Caller?
  /// The ticket of the lock that the `LockTable` has reserved for the write.
  var lock: UInt64?
  let arrival: Instant
  /// The time from the arrival for which the client waits.
  let timeout: TimeAmount?
  private(set) var kind: Kind = .plain
  /// Whether the write may exceed the limits on proposals. See `CPLimits.reservedProposals`.
  var usesReserve: Bool = false
  /// The keyspace whose records the command changes, if there is exactly one.
  private(set) var keyspace: KeyspaceID?

  /// Describes a client's mutation of a single key.
  package init(_ command: Bytes, in keyspace: KeyspaceID?, arrival: Instant, timeout: TimeAmount?) {
    self.command = command
    self.keyspace = keyspace
    self.arrival = arrival
    self.timeout = timeout
  }

  /// Describes any command of a client. `command` has the encoded session and `body`.
  package init(_ command: Bytes, body: CommandBody, arrival: Instant, timeout: TimeAmount?) {
    let (kind, keyspace) = Self.classify(body)
    self.init(command, in: keyspace, arrival: arrival, timeout: timeout)
    self.kind = kind
    usesReserve = LeaseReserve.admits(body, bytes: command.count)
  }

  /// Describes an internal command.
  init(_ body: CommandBody, usesReserve: Bool = false, now: Now) {
    self.init(body.encoded(), body: body, arrival: now.instant, timeout: nil)
    self.usesReserve = usesReserve
    // If an undecodable entry were committed, it would stop every node that applies it, and would
    // do so again after each restart.
    precondition((try? Command(decoding: command)) != nil, "proposal cannot be decoded: \(body)")
  }

  var deadline: Instant? { timeout.map { arrival + $0 } }
  /// The pause that a backup's step requests. Only the client knows how slow the other groups and
  /// its own links are.
  var requestedPause: TimeAmount { min(timeout ?? .zero, CPLimits.longestBackupPause) }
  var footprint: Footprint? { (try? Command(decoding: command))?.body.footprint }

  private static func classify(_ body: CommandBody) -> (Kind, KeyspaceID?) {
    switch body {
    case .mutate(let keyspace, _, _): return (.plain, keyspace)
    case .transaction(let transaction): return (.plain, transaction.keyspace)
    case .history(let keyspace, let request):
      guard case .operation = request, request.scans else { return (.plain, keyspace) }
      return (.scanning, keyspace)
    case .begin(let plan): return (.begin, plan.transaction.keyspace)
    case .twoPhase(let message):
      return (body.localTransaction == nil ? .transactionEnd : .prepare, message.keyspace)
    case .saga(let entry):
      guard case .message(let message, _)? = try? SagaEntry(decoding: entry) else {
        return (.saga, nil)
      }
      return (.saga, message.operation.keyspace)
    case .backupHold, .backupRelease: return (.backupStep, nil)
    case .restore: return (.restore, nil)
    case .expireDue, .expireDueWithHistory, .sweep, .expire: return (.expiry, nil)
    case .dropKeyspaceRecords(let keyspace): return (.drop, keyspace)
    case .expireSessions, .endSession, .version, .digestState, .quarantine, .raiseVersions,
      .openHistory,
      .raiseRevisions, .meta, .redis, .stage:
      return (.plain, nil)
    }
  }
}

/// The result of an attempt to append a write to the log.
enum Proposal: Sendable {
  case proposed(at: LogIndex)
  /// The leader will try again by itself.
  case waiting
  /// The write has had no effect. Only an internal command can lack a failure.
  case refused(Failure?)

  var index: LogIndex? { if case .proposed(let index) = self { index } else { nil } }
  var isRefused: Bool { if case .refused = self { true } else { false } }
}
