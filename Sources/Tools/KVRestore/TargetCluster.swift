internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCommandLine
internal import KVSaga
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
  private static let reportTimeout = Duration.seconds(2)

  let client: Client
  let timeout: Duration
  /// A cluster that serves should not stay on a full disk while a request is repeated.
  var waitsForSpace = true

  var options: CallOptions { CallOptions(timeout: TimeAmount(timeout)) }
  /// How long a request is repeated. It is long enough for a node to restart.
  var retryTime: Duration { max(timeout, .seconds(30)) }

  /// Returns a map that the meta group's leader has confirmed. A node that has just restarted or is
  /// cut off serves an old one, which would hide an unfinished restore.
  func map() async throws -> ClusterMap {
    let deadline = ContinuousClock.now + timeout
    let probe = CallOptions(timeout: TimeAmount(min(timeout, Self.reportTimeout)))
    while true {
      let view = try await client.map(options)
      let reports = try await ClusterStatus.permittedRows(view, client, probe).compactMap(\.report)
      let metas = reports.flatMap(\.groups).filter { $0.group == .meta }
      let voters = view.map.replicaSet(of: .meta)?.voters.count ?? 0
      // A new leader may not have applied its log yet, and a former one may not know its successor.
      let hasLeader = metas.contains { leader in
        leader.role == .leader && leader.applied == leader.last
          && metas.count { $0.term == leader.term && $0.role != .learner } * 2 > voters
      }
      if hasLeader, reports.allSatisfy({ $0.epoch <= view.map.epoch }) { return view.map }
      guard .now < deadline else {
        throw KVError(
          .rejected, .unavailable,
          "no leader of the meta group confirms the cluster map; check that a majority of the nodes"
            + " is running, and retry")
      }
      try await Task.sleep(for: .milliseconds(50))
    }
  }

  func awaitVersion(_ version: ClusterVersion, for wait: Duration, _ message: String) async throws {
    let deadline = ContinuousClock.now + wait
    while try await map().version < version {
      guard .now < deadline else { throw KVError(.rejected, .conditionFailed, message) }
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  /// `subject` is `nil` for an abort.
  func awaitVersion(
    _ version: ClusterVersion, toRestore subject: String?, for wait: Duration = .seconds(5)
  ) async throws {
    let action = subject.map { "restore \($0)" } ?? "abort the restore"
    try await awaitVersion(
      version, for: wait, "cannot \(action): \(TransactionRefusal.needs(version).text)")
  }

  /// Repeats `body` if its map was stale, or has changed since it was fetched.
  func repeatingIfOutdated<Result>(_ body: () async throws -> Result) async throws -> Result {
    for _ in 0..<50 {
      do {
        return try await body()
      } catch is Outdated {
        try await Task.sleep(for: .milliseconds(100))
      }
    }
    throw KVError(.rejected, .conditionFailed, RestoreRefusal.outdated.text)
  }

  /// Sends an entry to the meta group, and ignores the outcome.
  func sendOnce(_ entry: RestoreEntry) async {
    _ = await client.perform(.restore(.entry(entry), .meta, nil), options)
  }

  /// Sends a step to the leader of `group`, or to `node`.
  @discardableResult
  func send(_ request: RestoreRequest, to group: GroupID, on node: NodeID? = nil) async throws
    -> (result: CommandResult, receipt: KVWire.Receipt)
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
    case .applied(.restoreRefused(let refusal), _): throw KVError(refusal, in: nil)
    case .applied(.accessRefused, _):
      throw NotInstallable(
        reason: "the users and roles of the backup and of the cluster exceed the size limit; remove"
          + " some from the cluster")
    case .rejected(let failure) where failure.reason == .malformed:
      guard case .entry(let entry) = request, case .install = entry.step else { fallthrough }
      throw NotInstallable(reason: failure.message)
    default: throw KVError(outcome)
    }
  }

  /// Returns the users and roles as one of the nodes has them.
  func accessReport() async throws -> AccessReport {
    let outcome = try await perform(.access(nil, .everyone), options)
    guard case .access(let report) = outcome else { throw KVError(outcome) }
    return report
  }

  /// Whether the cluster has no records. Before the third version, those of sagas count too.
  func isEmpty(_ map: ClusterMap) async throws -> Bool {
    for keyspace in map.keyspaces + (map.version < .third ? [.sagas] : []) {
      var (options, query) = (options, ScanQuery(keysOnly: true, limit: 1))
      (options.keyspace, options.consistency) = (keyspace.name, keyspace.mode == .ap ? .all : nil)
      repeat {
        let outcome = try await perform(.scan(query), options)
        switch outcome {
        case .page(let page): if !page.records.isEmpty { return false }
        case .keyPage(let page): if !page.records.isEmpty { return false }
        default: throw KVError(outcome)
        }
        query.advance(past: outcome)
      } while query.token != nil
    }
    return true
  }

  func record(of saga: SagaID) async throws -> SagaRecord? {
    var options = options
    options.keyspace = KeyspaceDescriptor.sagas.name
    let outcome = try await perform(.get(key: saga.name), options)
    guard case .record(let record, _) = outcome else { throw KVError(outcome) }
    return try record.map { try SagaRecord(decoding: $0.value) }
  }

  /// Performs an idempotent operation, and repeats it while the cluster is unavailable.
  private func perform(_ operation: ClientOperation, _ options: CallOptions) async throws -> Outcome
  {
    let deadline = ContinuousClock.now + retryTime
    while true {
      let outcome = await client.perform(operation, options)
      switch outcome {
      case .rejected(let failure), .unknown(let failure):
        guard [.unavailable, .deadlineExceeded, .resourceExhausted].contains(failure.code) else {
          return outcome
        }
        let mayPass = waitsForSpace || !failure.message.contains(Failure.diskFullText)
        guard mayPass, .now < deadline else { throw KVError(interruptedBy: failure.message) }
        try await Task.sleep(for: .milliseconds(100))
      default: return outcome
      }
    }
  }
}

extension KVError {
  static let restoreSuperseded = KVError(
    .rejected, .conditionFailed,
    "another command has aborted, replaced or completed this restore; see 'kvctl status'")

  init(_ refusal: RestoreRefusal, in map: ClusterMap?) {
    let staged = refusal == .inProgress ? map?.staged : nil
    self.init(.rejected, .conditionFailed, staged?.text ?? refusal.text)
  }

  /// A full disk has no error code of its own. The node's advice to delete keys is omitted, because
  /// a restore blocks deletes.
  init(interruptedBy message: String) {
    let isFull = message.contains(Failure.diskFullText)
    let cause = isFull ? String(message.prefix { $0 != ";" }) : message
    let advice = isFull ? "add disk space, and run the restore again" : TargetCluster.advice
    self.init(.rejected, .unavailable, "restore interrupted (\(cause)); \(advice)")
  }
}
