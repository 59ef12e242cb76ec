internal import KVBase
internal import KVCommand
internal import KVHost
internal import KVNodeContract
internal import KVWire

/// Keeps the additions of cluster version 6 from clients of protocol 11, which would reject or
/// misread them.
enum OlderClients {
  /// Returns the error for a backup that would lack the revocations, or the counters and sets.
  @inline(never) static func refusal(
    of request: Request, from client: ConnectionID, _ host: inout Host
  ) -> Failure? {
    guard request.method == .backup, host.newestVersion(of: client) < .sixth,
      !host.map.access.revocations.isEmpty || host.map.keyspaces.contains(where: \.isMergeable)
    else { return nil }
    return Failure(
      .unimplemented, .wrongMode, notStarted: true,
      "this client is too old to back up a cluster from which a user or node was removed, or "
        + "that has a counter or set keyspace: upgrade the client")
  }

  /// Adapts the results of transactions. It must follow the last reply of an event loop iteration.
  static func adaptOutcomes(in outputs: inout NodeOutputs, _ host: inout Host, now: Now) {
    for at in outputs.replies.indices where isOfTransaction(&outputs.replies[at].reply) {
      guard host.newestVersion(of: outputs.replies[at].caller.connection) < .sixth else { continue }
      adaptTransaction(in: &outputs.replies[at].reply, wallMilliseconds: now.wallMilliseconds)
    }
  }

  /// `reply` is `inout` only for speed, because the caller would otherwise copy it from its array.
  @inline(never) private static func isOfTransaction(_ reply: inout Reply) -> Bool {
    switch reply {
    case .read(.transaction, _), .applied(.transaction, _), .applied(.transactionRefused, _): true
    default: false
    }
  }

  /// A client of protocol 11 would take an absolute deadline for an elapsed time.
  static func adaptTransaction(in reply: inout Reply, wallMilliseconds: UInt64) {
    func adapted(_ result: TransactionResult) -> CommandResult {
      var result: TransactionResult = result
      let now = GroupTime(elapsed: result.elapsedMilliseconds, wall: wallMilliseconds)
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

  /// Adapts the reply to a request about the node as a whole.
  static func adapt(_ reply: inout Reply, to version: ClusterVersion) {
    guard version < .sixth else { return }
    switch reply {
    case .map(var view):
      view.map.version = min(view.map.version, version)
      view.map.keyspaces.removeAll(where: \.isMergeable)
      if view.map.staged?.descriptor.isMergeable == true { view.map.staged = nil }
      reply = .map(view)
    case .admin(.access(var report)):
      report.table.revocations = Revocations()
      reply = .admin(.access(report))
    default: break
    }
  }
}
