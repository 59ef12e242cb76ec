internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVSaga
internal import KVWire

/// The requests that a restore sends to the cluster.
struct TargetCluster: Sendable {
  /// A step does not match the cluster's stage of the restore.
  struct Outdated: Error {}
  /// A group cannot be locked, because it has taken part in a saga.
  struct HasSagas: Error {}
  /// The backup's keyspaces or users were rejected, so repeating the restore cannot complete it.
  struct NotInstallable: Error { let reason: String }

  static let advice = "check that all nodes are running, and run the restore again"

  let client: Client
  let timeout: Duration

  var options: CallOptions { CallOptions(timeout: TimeAmount(timeout)) }
  /// How long a request is repeated. It is long enough for a node to restart.
  var retryTime: Duration { max(timeout, .seconds(30)) }

  /// Sends a step to the leader of `group`, or to `node`.
  func send(_ request: RestoreRequest, to group: GroupID, on node: NodeID? = nil) async throws {
    let outcome = try await perform(.restore(request, group, node), options)
    switch outcome {
    case .applied(.done, _): return
    case .applied(.restoreRefused(.outdated), _): throw Outdated()
    case .rejected(let failure) where failure.code == .failedPrecondition: throw Outdated()
    case .unknown(let failure) where failure.code == .failedPrecondition: throw Outdated()
    case .applied(.restoreRefused(.notEmpty), _): throw HasSagas()
    case .applied(.restoreRefused(let refusal), _): throw KVError(refusal)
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

  /// Whether a cluster whose only keyspace is `default` has neither records nor sagas.
  func isEmpty() async throws -> Bool {
    for keyspace in ["default", KeyspaceDescriptor.sagas.name] {
      var options = options
      options.keyspace = keyspace
      let outcome = try await perform(.scan(ScanQuery(limit: 1)), options)
      guard case .page(let page) = outcome else { throw KVError(outcome) }
      guard page.records.isEmpty else { return false }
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
        guard ContinuousClock.now < deadline else { throw KVError(interruptedBy: failure.message) }
        try await Task.sleep(for: .milliseconds(100))
      default: return outcome
      }
    }
  }
}

extension KVError {
  /// - Parameter isDefaultAP: Whether the cluster's keyspace `default` is an ap keyspace.
  init(_ refusal: RestoreRefusal, isDefaultAP: Bool = false) {
    guard refusal == .notEmpty || refusal == .hasKeyspaces else {
      self.init(.rejected, .conditionFailed, refusal.text)
      return
    }
    let content =
      refusal == .notEmpty
      ? "has records or sagas" : "has or had a keyspace other than a cp keyspace 'default'"
    self.init(
      .rejected, .conditionFailed,
      "the cluster is not empty: it \(content); an earlier restore may have completed; otherwise, "
        + "restore into a new cluster"
        + (isDefaultAP ? " whose nodes were started without --mode ap" : ""))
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
