internal import KVAPEngine
internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVNodeContract
internal import KVPlacement
internal import KVWire

/// Validates a decoded client request against the cluster map and routes it to the engine of its
/// partition. Validation happens before a command is proposed, because replicas receive new cluster
/// maps at different times.
struct RequestRouter: Sendable {
  enum Route: Sendable {
    /// The request is about the node as a whole, and `NodeCore` answers it.
    case node
    /// The group's leader must have applied the version. A plain read needs none, and the engine
    /// itself refuses a plain write that comes too early.
    case engine(GroupID, CPRequest, needs: ClusterVersion? = nil)
    case partition(PartitionID, APRequest)
    /// A write for the node's holder.
    case hold(PartitionID, APRequest)
    case verify(GroupID)
    case backup(BackupRequest)
    indirect case restore(GroupID, RoutedRestore)
    /// A watch on a cp keyspace that exists.
    case watch
    case refused(Failure)
    /// There is no cluster map yet, or its version awaits the raise; the reply is `notServing`.
    case notServing
  }

  /// The replicas that a request concerns, which determine its workers.
  enum Scope {
    case host
    case group(GroupID)
    /// A scan of a group and of other partitions, or a request for all replicas.
    case several(GroupID?)

    /// Also completes `arrival`, as `WorkerCore` does for the requests that it serves.
    init(_ route: Route, _ arrival: inout RequestArrival) {
      switch route {
      case .engine(let group, let request, _):
        arrival.mode = .cp
        arrival.group = group
        arrival.level = arrival.level ?? .linearizable
        if case .read(.scan(let scan), let limits) = request, scan.isShared(at: limits.level) {
          self = .several(group)
        } else {
          self = .group(group)
        }
      case .partition(let partition, let request):
        let group = GroupID(partition: partition)
        arrival.mode = .ap
        arrival.group = group
        arrival.level = request.level
        self = .group(group)
      case .verify(let group), .restore(let group, _): self = .group(group)
      case .backup(let backup):
        if case .read(let group, _, _) = backup.action {
          self = .group(group)
        } else {
          self = .several(nil)
        }
      default: self = .host
      }
    }
  }

  private let node: NodeID
  /// The timeout for reads that specify no deadline.
  private let readTimeout: TimeAmount
  private(set) var map: ClusterMap
  /// The epoch of each group and the number of partitions, cached from the cluster map because
  /// every request needs them.
  private var epochs: [Epoch] = []
  private var partitions = 0
  /// The cp keyspaces whose gets and mutations need no further checks against the cluster map.
  private var plainKeyspaces: [KeyspaceID] = []
  /// An ap keyspace that a restore is swapping. It has no log in which a fence could be set.
  private var fencedKeyspace: KeyspaceID?
  /// Whether no keyspace is pinned or has sets.
  private var hashesWholeKeys: Bool = true
  private(set) var histories: HistoryKeyspaces
  /// Whether the node has been admitted to participate in the cluster.
  private(set) var isAdmitted = false
  private var isFenced = false
  /// The reason that the node is not serving yet, for error messages.
  private var waitReason = "the node has just started"
  private let layout: PassedByAddress = nil

  init(node: NodeID, readTimeout: TimeAmount, map: ClusterMap, copiedAt: UInt64) {
    histories = HistoryKeyspaces(copiedAt: copiedAt)
    self.node = node
    self.readTimeout = readTimeout
    self.map = map
  }

  mutating func update(_ map: ClusterMap) {
    self.map = map
    epochs = map.replicaSets.map(\.epoch)
    partitions = map.partitions
    hashesWholeKeys = map.keyspaces.allSatisfy {
      $0.pinnedPartition == nil && $0.apSettings.conflict != .set
    }
    histories.update(map)
    let swapped = map.staged?.isSwapping == true ? map.staged?.replaced : nil
    fencedKeyspace = map.keyspaces.first { $0.id == swapped && $0.mode == .ap }?.id
    let candidates = isServing && map.restore == nil ? map.keyspaces : []
    plainKeyspaces = candidates.filter { $0.mode == .cp && $0.pinnedPartition == nil }.map(\.id)
  }

