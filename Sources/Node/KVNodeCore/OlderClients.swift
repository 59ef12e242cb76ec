internal import KVBase
internal import KVCommand
internal import KVHost
internal import KVNodeContract
internal import KVSaga
internal import KVWire

/// Keeps formats from a client that are newer than its own build.
///
/// The clients of protocols 1 and 7 can neither decode the descriptor of a pinned keyspace nor
/// route to it. Such a client sees a plain cp keyspace and cannot use it.
/// Likewise, a client of protocol 8 sees a history keyspace as a pinned one, and cannot use it.
enum OlderClients {
  /// Returns the error for a client that uses a keyspace which its version does not know, that
  /// would take a backup without the holders or the revocations, or whose transaction spans
  /// partitions.
  static func refusal(of request: Request, from version: ClusterVersion, _ map: ClusterMap)
    -> Failure?
  {
    if request.method == .backup, !map.access.revocations.isEmpty {
      return Failure(
        .unimplemented, .wrongMode, notStarted: true,
        "this client is too old to back up a cluster from which a user or node was removed: "
          + "upgrade the client")
    }
    if request.method == .backup, version < .fourth, !map.holders.isEmpty {
      return Failure(
        .unimplemented, .wrongMode, notStarted: true,
        "this client is too old to back up a cluster with sloppy keyspaces: upgrade the client")
    }
    if spansPartitions(request, map) {
      return Failure(
        .invalidArgument, .malformed, notStarted: true,
        "this client is too old for a transaction across partitions: upgrade the client")
    }
    let used = keyspaces(of: request).compactMap { map.keyspace($0) }.filter { $0.mode == .cp }
    guard let newer = used.first(where: { adapted($0, to: version) != $0 }) else { return nil }
    let kind = newer.hasHistory ? "history" : "pinned"
    return Failure(
      .unimplemented, .wrongMode, notStarted: true,
      "this client is too old for the \(kind) keyspace '\(newer.name)': upgrade the client")
  }

  @inline(__always) static func isTransaction(_ body: Request.Body) -> Bool {
    switch body {
    case .mutate(let command, _): if case .transaction = command.body { true } else { false }
    case .read(.transaction): true
    default: false
    }
  }

  private static func spansPartitions(_ request: Request, _ map: ClusterMap) -> Bool {
    var transaction: Transaction?
    if case .read(.transaction(let read)) = request.body { transaction = read }
    if case .mutate(let command, _) = request.body, case .transaction(let write) = command.body {
      transaction = write
    }
    guard let transaction, !transaction.isEmpty, let keyspace = map.keyspace(transaction.keyspace)
    else { return false }
    return keyspace.mode == .cp
      && keyspace.partition(of: transaction, partitions: map.partitions) == nil
  }

  private static func keyspaces(of request: Request) -> [KeyspaceID] {
    if case .read(let read) = request.body { return [read.keyspace] }
    if case .watch(let watch) = request.body { return [watch.keyspace] }
    guard case .mutate(let command, _) = request.body else { return [] }
    if case .transaction(let transaction) = command.body { return [transaction.keyspace] }
    guard case .mutate(let keyspace, _, let mutation) = command.body else { return [] }
    guard keyspace == .sagas, case .put(let put) = mutation,
      case .start(let plan)? = try? SagaRequest(decoding: put.value)
    else { return [keyspace] }
    return plan.steps.map(\.keyspace)
  }

  /// Includes the cause in the failures for clients of protocol 11, and adapts the results of
  /// transactions. It must follow the last reply of an event loop iteration.
  static func adaptOutcomes(in outputs: inout NodeOutputs, _ host: inout Host, now: Now) {
    for at in outputs.replies.indices where mayNeedAdapting(&outputs.replies[at].reply) {
      if host.newestVersion(of: outputs.replies[at].caller.connection) < .sixth {
        adaptTransaction(in: &outputs.replies[at].reply, wallMilliseconds: now.wallMilliseconds)
      }
      guard case .failed(var failure) = outputs.replies[at].reply else { continue }
      failure.encodesCause = host.decodesCauses(outputs.replies[at].caller.connection)
      outputs.replies[at].reply = .failed(failure)
    }
  }

  /// `reply` is `inout` only for speed, because the caller would otherwise copy it from its array.
  @inline(never) private static func mayNeedAdapting(_ reply: inout Reply) -> Bool {
    switch reply {
    case .failed, .read(.transaction, _), .applied(.transaction, _),
      .applied(.transactionRefused, _):
      true
    default: false
    }
  }

  /// A client of protocol 11 would take an absolute deadline for an elapsed time.
  static func adaptTransaction(in reply: inout Reply, wallMilliseconds: UInt64) {
    func adapted(_ result: TransactionResult) -> CommandResult {
      var result: TransactionResult = result
      let now: GroupTime = GroupTime(elapsed: result.elapsedMilliseconds, wall: wallMilliseconds)
      for at in 0..<(result.results?.count ?? 0) {
        result.results?[at].updateRecords { $1.deadline = $1.deadline.inElapsedTime(at: now) }
      }
      return .transaction(result)
    }
    switch reply {
    case .applied(.transaction(let result), let receipt): reply = .applied(adapted(result), receipt)
    case .read(.transaction(.transaction(let result)), let receipt):
      reply = .read(.transaction(adapted(result)), receipt)
    case .applied(.transactionRefused(.notANumber), _),
      .read(.transaction(.transactionRefused(.notANumber)), _):
      let text: String = TransactionRefusal.notANumber.text
      reply = .failed(Failure(.failedPrecondition, .malformed, notStarted: true, text))
    default: break
    }
  }

  static func adapt(_ reply: inout Reply, to version: ClusterVersion) {
    guard version < .newest else { return }
    switch reply {
    case .map(var view):
      view.map.lower(to: version)
      view.map.keyspaces = view.map.keyspaces.map { adapted($0, to: version) }
      reply = .map(view)
    case .read(let result, var receipt) where version < .third:
      receipt.lineage = 0
      reply = .read(result, receipt)
    case .admin(.status(var report)):
      if version < .fifth { report.timers = nil }
      if version < .fourth {
        report.holder = nil
        report.transaction = nil
      }
      if version < .third { report.stuckSagas = 0 }
      for at in report.groups.indices where version == .first { report.groups[at].voters = [] }
      reply = .admin(.status(report))
    case .admin(.health(var report)) where version == .first:
      report.alarms = []
      reply = .admin(.health(report))
    case .admin(.access(var report)) where version < .sixth:
      report.table.revocations = Revocations()
      report.isSaving = false
      for at in report.table.users.indices where version < .fourth {
        report.table.users[at].mayUseScripts = true
      }
      reply = .admin(.access(report))
    case .applied(.keyspace(let keyspace), let receipt):
      reply = .applied(.keyspace(adapted(keyspace, to: version)), receipt)
    case .applied(.keyspaceExists(let keyspace), let receipt):
      reply = .applied(.keyspaceExists(adapted(keyspace, to: version)), receipt)
    case .applied(.restoreRefused(.hasHolders), let receipt) where version < .fourth:
      reply = .applied(.restoreRefused(.notEmpty), receipt)
    default: break
    }
  }

  private static func adapted(_ keyspace: KeyspaceDescriptor, to version: ClusterVersion)
    -> KeyspaceDescriptor
  {
    var keyspace = keyspace
    if version < .fourth { keyspace.apSettings.isSloppy = false }
    if version < .third { keyspace.history = nil }
    if version < .second { keyspace.pinnedPartition = nil }
    return keyspace
  }
}
