internal import KVBackup
internal import KVBase
internal import KVClientCore
internal import KVCommand
internal import KVSaga
internal import KVText
internal import KVWire

/// The requests that a restore sends to the cluster.
struct TargetCluster: Sendable {
  /// A step does not match the cluster's stage of the restore.
  struct Outdated: Error {}
  /// A group cannot be locked, because it has taken part in a saga or has a Redis database.
  struct NotLockable: Error {}
  /// An ap replica's write fence has passed the new versions of some rows.
  struct VersionsPassed: Error {}
  /// The backup's keyspaces or users were rejected, so repeating the restore cannot complete it.
  struct NotInstallable: Error { let reason: String }

  static let advice = "check that all nodes are running, and run the restore again"
  /// The longest wait for the status of a node, which may be frozen.
  private static let reportTimeout = TimeAmount.seconds(2)

  let host: any OperatorHost
  let timeout: TimeAmount
  /// A cluster that serves should not stay on a full disk while a request is repeated.
  var waitsForSpace = true

  var options: CallOptions { CallOptions(timeout: timeout) }
  private var reportOptions: CallOptions { CallOptions(timeout: min(timeout, Self.reportTimeout)) }
  /// How long a request is repeated. It is long enough for a node to restart.
  var retryTime: TimeAmount { max(timeout, .seconds(30)) }

  /// Returns a map that the meta group's leader has confirmed. A node that has just restarted or is
  /// cut off serves an old one, which would hide an unfinished restore.
  func map() async throws -> ClusterMap { try await confirmedMap().map }

  private func confirmedMap() async throws -> (map: ClusterMap, reports: [NodeReport]) {
    let deadline = host.now.instant + timeout
    while true {
      let map = try await host.map(options)
      let outcomes = await host.perform(all: map.members.map { .status($0.node) }, reportOptions)
      let reports = outcomes.compactMap { if case .status(let report) = $0 { report } else { nil } }
      if reports.isEmpty, let denied = outcomes.first(where: { $0.denial != nil }) {
        throw OperatorError.call(denied)
      }
      let metas = reports.flatMap(\.groups).filter { $0.group == .meta }
      let voters = map.replicaSet(of: .meta)?.voters.count ?? 0
      // A new leader may not have applied its log yet, and a former one may not know its successor.
      let hasLeader = metas.contains { leader in
        leader.role == .leader && leader.applied == leader.last
          && metas.count { $0.term == leader.term && $0.role != .learner } * 2 > voters
      }
      if hasLeader, reports.allSatisfy({ $0.epoch <= map.epoch }) { return (map, reports) }
      guard host.now.instant < deadline else {
        throw OperatorError.failed(
          .unavailable,
          "no leader of the meta group confirms the cluster map; check that a majority of the nodes"
            + " is running, and retry")
      }
      try await host.sleep(for: .milliseconds(50))
    }
  }

  /// Waits until no node that responds has an older map than the meta group's leader has now. The
  /// wait is short, because a swap is running and a node may be cut off from that leader.
  func awaitMapOnReachableNodes() async throws {
    let (current, first) = try await confirmedMap()
    var reports = first
    let deadline = host.now.instant + Self.reportTimeout
    while host.now.instant < deadline {
      let behind = reports.filter { $0.epoch < current.epoch }
      guard !behind.isEmpty else { return }
      try await host.sleep(for: .milliseconds(20))
      reports = await host.perform(all: behind.map { .status($0.node) }, reportOptions)
        .compactMap { if case .status(let report) = $0 { report } else { nil } }
    }
  }

  /// Waits until `problem` returns `nil` for the cluster's version.
  func awaitVersion(for wait: TimeAmount, problem: (ClusterVersion) -> String?) async throws {
    let deadline = host.now.instant + wait
    while let message = problem(try await map().version) {
      guard host.now.instant < deadline else {
        throw OperatorError.failed(.failedPrecondition, message)
      }
      try await host.sleep(for: .milliseconds(100))
    }
  }

  /// Repeats `body` if its map was stale, or has changed since it was fetched.
  func repeatingIfOutdated<Result>(_ body: () async throws -> Result) async throws -> Result {
    for _ in 0..<50 {
      do {
        return try await body()
      } catch is Outdated {
        try await host.sleep(for: .milliseconds(100))
      }
    }
    throw OperatorError.restoreRefused(.outdated)
  }

  /// Sends an entry to the meta group, and ignores the outcome.
  func sendOnce(_ entry: RestoreEntry) async {
    _ = await host.perform(.restore(.entry(entry), .meta, nil), options)
  }

  /// Sends a step to the leader of `group`, or to `node`.
  @discardableResult
  func send(_ request: RestoreRequest, to group: GroupID, on node: NodeID? = nil) async throws
    -> (result: CommandResult, receipt: Receipt)
  {
    let outcome = try await perform(.restore(request, group, node), options)
    switch outcome {
    case .applied(.done, let receipt): return (.done, receipt)
    case .applied(.transaction(let state), let receipt): return (.transaction(state), receipt)
    case .rejected(let failure) where failure.code == .outOfRange: throw VersionsPassed()
    case .unknown(let failure) where failure.code == .outOfRange: throw VersionsPassed()
    case .applied(.restoreRefused(.outdated), _): throw Outdated()
    case .rejected(let failure) where failure.code == .failedPrecondition: throw Outdated()
    case .unknown(let failure) where failure.code == .failedPrecondition: throw Outdated()
    case .applied(.restoreRefused(.notEmpty), _): throw NotLockable()
    case .applied(.restoreRefused(let refusal), _): throw OperatorError.restoreRefused(refusal)
    case .applied(.accessRefused, _):
      throw NotInstallable(
        reason: "the users and roles of the backup and of the cluster exceed the size limit; remove"
          + " some from the cluster")
    case .rejected(let failure) where failure.reason == .malformed:
      guard case .entry(let entry) = request, case .install = entry.step else { fallthrough }
      throw NotInstallable(reason: failure.message)
    default: throw OperatorError.call(outcome)
    }
  }