  private var isServing: Bool { map.isBootstrapped && !map.awaitsRaise }

  mutating func mapConfirmed() { histories.confirm(map) }

  mutating func admitted() { isAdmitted = true }
  mutating func fenced() { isFenced = true }
  mutating func setWaitReason(for reason: String) { waitReason = reason }

  /// `ClusterMap.keyspace` would copy the whole map, because it is in another module.
  private func descriptor(of id: KeyspaceID) -> KeyspaceDescriptor? {
    map.keyspaces.first { $0.id == id }
  }

  private func partition(of key: Bytes) -> PartitionID {
    Ring.partition(of: key, partitions: partitions)
  }

  private func group(of key: Bytes, in id: KeyspaceID) -> GroupID {
    guard !hashesWholeKeys, let keyspace = descriptor(of: id) else {
      return GroupID(partition: partition(of: key))
    }
    return GroupID(partition: keyspace.partition(of: key, partitions: partitions))
  }

  private var apRoute: APRoute { APRoute(readTimeout: readTimeout) }

  /// Routes the most frequent requests directly, with the same result as `validateAndRoute`.
  func route(_ request: Request, now: Instant) -> Route {
    switch request.body {
    case .read(.get(let id, let key)):
      guard let group = plainGroup(of: key, in: id) else { break }
      return .engine(group, .read(.get(keyspace: id, key: key), constraints(of: request, now: now)))
    case .mutate(let command, let encoded):
      guard request.consistency == nil || request.consistency == .linearizable,
        case .mutate(let id, let key, _) = command.body, let group = plainGroup(of: key, in: id)
      else { break }
      return .engine(
        group, .write(PendingWrite(encoded, in: id, arrival: now, timeout: request.deadline)))
    default: break
    }
    return validateAndRoute(request, now: now)
  }

  private func plainGroup(of key: Bytes, in keyspace: KeyspaceID) -> GroupID? {
    !isFenced && plainKeyspaces.contains(keyspace) ? GroupID(partition: partition(of: key)) : nil
  }

  @inline(never) private func validateAndRoute(_ request: Request, now: Instant) -> Route {
    if let stage = map.restore?.stage, let failure = RestoreRoute.refusal(of: request, in: stage) {
      return .refused(failure)
    }
    switch request.body {
    case .admin(let call): return route(call, request, now: now)
    case _ where isFenced: return .refused(Refusals.shuttingDown(node))
    case _ where !map.isBootstrapped: return .notServing
    case .map: return .node
    case _ where map.awaitsRaise: return .notServing
    case .read(let command): return route(command, request, now: now)
    case .mutate(let command, let encoded): return route(command, encoded, request, now: now)
    case .watch(let watch):
      return problem(using: "watches", in: watch.keyspace).map(Route.refused) ?? .watch
    case .redis(let call): return route(call, request, now: now)
    }
  }

  // MARK: Mutations

