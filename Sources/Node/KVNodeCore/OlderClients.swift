internal import KVBase
internal import KVCommand
internal import KVHost
internal import KVNodeContract
internal import KVWire

/// Keeps the additions of cluster version 6 from clients of protocol 11, which would reject or
/// misread them.
enum OlderClients {
  @inline(__always) static func refusal(
    of request: Request, from client: ConnectionID, _ host: inout Host
  ) -> Failure? {
    switch request.body {
    case .admin: return refusal(ofCall: request, from: client, &host)
    case .mutate(let command, _):
      guard case .meta(let change) = command.body else { return nil }
      return refusal(of: change, from: client, &host)
    default: return nil
    }
  }

  /// Returns the error for a backup that would lack the revocations, or the counters and sets.
  @inline(never) private static func refusal(
    ofCall request: Request, from client: ConnectionID, _ host: inout Host
  ) -> Failure? {
    guard request.method == .backup, host.newestVersion(of: client) < .sixth,
      !host.map.access.revocations.isEmpty || host.map.keyspaces.contains(where: \.isMergeable)
    else { return nil }
    return tooOld(
      to: "back up a cluster from which a user or node was removed, or that has a counter or set"
        + " keyspace")
  }

  /// Returns the error for a command that names a keyspace which the client does not see. The
  /// client could not decode the result, which has the keyspace's descriptor.
  @inline(never) private static func refusal(
    of change: MetaCommand, from client: ConnectionID, _ host: inout Host
  ) -> Failure? {
    switch change {
    case .createKeyspace(let name, _, _), .createPinnedKeyspace(let name),
      .createHistoryKeyspace(let name, _), .dropKeyspace(let name), .setDefaultLevel(let name, _),
      .setSloppy(let name, _):
      guard let settings: APSettings = host.map.keyspace(named: name)?.apSettings,
        host.newestVersion(of: client) < settings.requiredVersion
      else { return nil }
      return tooOld(to: "see or change the existing \(settings.conflict.name) keyspace '\(name)'")
    default: return nil
    }
  }

  private static func tooOld(to action: String) -> Failure {
    Failure(
      .unimplemented, .wrongMode, notStarted: true,
      "this client is too old to \(action): upgrade the client")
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
