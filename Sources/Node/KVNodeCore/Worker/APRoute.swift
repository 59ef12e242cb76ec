internal import KVAPEngine
internal import KVBase
internal import KVCommand
internal import KVLeaderless
internal import KVNodeContract
internal import KVWire

/// Checks that a request uses an operation and a consistency level that ap keyspaces support, and
/// converts it to an `APRequest`.
struct APRoute: Sendable {
  /// A delete supersedes only the versions in its context, so without a context it has no effect.
  private static let deleteWithoutContext =
    "a delete in a siblings keyspace requires a context, or it would delete nothing; read the key"
    + " and pass the returned context"

  /// Timeout for requests that specify no deadline.
  let readTimeout: TimeAmount

  func write(
    _ keyspace: KeyspaceDescriptor, _ key: Bytes, _ mutation: KeyMutation, _ request: Request,
    partition: PartitionID, now: Instant
  ) -> RequestRouter.Route {
    let policy: ConflictPolicy = keyspace.apSettings.conflict
    let hasContext: Bool = request.apOptions?.context?.isEmpty == false
    if let problem: String = policy.problem(
      with: mutation, of: key, hasContext: hasContext,
      hasTimeToLive: request.apOptions?.timeToLive != nil)
    {
      return refuse(problem)
    }
    var amount: Int64 = 0
    let value: Bytes?
    switch mutation {
    case .put(let put): value = put.value
    case .delete: value = nil
    case .add(let add):
      value = Bytes()
      amount = add.delta
    case .append: return refuse("ap keyspaces do not support \(mutation.name)")
    }
    let level = level(of: request, keyspace)
    if let problem = level.problem(in: .ap, isWrite: true) { return refuse(problem) }
    if value == nil, policy == .siblings, !hasContext { return refuse(Self.deleteWithoutContext) }
    var write: APRequest = apRequest(
      .write(KeyName(keyspace.id, key), value), keyspace, level, request, now: now)
    write.amount = amount
    return .partition(partition, write)
  }

  func read(
    _ keyspace: KeyspaceDescriptor, _ command: ReadCommand, _ request: Request,
    partition: PartitionID, now: Instant
  ) -> RequestRouter.Route {
    let level = level(of: request, keyspace)
    if let problem = level.problem(in: .ap, isWrite: false) { return refuse(problem) }
    let policy: ConflictPolicy = keyspace.apSettings.conflict
    let body: APRequest.Body
    switch command {
    case .get(_, let key):
      if let problem: String = policy.problem(reading: key, at: level) { return refuse(problem) }
      body = .read(KeyName(keyspace.id, key))
    case .multiGet(_, let keys):
      for key in keys {
        if let problem: String = policy.problem(reading: key, at: level) { return refuse(problem) }
      }
      body = .multiGet(keys.map { KeyName(keyspace.id, $0) })
    case .scan(let scan):
      let range = RecordRange(
        keyspace.id, from: scan.from, to: scan.to, descending: scan.descending,
        limit: scan.limit)
      body = .scan(range, keysOnly: scan.keysOnly, merged: scan.mergedPage)
    case .pending(let plain):
      return read(keyspace, plain, request, partition: partition, now: now)
    case .transaction, .history: return .refused(RequestRouter.needsCP("transactions", keyspace))
    }
    return .partition(partition, apRequest(body, keyspace, level, request, now: now))
  }

  func repair(
    _ keyspace: KeyspaceDescriptor, _ command: RepairCommand, _ request: Request,
    partition: PartitionID, now: Instant
  ) -> RequestRouter.Route {
    .partition(partition, apRequest(.repair(command), keyspace, .one, request, now: now))
  }

  private func level(of request: Request, _ keyspace: KeyspaceDescriptor) -> Consistency {
    request.consistency ?? keyspace.apSettings.level.consistency
  }

  private func apRequest(
    _ body: APRequest.Body, _ keyspace: KeyspaceDescriptor, _ level: Consistency,
    _ request: Request, now: Instant
  ) -> APRequest {
    APRequest(
      body: body, settings: keyspace.apSettings, level: level,
      deadline: now + (request.deadline ?? readTimeout), terms: request.apOptions ?? .none)
  }

  private func refuse(_ problem: String) -> RequestRouter.Route {
    .refused(Refusals.wrongMode(problem))
  }
}