  private func route(
    _ command: Command, _ encoded: Bytes, _ request: Request, now: Instant
  ) -> Route {
    if case .mutate(let id, let key, let mutation) = command.body,
      let keyspace = descriptor(of: id), keyspace.mode == .ap, id != fencedKeyspace
    {
      let route = apRoute.write(
        keyspace, key, mutation, request,
        partition: keyspace.partition(of: key, partitions: partitions), now: now)
      return keyspace.apSettings.isSloppy ? HolderRouter.route(route, on: node, by: map) : route
    }
    var sagaVersion: ClusterVersion?
    if case .mutate(.sagas, let id, let mutation) = command.body {
      do {
        sagaVersion = try SagaValidation.check(id, mutation, map, problem(withKeyspace:))
      } catch {
        return .refused(error)
      }
    }
    // Check the keyspace before the consistency level. A node that does not know a new ap keyspace
    // yet would otherwise reject that keyspace's valid levels.
    let target = command.target
    if let target, let failure = problem(withKeyspace: target.keyspace) {
      return .refused(failure)
    }
    if case .transaction(let transaction) = command.body,
      let failure = problem(using: "transactions", in: transaction.keyspace)
        ?? problem(reaching: transaction.requiredVersion)
    {
      return .refused(failure)
    }
    let level = request.consistency ?? .linearizable
    if let problem = level.problem(in: .cp, isWrite: true) {
      return .refused(Refusals.wrongMode(problem))
    }
    let write: CPRequest = .write(
      PendingWrite(encoded, body: command.body, arrival: now, timeout: request.deadline))
    if let target {
      let owner: GroupID = group(of: target.key, in: target.keyspace)
      guard let sagaVersion else { return .engine(owner, write) }
      return problem(reaching: sagaVersion).map(Route.refused)
        ?? .engine(owner, write, needs: sagaVersion)
    }
    switch command.body {
    case .transaction(let transaction):
      return route(transaction, of: request, as: write, now: now)
    case .history where command.spaceAllowance != nil: return .refused(Self.internalCommand)
    case .history(_, let request) where request.isReadOnly:
      return .refused(
        Refusals.malformed("a history request without a write must be sent as a read"))
    case .history(let keyspace, _): return route(history: keyspace, as: write)
    case .meta(let change):
      return MetaValidation.problem(with: change, map).map(Route.refused)
        ?? .engine(.meta, write)
    case .endSession:
      guard let group = request.group else {
        return .refused(Refusals.malformed("an end-session request must specify its group"))
      }
      return .engine(group, write)
    default: return .refused(Self.internalCommand)
    }
  }

  private func problem(withKeyspace id: KeyspaceID) -> Failure? {
    if id == fencedKeyspace { return Refusals.keyspaceFenced }
    return id == .sagas || descriptor(of: id) != nil
      ? nil : Refusals.unlisted(id, in: map, on: node)
  }

  // MARK: Transactions and watches

  /// Checks the keyspace for a feature that only cp keyspaces have.
  private func problem(using feature: String, in id: KeyspaceID) -> Failure? {
    if let failure = problem(withKeyspace: id) { return failure }
    guard let keyspace = descriptor(of: id) else {
      return Refusals.malformed("\(feature) cannot use an internal keyspace")
    }
    return keyspace.mode == .cp ? nil : Self.needsCP(feature, keyspace)
  }

  private func problem(reaching version: ClusterVersion) -> Failure? {
    map.version < version ? Self.needs(version) : nil
  }

  private func route(
    _ transaction: Transaction, of request: Request, as local: CPRequest, now: Instant
  ) -> Route {
    var session: SessionStamp = .none
    let version: ClusterVersion = transaction.requiredVersion
    if case .mutate(let command, _) = request.body, !transaction.isReadOnly {
      session = command.session
    }
    let keyspace = descriptor(of: transaction.keyspace) ?? .sagas
    if let partition = keyspace.partition(of: transaction, partitions: partitions) {
      return .engine(GroupID(partition: partition), local, needs: version)
    }
    // The keys of a waiting read would otherwise keep the whole receive buffer alive.
    let kept: Transaction = transaction.isReadOnly ? transaction.detached() : transaction
    let plan = keyspace.plan(of: kept, partitions: partitions)
    if let problem = plan.problem { return .refused(Refusals.malformed(problem)) }
    // The leaders serve a read at every level.
    if transaction.isReadOnly {
      let read = AtomicRead(
        plan, isQuorum: request.consistency == .quorum, arrival: now, timeout: request.deadline)
      return .engine(plan.coordinator, .atomicRead(read), needs: .oldestServed)
    }
    var writer = ByteWriter()
    let body: CommandBody = .begin(plan)
    Command(session: session, body: body).encode(into: &writer)
    let write = PendingWrite(writer.take(), body: body, arrival: now, timeout: request.deadline)
    return .engine(plan.coordinator, .write(write), needs: version)
  }

  private func route(history id: KeyspaceID, as request: CPRequest) -> Route {
    guard let partition = histories[id]?.pinnedPartition else {
      let message = (descriptor(of: id) ?? .sagas).noHistoryMessage
      return .refused(problem(withKeyspace: id) ?? Refusals.wrongMode(message))
    }
    return .engine(GroupID(partition: partition), request, needs: .oldestServed)
  }