  /// Returns the users and roles as one of the nodes has them.
  func accessReport() async throws -> AccessReport {
    let outcome = try await perform(.access(nil, .everyone), options)
    guard case .access(let report) = outcome else { throw OperatorError.call(outcome) }
    return report
  }

  /// Throws if the backup's cluster required authentication, and this one does not.
  func requireProtection(of source: BackupSource) async throws {
    guard source.manifest.map.access.isEnabled else { return }
    let isEnabled: Bool = try await repeatingIfOutdated {
      let epoch: Epoch = try await map().epoch
      let report: AccessReport = try await accessReport()
      guard report.epoch >= epoch else { throw Outdated() }
      return report.table.isEnabled
    }
    guard !isEnabled else { return }
    throw OperatorError.failed(
      .failedPrecondition,
      "the backup's cluster required authentication, but this cluster does not, so every client"
        + " could read the restored data. Nothing was changed. Add an administrator with 'kvctl"
        + " user add NAME --role admin', and run 'kvctl auth enable' as that user first")
  }

  /// Throws if a keyspace still has the earlier values of its deleted keys.
  func requireNoHistory(in map: ClusterMap) async throws {
    var options = options
    for keyspace in map.keyspaces where keyspace.hasHistory {
      options.keyspace = keyspace.name
      let outcome = try await perform(.history(.head), options)
      guard case .applied(.history(let head), _) = outcome else {
        throw OperatorError.call(outcome)
      }
      guard head.revision > max(head.floor, keyspace.history?.firstRevision ?? 1) else { continue }
      let drop = Shell.command("kvctl keyspace drop", [keyspace.name])
      throw OperatorError.failed(
        .failedPrecondition,
        "the cluster is not empty: keyspace '\(keyspace.name)' has a history, which a full restore"
          + " would discard. Delete it with '\(drop)', or restore into a new cluster")
    }
  }

  /// Whether the cluster has no records.
  func isEmpty(_ map: ClusterMap) async throws -> Bool {
    guard !map.hasUnknownKeyspaces else {
      throw OperatorError.failed(
        .unimplemented, "the cluster has a keyspace of an unknown mode: upgrade this program")
    }
    for keyspace in map.keyspaces {
      guard try await isEmpty(keyspace) else { return false }
    }
    return true
  }

  func isEmpty(_ keyspace: KeyspaceDescriptor) async throws -> Bool {
    var options = options
    var query = ScanQuery(keysOnly: true, limit: 1)
    options.keyspace = keyspace.name
    options.consistency = keyspace.mode == .ap ? .all : nil
    options.usesCut = false
    repeat {
      let outcome = try await perform(.scan(query), options)
      switch outcome {
      case .page(let page): if !page.records.isEmpty { return false }
      case .keyPage(let page): if !page.records.isEmpty { return false }
      default: throw OperatorError.call(outcome)
      }
      query.advance(past: outcome)
    } while query.token != nil
    return true
  }

  func record(of saga: SagaID) async throws -> SagaRecord? {
    var options = options
    options.keyspace = KeyspaceDescriptor.sagas.name
    let outcome = try await perform(.get(key: saga.name), options)
    guard case .record(let record, _) = outcome else { throw OperatorError.call(outcome) }
    return try record.map { try SagaRecord(decoding: $0.value) }
  }

  /// Performs an idempotent operation, and repeats it while the cluster is unavailable.
  private func perform(_ operation: ClientOperation, _ options: CallOptions) async throws -> Outcome
  {
    let deadline = host.now.instant + retryTime
    while true {
      let outcome = await host.perform(operation, options)
      switch outcome {
      case .rejected(let failure), .unknown(let failure):
        guard [.unavailable, .deadlineExceeded, .resourceExhausted].contains(failure.code) else {
          return outcome
        }
        guard waitsForSpace || failure.cause != .diskFull, host.now.instant < deadline else {
          throw OperatorError(interruptedBy: failure)
        }
        try await host.sleep(for: .milliseconds(100))
      default: return outcome
      }
    }
  }
}

extension KeyspaceDescriptor {
  /// An error message if a cluster of this version cannot have the keyspace, and otherwise `nil`.
  func problem(restoringAt version: ClusterVersion) -> String? {
    apSettings.problem(at: version).map { "cannot restore keyspace '\(name)': \($0)" }
  }
}

extension OperatorError {
  static let restoreSuperseded = OperatorError.failed(
    .failedPrecondition,
    "another command has aborted, replaced or completed this restore; see 'kvctl status'")

  init(_ refusal: RestoreRefusal, in map: ClusterMap) {
    let staged = refusal == .inProgress ? map.staged : nil
    self = staged.map { .failed(.failedPrecondition, $0.text) } ?? .restoreRefused(refusal)
  }

  /// Omits the node's remedy, because a restore blocks deletes and has no consistency level.
  init(interruptedBy failure: Failure) {
    self.init(interruptedBy: failure.messageWithoutRemedy, isDiskFull: failure.cause == .diskFull)
  }

  init(interruptedBy cause: String, isDiskFull: Bool = false) {
    let advice = isDiskFull ? "add disk space, and run the restore again" : TargetCluster.advice
    self = .failed(.unavailable, "restore interrupted (\(cause)); \(advice)")
  }
}
