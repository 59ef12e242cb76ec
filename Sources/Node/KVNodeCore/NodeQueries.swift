internal import KVAccess
internal import KVBase
internal import KVHost
internal import KVNodeContract
internal import KVWire

/// Answers the requests about the node as a whole.
struct NodeQueries: Sendable {
  /// The ID of the most recently admitted compaction.
  private(set) var compaction: UInt64?

  mutating func answer(
    _ request: Request, from caller: Caller, _ reports: NodeReports, _ host: inout Host,
    _ gate: inout AccessGate, now: Instant, _ outputs: inout NodeOutputs
  ) {
    var reply: Reply
    switch request.body {
    case .map: reply = .map(reports.clusterView)
    case .admin(.status): reply = .admin(.status(reports.status(now: now)))
    case .admin(.health): reply = .admin(.health(reports.health))
    case .admin(.upgrade(let action)):
      let version = reports.replicas.lowestVersion
      reply = .admin(.upgrade(host.upgrade(action, replicasAt: version, &outputs)))
    case .admin(.compact(let id)): reply = .admin(.compaction(compact(id, host.gauges.compactions)))
    case .admin(.access(let query)):
      reply = .admin(.access(gate.report(query, for: caller, isSaving: host.isSavingAccessTable)))
    case .admin(.usage(let query)):
      let rights = gate.usageRights(of: caller.connection)
      return outputs.usage.append(UsageRequest(reports.usage(query, now: now), for: caller, rights))
    case .admin(.repair), .admin(.verify), .admin(.backup), .admin(.restore), .admin(.tasks), .read,
      .mutate,
      .watch, .redis:
      let message = "a \(request.method) request was not routed to a replica"
      return outputs.fail(caller, Failure(.internal, .none, notStarted: true, message))
    }
    OlderClients.adapt(&reply, to: host.newestVersion(of: caller.connection))
    outputs.reply(caller, reply)
  }

  /// Admits one compaction at a time. Other clients wait for their turn by asking again.
  mutating func compact(_ id: UInt64, _ status: CompactionStatus) -> CompactionReport {
    if let report = status.report(of: id) { return report }
    if compaction.map({ status.report(of: $0) != nil }) ?? true { compaction = id }
    return CompactionReport(id: id)
  }
}