  private func route(_ call: RedisCall, _ request: Request, now: Instant) -> Route {
    if let failure = problem(using: "Redis calls", in: call.keyspace) {
      return .refused(failure)
    }
    guard let keyspace = descriptor(of: call.keyspace), !keyspace.hasHistory else {
      return .refused(Refusals.wrongMode("a history keyspace cannot be a Redis database"))
    }
    guard let partition = request.group?.partition,
      partition == keyspace.pinnedPartition ?? partition
    else { return .refused(Refusals.malformed("a Redis call must specify its keys' partition")) }
    var queued = LeaderJob.Call(
      request.body, in: call.keyspace, stamp: call.stamp, bytes: call.bytes)
    queued.user = call.rights?.user ?? ""
    if keyspace.pinnedPartition == nil, partitions > 1 { queued.shard = (partition, partitions) }
    queued.arrival = now
    queued.deadline = now + (request.deadline ?? readTimeout)
    return .engine(GroupID(partition: partition), .call(queued), needs: .oldestServed)
  }

  // MARK: Reads

  private func route(_ command: ReadCommand, _ request: Request, now: Instant) -> Route {
    if let failure = problem(withKeyspace: command.keyspace) {
      return .refused(failure)
    }
    let group: GroupID
    switch command {
    case .get(let keyspace, let key): group = self.group(of: key, in: keyspace)
    case .multiGet(let keyspace, let keys):
      guard let first = keys.first else {
        return .refused(Refusals.malformed("no keys were given"))
      }
      group = self.group(of: first, in: keyspace)
      guard keys.allSatisfy({ self.group(of: $0, in: keyspace) == group }) else {
        return .refused(Refusals.malformed("all keys of a request must be in the same partition"))
      }
    case .scan(let scan):
      guard let named = request.group, named != .meta else {
        return .refused(Refusals.malformed("a scan must specify its group"))
      }
      if let last = scan.otherPartitions.last, last.rawValue >= partitions {
        return .refused(Refusals.malformed("there is no partition \(last.rawValue)"))
      }
      group = named
    case .transaction(let transaction):
      let failure: Failure? =
        problem(using: "transactions", in: transaction.keyspace)
        ?? problem(reaching: transaction.requiredVersion)
      return failure.map(Route.refused)
        ?? route(
          transaction, of: request, as: .read(command, constraints(of: request, now: now)), now: now
        )
    case .history(let keyspace, let history, _):
      let read = ReadCommand.history(keyspace, history, histories.agreedSettings(of: keyspace))
      return route(history: keyspace, as: .read(read, constraints(of: request, now: now)))
    case .pending(let plain):
      let route = route(plain, request, now: now)
      // Only cp keyspaces have values that are pending under a saga's lock. In an ap keyspace,
      // route the request as a plain read.
      guard case .engine(let group, .read(_, let constraints), let version) = route else {
        return route
      }
      return .engine(group, .read(command, constraints), needs: version)
    }
    if let keyspace = descriptor(of: command.keyspace), keyspace.mode == .ap {
      guard let partition = group.partition else {
        return .refused(Refusals.malformed("a read of an ap keyspace must target a partition"))
      }
      return apRoute.read(keyspace, command, request, partition: partition, now: now)
    }
    return .engine(group, .read(command, constraints(of: request, now: now)))
  }

  private func constraints(of request: Request, now: Instant) -> ReadConstraints {
    var constraints = ReadConstraints(
      level: request.consistency ?? .linearizable,
      deadline: now + (request.deadline ?? readTimeout), after: request.after,
      maximumAge: request.maximumAge)
    constraints.hasClientDeadline = request.deadline != nil
    constraints.cut = request.cut
    return constraints
  }

  // MARK: Administrative calls

