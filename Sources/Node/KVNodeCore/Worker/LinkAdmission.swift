internal import KVAPEngine
internal import KVBase
internal import KVCommand
internal import KVNodeContract
internal import KVWire

/// Refuses a write that would spend half of its timeout in the queues of the links that it needs.
///
/// The request queue does not know a request's partition. It therefore cannot hold back the
/// partitions behind a thin link while others are fast.
enum LinkAdmission {
  /// `level` is that of an ap write. A cp write needs a majority, as `quorum` does.
  @inline(never) static func refusal(
    of request: Request, in set: ReplicaSet?, at level: Consistency, given status: NodeStatus
  ) -> Failure? {
    guard let timeout = request.deadline, let set, addsLoad(request.body) else { return nil }
    let nodes: [NodeID] = set.voters.map(\.node)
    let waits: [TimeAmount] = nodes.filter { $0 != status.node }
      .filter { status.peers.connection(to: $0) != nil && !status.peers.sick.contains($0) }
      .map(status.peers.network.wait).sorted()
    let others: Int = level.needed(of: nodes.count) - 1
    guard others > 0, others <= waits.count, waits[others - 1] * 2 >= timeout else { return nil }
    var failure: Failure = status.overloaded("its links to the other replicas")
    // Clients then send fewer calls.
    failure.cause = .requestQueue
    return failure
  }

  private static func addsLoad(_ body: Request.Body) -> Bool {
    switch body {
    case .mutate(let command, _):
      switch command.body {
      case .mutate(let keyspace, _, _): keyspace != .sagas
      case .transaction, .history: !command.body.onlyMaintainsLeases
      default: false
      }
    case .redis(let call): call.stamp.client != .none
    default: false
    }
  }
}
