internal import KVBase
internal import KVCommand
internal import KVQuorum
internal import KVWire

/// Checks that a request uses an operation and a consistency level that ap keyspaces support, and
/// converts it to an `APRequest`.
struct QuorumRoute: Sendable {
  /// Timeout for requests that specify no deadline.
  let readTimeout: TimeAmount

  func write(
    _ keyspace: KeyspaceDescriptor, _ key: Bytes, _ mutation: KeyMutation, _ request: Request,
    partition: PartitionID, now: Instant
  ) -> RequestRouter.Route {
    if let problem = mutation.problemWithoutConsensus { return refuse(problem) }
    let value: Bytes?
    switch mutation {
    case .put(let put): value = put.value
    default: value = nil
    }
    let level = level(of: request, keyspace)
    if let problem = level.problem(in: .ap, isWrite: true) { return refuse(problem) }
    if value == nil, keyspace.quorum.conflict == .siblings,
      request.quorum?.context?.isEmpty ?? true
    {
      return refuse(QuorumRefusals.blindDelete)
    }
    return .partition(
      partition,
      quorumRequest(.write(KeyName(keyspace.id, key), value), keyspace, level, request, now: now))
  }

  func read(
    _ keyspace: KeyspaceDescriptor, _ command: ReadCommand, _ request: Request,
    partition: PartitionID, now: Instant
  ) -> RequestRouter.Route {
    let level = level(of: request, keyspace)
    if let problem = level.problem(in: .ap, isWrite: false) { return refuse(problem) }
    let body: QuorumRequest.Body
    switch command {
    case .get(_, let key): body = .read(KeyName(keyspace.id, key))
    case .multiGet(_, let keys): body = .readSeveral(keys.map { KeyName(keyspace.id, $0) })
    case .scan(let scan):
      let range = RecordRange(
        keyspace.id, from: scan.from, to: scan.to, descending: scan.descending,
        limit: scan.limit)
      body = .scan(range, keysOnly: scan.keysOnly)
    case .pending(let plain):
      return read(keyspace, plain, request, partition: partition, now: now)
    }
    return .partition(partition, quorumRequest(body, keyspace, level, request, now: now))
  }

  func repair(
    _ keyspace: KeyspaceDescriptor, _ command: RepairCommand, _ request: Request,
    partition: PartitionID, now: Instant
  ) -> RequestRouter.Route {
    .partition(partition, quorumRequest(.repair(command), keyspace, .one, request, now: now))
  }

  private func level(of request: Request, _ keyspace: KeyspaceDescriptor) -> Consistency {
    request.consistency ?? keyspace.quorum.level.consistency
  }

  private func quorumRequest(
    _ body: QuorumRequest.Body, _ keyspace: KeyspaceDescriptor, _ level: Consistency,
    _ request: Request, now: Instant
  ) -> QuorumRequest {
    QuorumRequest(
      body: body, settings: keyspace.quorum, level: level,
      deadline: now + (request.deadline ?? readTimeout), terms: request.quorum ?? .none)
  }

  private func refuse(_ problem: String) -> RequestRouter.Route {
    .refused(Refusals.wrongMode(problem))
  }
}