  private func route(_ call: AdminCall, _ request: Request, now: Instant) -> Route {
    let target = call.descriptor.target
    guard !isFenced || target == .process else { return .refused(Refusals.shuttingDown(node)) }
    guard isServing || target == .process || target == .directory else {
      return .notServing
    }
    return switch call {
    case .repair(let command): route(command, request, now: now)
    case .verify: routeVerification(of: request.group)
    case .backup(let backup): route(backup, request, now: now)
    case .restore(let step): RestoreRoute.route(step, of: request.group, map, behind: mapBehind)
    case .tasks(let poll): problem(withKeyspace: poll.queue.keyspace).map(Route.refused) ?? .node
    default: .node
    }
  }

  private func route(_ command: RepairCommand, _ request: Request, now: Instant) -> Route {
    if let failure = problem(withKeyspace: command.keyspace) { return .refused(failure) }
    guard let partition = request.group?.partition else {
      return .refused(Refusals.malformed("a repair request must specify the partition to repair"))
    }
    guard let keyspace = descriptor(of: command.keyspace), keyspace.mode == .ap else {
      return .refused(Refusals.wrongMode(RepairCommand.cpKeyspaceMessage))
    }
    return apRoute.repair(keyspace, command, request, partition: partition, now: now)
  }

  private func routeVerification(of group: GroupID?) -> Route {
    guard let group else {
      return .refused(Refusals.malformed("a verify request must specify its group"))
    }
    return .verify(group)
  }

  private func route(_ backup: BackupRequest, _ request: Request, now: Instant) -> Route {
    guard let (group, body) = backup.entry else {
      return isAdmitted ? .backup(backup) : .notServing
    }
    let write = PendingWrite(body.encoded(), body: body, arrival: now, timeout: request.deadline)
    return .engine(group, .write(write), needs: .oldestServed)
  }

  // MARK: Errors

  /// Returns an error if the node cannot start the request, for reasons that apply to any group.
  /// `successor` is the group's current leader, which is reported if this node is shutting down.
  func refusal(
    of group: GroupID, _ request: Request, successor: NodeID? = nil, isShuttingDown: Bool
  ) -> Failure? {
    if request.deadline == .zero { return Refusals.expired }
    if isShuttingDown, request.consistency != .stale {
      return Refusals.shuttingDown(node, leader: successor == node ? nil : successor)
    }
    if !isAdmitted { return notServing }
    if let epoch = request.epoch, Int(group.rawValue) < epochs.count,
      epoch > epochs[Int(group.rawValue)]
    {
      return mapBehind
    }
    return nil
  }

  /// The error for a node that is not serving yet.
  var notServing: Failure {
    Failure(
      .unavailable, .starting, notStarted: true,
      "node \(node.rawValue) is not serving yet: \(waitReason)",
      retryAfter: isAdmitted ? .milliseconds(20) : .milliseconds(100))
  }

  static func needsCP(_ feature: String, _ keyspace: KeyspaceDescriptor) -> Failure {
    Refusals.wrongMode("\(feature) need a cp keyspace, but '\(keyspace.name)' is an ap keyspace")
  }

  /// The client library checks the version itself, so this node's map is the older one.
  static func needs(_ version: ClusterVersion) -> Failure {
    Failure(.unavailable, .mapBehind, notStarted: true, TransactionRefusal.text(needing: version))
  }

  static var internalCommand: Failure {
    Failure(
      .permissionDenied, .malformed, notStarted: true,
      "clients may not send this command: it is for the cluster's internal use")
  }

  private var mapBehind: Failure { Refusals.mapBehind(node, epoch: map.epoch) }

  /// Returns the error for a client that routed with a different cluster map or with none. If the
  /// group exists, the error includes its replicas, so that the client can reroute the request.
  func notReplica(of group: GroupID) -> Failure {
    guard let set = map.replicaSet(of: group) else {
      return Failure(
        .invalidArgument, .notReplica, notStarted: true, "there is no group \(group.rawValue)")
    }
    let replicas = set.nodes.map {
      GroupRoute.Node(id: $0, address: map.member($0)?.address ?? "")
    }
    return Failure(
      .unavailable, .notReplica, notStarted: true,
      "node \(node.rawValue) holds no replica of \(Refusals.name(of: group))",
      leader: map.preferredLeader(of: group),
      route: GroupRoute(group: group, epoch: set.epoch, replicas: replicas))
  }
}
