internal import KVBase
internal import KVCommand
internal import KVSaga
internal import KVWire

/// Keeps formats from a client that are newer than its own build.
///
/// The clients of protocols 1 and 7 can neither decode the descriptor of a pinned keyspace nor
/// route to it. Such a client sees a plain cp keyspace and cannot use it.
enum OlderClients {
  /// Returns the error for a first-version client that reads or writes a pinned keyspace.
  static func refusal(of request: Request, _ map: ClusterMap) -> Failure? {
    let used = keyspaces(of: request).compactMap { map.keyspace($0) }
    guard let pinned = used.first(where: { $0.pinnedPartition != nil }) else { return nil }
    return Failure(
      .unimplemented, .wrongMode, notStarted: true,
      "this client is too old for the pinned keyspace '\(pinned.name)': upgrade the client")
  }

  private static func keyspaces(of request: Request) -> [KeyspaceID] {
    if case .read(let read) = request.body { return [read.keyspace] }
    guard case .mutate(let command, _) = request.body,
      case .mutate(let keyspace, _, let mutation) = command.body
    else { return [] }
    guard keyspace == .sagas, case .put(let put) = mutation,
      case .start(let plan)? = try? SagaRequest(decoding: put.value)
    else { return [keyspace] }
    return plan.steps.map(\.keyspace)
  }

  static func adapt(_ reply: inout Reply, to version: ClusterVersion) {
    guard version < .newest else { return }
    switch reply {
    case .map(var view):
      view.map.version = min(view.map.version, version)
      if version == .first { view.map.keyspaces = view.map.keyspaces.map(unpinned) }
      reply = .map(view)
    case .read(let result, var receipt):
      receipt.history = 0
      reply = .read(result, receipt)
    case .status(var report):
      report.stuckSagas = 0
      for at in report.groups.indices where version == .first { report.groups[at].voters = [] }
      reply = .status(report)
    case _ where version > .first: break
    case .health(var report):
      report.alarms = []
      reply = .health(report)
    case .applied(.keyspace(let keyspace), let receipt):
      reply = .applied(.keyspace(unpinned(keyspace)), receipt)
    case .applied(.keyspaceExists(let keyspace), let receipt):
      reply = .applied(.keyspaceExists(unpinned(keyspace)), receipt)
    default: break
    }
  }

  private static func unpinned(_ keyspace: KeyspaceDescriptor) -> KeyspaceDescriptor {
    var keyspace = keyspace
    keyspace.pinnedPartition = nil
    return keyspace
  }
}
