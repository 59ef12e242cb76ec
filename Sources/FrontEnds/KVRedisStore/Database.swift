internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVLoop
internal import KVRedisCommands
internal import KVWire

/// Sends one caller's requests until the caller's deadline.
struct Requests: Sendable {
  let cluster: any ClusterAccess
  let caller: Caller

  var remainingTime: Duration { caller.received + caller.timeLimit - .now }

  func checkDeadline() throws(StoreError) {
    guard remainingTime >= StoreLimits.shortestTimeout else { throw .timedOut }
  }

  /// A command can have several requests, so none of them may follow the name to a new keyspace.
  func options(in keyspace: KeyspaceDescriptor?) throws(StoreError) -> CallOptions {
    let timeout = remainingTime
    guard timeout >= StoreLimits.shortestTimeout else { throw .timedOut }
    var options = CallOptions(keyspace: keyspace?.name ?? "default", timeout: TimeAmount(timeout))
    options.plannedKeyspace = keyspace?.id
    return options
  }

  /// Throws only if the request was not sent.
  func send(
    _ operation: ClientOperation, in keyspace: KeyspaceDescriptor? = nil,
    timeToLive: TimeAmount? = nil
  ) async throws(StoreError) -> Outcome {
    var options = try options(in: keyspace)
    options.timeToLive = timeToLive
    return await cluster.perform(operation, options, as: caller.user)
  }

  func fetchMap() async throws(StoreError) -> ClusterMap {
    let outcome = try await send(.map)
    guard case .map(let view) = outcome else { throw StoreError(withoutEffect: outcome) }
    return view.map
  }
}

/// The keyspace of a Redis database, as the cluster map described it.
struct DatabaseLayout: Sendable {
  let keyspace: KeyspaceDescriptor
  let partitions: Int
  /// Whether the leaders execute this database's commands.
  let isExecuted: Bool
  /// Whether a transaction can store an absolute deadline. Every expiry in an ap keyspace is one.
  let allowsAbsoluteDeadlines: Bool
  /// During an upgrade, the layout expires, because the flag above will soon change.
  private let expiry: ContinuousClock.Instant?

  init?(name: String, in map: ClusterMap) {
    guard let keyspace = map.keyspace(named: name) else { return nil }
    self.keyspace = keyspace
    partitions = map.partitions
    isExecuted = keyspace.mode == .cp && !keyspace.hasHistory
    allowsAbsoluteDeadlines = map.version >= .sixth && keyspace.mode == .cp
    expiry = map.version < .sixth && keyspace.hasHistory ? .now + .milliseconds(250) : nil
  }

  var hasExpired: Bool { expiry.map { .now > $0 } ?? false }

  var partitionIDs: [PartitionID] {
    keyspace.pinnedPartition.map { [$0] } ?? (0..<partitions).map { PartitionID(UInt16($0)) }
  }

  /// Throws unless the leaders execute this database's commands.
  func requireExecution(of name: String) throws(StoreError) {
    guard !isExecuted else { return }
    guard keyspace.mode == .cp else { throw needsConsensus(name.uppercased()) }
    let reason = "the history keyspace '\(keyspace.name)' holds only strings"
    throw StoreError(.keyspace, .generic, "unsupported command '\(name)': \(reason)")
  }

  func partition(of key: Bytes) -> PartitionID {
    keyspace.partition(of: key, partitions: partitions)
  }

  func holds(_ keys: [Bytes], in partition: PartitionID) -> Bool {
    keys.allSatisfy { self.partition(of: $0) == partition }
  }

  func requireOnePartition(_ keys: [Bytes]) throws(StoreError) {
    guard keys.count > 1, !holds(keys, in: partition(of: keys[0])) else { return }
    throw StoreError(
      .keyspace, .crossSlot,
      "the keys are in several partitions of the sharded keyspace '\(keyspace.name)', so"
        + " the operation cannot be atomic; give them the same hash tag, as in '{user1}:a' and"
        + " '{user1}:b', or use a pinned keyspace")
  }

  func needsConsensus(_ feature: String) -> StoreError {
    StoreError(
      .keyspace, .generic,
      "\(feature) cannot be atomic in the ap keyspace '\(keyspace.name)'; use a cp keyspace")
  }

  func requireSingleValues() throws(StoreError) {
    guard keyspace.keepsSiblings else { return }
    throw StoreError(
      .keyspace, .generic,
      "the ap keyspace '\(keyspace.name)' keeps siblings, which Redis commands cannot return or"
        + " replace; use a cp keyspace")
  }
}

/// One caller's access to one database.
struct Database: Sendable {
  let layout: DatabaseLayout
  let requests: Requests

  /// The same access with a new time limit, for a step of a long command.
  var renewed: Database {
    var caller = requests.caller
    caller.received = .now
    return Database(layout: layout, requests: Requests(cluster: requests.cluster, caller: caller))
  }

  /// The options of a request that may have to wait for a large write, or be one.
  func patientOptions() throws(StoreError) -> CallOptions {
    var options = try requests.options(in: layout.keyspace)
    if layout.isExecuted, requests.caller.timeLimit == Caller.standardTimeLimit {
      options.timeoutIfBusy = StoreLimits.busyTime
    }
    return options
  }

  func parse(_ command: StoreCommand) throws(StoreError) -> DataCommand {
    guard command.spec.kind == .data else {
      try layout.requireExecution(of: command.spec.name)
      throw StoreError(errorReply: CommandError.syntax.message)
    }
    do {
      return try DataCommand(
        command.spec.name, arguments: command.arguments, database: requests.caller.database,
        wallMilliseconds: SystemClock.wallMilliseconds(),
        keepsAbsoluteTimes: layout.allowsAbsoluteDeadlines)
    } catch {
      throw StoreError(errorReply: error.message)
    }
  }

  /// The caller passes an outcome that it does not expect to `StoreError(withoutEffect:)`.
  ///
  /// - Parameter usesCut: Whether the pages of a scan must show whole transactions. In a pinned
  ///   keyspace, they then show one snapshot.
  func read(_ operation: ClientOperation, usesCut: Bool = false) async throws(StoreError) -> Outcome
  {
    var options: CallOptions = try patientOptions()
    options.usesCut = usesCut
    options.savesViews = usesCut && layout.keyspace.pinnedPartition != nil
    return await requests.cluster.perform(operation, options, as: requests.caller.user)
  }

  /// Sends a write once. Only the client repeats it, under the same sequence number.
  ///
  /// - Returns: The result of a write that took effect, or the result of the mutation that failed
  ///   on the key's value. The result in an ap keyspace is `done`.
  func write(
    _ operation: ClientOperation, timeToLive: TimeAmount? = nil
  ) async throws(StoreError) -> CommandResult {
    let outcome = try await requests.send(
      operation, in: layout.keyspace, timeToLive: timeToLive)
    recordWrite(outcome)
    switch outcome {
    case .stored where layout.keyspace.mode == .ap: return .done
    case .rejected: throw StoreError(withoutEffect: outcome)
    case .applied(let result, _):
      switch result.conclusion {
      case .effective, .conditionFailed, .outOfRange: return result
      case .refused, .keyspaceDropped: throw StoreError(withoutEffect: outcome)
      case .sessionRefused, .misuse, .other:
        throw unknownOutcome(KVError(outcome).message(forLevels: []))
      }
    default: throw unknownOutcome(KVError(outcome).message(forLevels: []))
    }
  }

  /// Writes a transaction whose mutations cannot fail, and returns whether its comparisons held.
  /// The client session keeps that flag even if it drops the results.
  func commit(_ transaction: Transaction) async throws(StoreError) -> Bool {
    guard case .transaction(let result) = try await write(.transaction(transaction)) else {
      throw unknownOutcome("the response does not match the request")
    }
    return result.succeeded
  }

  func unknownOutcome(_ reason: String) -> StoreError {
    requests.caller.order.recordUnknownOutcome()
    return StoreError(.unknownOutcome, .unknown, "the command may have taken effect: \(reason)")
  }
}
