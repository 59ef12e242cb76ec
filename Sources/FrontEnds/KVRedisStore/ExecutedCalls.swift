internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVWire

/// Sends commands to the leader that executes them. See
/// Sources/FrontEnds/KVRedisCommands/README.md.
struct ExecutedCalls {
  /// A pop with an unknown outcome is retried without a practical limit: for over a century.
  private static var popTimeout: TimeAmount { .seconds(1 << 32) }
  /// Maximum number of calls for a pop that keeps missing its window. It then gets `TRYAGAIN`.
  private static var popCalls: Int { 4 }

  let database: Database

  private var layout: DatabaseLayout { database.layout }
  private var isRESP3: Bool { database.requests.caller.isRESP3 }

  // MARK: Commands on keys

  /// Returns the replies of at least one command. A thrown error is the first command's reply.
  ///
  /// - Parameter sent: The outcome of `firstRequest`, if the caller has sent that.
  func run(_ all: ArraySlice<StoreCommand>, after sent: Outcome? = nil) async throws(StoreError)
    -> [RESPValue]
  {
    guard let first = all.first else { return [] }
    var sent = sent
    if let get = nativeGet(for: all) {
      let outcome = if let known = sent.take() { known } else { try await database.read(get) }
      guard case .record = outcome else { throw StoreError(withoutEffect: outcome) }
      if let replies = Self.finalReplies(in: outcome) { return replies }
    }
    if isBroadcast(first) { return [try await broadcast(first)] }
    let partition = try layout.partition(ofAll: first)
    let commands = prefix(of: all, in: partition)
    let result: RedisResult
    do {
      if let sent {
        result = try self.result(of: sent, writes: commands.mayWrite)
      } else {
        result = try await send(.pipeline, commands, to: partition)
      }
    } catch {
      guard error.cause == .unknownOutcome else { throw error }
      return Array(repeating: error.reply, count: commands.count)
    }
    guard result.status == .tooLarge else { return result.replyList.map(RESPValue.encoded) }
    return try await runOptimistically([first], WatchedKeys(), instead: result) ?? []
  }

  /// Returns the first request of `run`, or `nil` for a broadcast, a pop or an oversized call.
  func firstRequest(for all: ArraySlice<StoreCommand>) throws(StoreError)
    -> (ClientOperation, CallOptions)?
  {
    if let get = nativeGet(for: all) { return (get, try database.patientOptions()) }
    guard let first = all.first, !isBroadcast(first) else { return nil }
    let partition = try layout.partition(ofAll: first)
    let commands = prefix(of: all, in: partition)
    guard !commands.mayPop(isAtomic: false), let call = call(.pipeline, commands) else {
      return nil
    }
    var options = try database.patientOptions()
    options.onlyReads = !commands.mayWrite
    return (.redis(call, partition), options)
  }

  /// Returns the replies to `firstRequest`, or `nil` if `run` must handle its outcome.
  static func finalReplies(in outcome: Outcome) -> [RESPValue]? {
    switch outcome {
    case .record(let record, _):
      guard let value = record?.value else { return [.null] }
      return CollectionHead(value) == nil ? [.bulk(value)] : nil
    case .applied(.redis(let result), _) where result.status == .done:
      return result.replyList.map(RESPValue.encoded)
    default: return nil
    }
  }

  /// A native read is cheaper than a call. It serves a single `GET` of a string.
  private func nativeGet(for commands: ArraySlice<StoreCommand>) -> ClientOperation? {
    guard commands.count == 1, let command = commands.first, command.spec.name == "get",
      (1...Limits.keyBytes).contains(command.arguments[1].count)
    else { return nil }
    return .get(key: command.arguments[1])
  }

  private func isBroadcast(_ command: StoreCommand) -> Bool {
    command.spec.name == "script" && layout.partitionIDs.count > 1
  }

  /// The commands that share a call with the first one, which belongs to `partition`.
  private func prefix(of all: ArraySlice<StoreCommand>, in partition: PartitionID)
    -> ArraySlice<StoreCommand>
  {
    guard all.count > 1 else { return all }
    var commands = all
    if layout.keyspace.pinnedPartition == nil {
      commands = all.prefix {
        (try? layout.partition(ofAll: $0)) == partition && $0.spec.name != "script"
      }
    }
    // Only the last command of a batch can be large.
    let fits = commands.reduce(0) { $0 + $1.bytes } <= RedisCallLimits.requestBytes
    return fits && !commands.isEmpty ? commands : all.prefix(1)
  }

  /// Returns a reply for each command, or `nil` if a watched key has changed.
  func exec(_ commands: [StoreCommand], watching watched: WatchedKeys) async throws(StoreError)
    -> [RESPValue]?
  {
    let keys = layout.keyspace.pinnedPartition == nil ? watched.keys + commands.flatMap(\.keys) : []
    try layout.requireOnePartition(keys)
    guard let versions = try await watched.versionsIfPossiblyUnchanged(in: database) else {
      return nil
    }
    let partition = layout.partition(of: keys.first ?? Bytes())
    let result = try await send(.transaction, commands[...], watching: versions, to: partition)
    switch result.status {
    case .aborted: return nil
    case .tooLarge: return try await runOptimistically(commands, watched, instead: result)
    case .refused, .stored, .late, .part: throw StoreError(result)
    case .done: return result.replyList.map(RESPValue.encoded)
    }
  }

  /// Runs a blocking pop once, and keeps its element until the delivery is confirmed.
  func popTracked(_ command: StoreCommand) async throws(StoreError) -> (RESPValue, Delivery?) {
    let partition = try layout.partition(ofAll: command)
    let result = try await send(.trackedPop, [command], to: partition)
    guard let reply = result.replyList.first else { throw StoreError(result) }
    let delivery = Delivery(
      keyspace: layout.keyspace.id, partition: partition, number: result.delivery)
    return (.encoded(reply), result.delivery == 0 ? nil : delivery)
  }

  /// Runs a command of `UnreceivedPop.undo`. The client session repeats an uncertain attempt.
  func putBack(_ command: StoreCommand) async throws(StoreError) {
    // The elements of a keyspace that has been replaced end with it.
    let source = database.requests.caller.order.popKeyspace.withLock { $0 }
    if let source, source != layout.keyspace.id { return }
    let result = try await send(
      RedisCall(.pipeline, [command.arguments]), to: layout.partition(ofAll: command), writes: true,
      timeoutIfUnknown: TimeAmount(StoreLimits.putBackTime))
    guard result.status == .done, result.replyList.first.map(RESPValue.encoded)?.isError == false
    else { throw StoreError(result) }
  }

  func confirm(_ deliveries: [Delivery], in partition: PartitionID) async throws(StoreError) {
    let numbers = deliveries.filter { $0.keyspace == layout.keyspace.id }.map { delivery in
      var writer = ByteWriter(capacity: 8)
      writer.append(delivery.number)
      return writer.take()
    }
    guard !numbers.isEmpty else { return }
    _ = try await send(RedisCall(.confirmation, [numbers]), to: partition, writes: true)
  }

  /// Release 0.3.0 accepted some commands on strings that exceed the limits of a call, such as an
  /// `MGET` that repeats a large key.
  private func runOptimistically(
    _ commands: [StoreCommand], _ watched: WatchedKeys, instead result: RedisResult
  ) async throws(StoreError) -> [RESPValue]? {
    let parsed = commands.compactMap { $0.spec.name == "type" ? nil : try? database.parse($0) }
    guard parsed.count == commands.count else { throw StoreError(result) }
    do {
      return try await OptimisticTransaction(parsed, watching: watched, in: database).run()
    } catch {
      throw error.cause == .refused || error.cause == .tooLarge ? StoreError(result) : error
    }
  }

  // MARK: Whole databases

  /// Every partition stores the scripts. The smallest reply is returned, so that a script exists
  /// only if all partitions have it.
  private func broadcast(_ command: StoreCommand) async throws(StoreError) -> RESPValue {
    var smallest: [UInt8]?
    for partition in layout.partitionIDs {
      let reply = try await send(.pipeline, [command], to: partition).replyList.first ?? Bytes()
      if RESPValue.encoded(reply).isError { return .encoded(reply) }
      smallest = smallest.map { zip($0, reply.array).map(min) } ?? reply.array
    }
    return .encoded(Bytes(smallest ?? []))
  }

  /// Waits while the replicas count the keys that a database had before its first entry.
  func size() async throws(StoreError) -> DatabaseSize {
    var size = DatabaseSize()
    var remaining = layout.partitionIDs[...]
    while let partition = remaining.first {
      let result = try await send(RedisCall(.summary, []), to: partition, writes: false)
      guard result.status == .done, case let parts = result.replyList, parts.count == 2 else {
        guard StoreError(result).isRetryable else { throw StoreError(result) }
        try? await Task.sleep(for: .milliseconds(50))
        continue
      }
      var summary = ByteReader(parts[0])
      var time = ByteReader(parts[1])
      guard let summary = try? DatabaseSummary(from: &summary),
        let now = try? time.read(UInt64.self)
      else { throw .modeChanged }
      size.add(summary, at: GroupTime(elapsed: now, wall: SystemClock.wallMilliseconds()))
      remaining.removeFirst()
    }
    return size
  }

  /// Returns the number of partitions that it has emptied. The keys of the others must be deleted
  /// in pages, for the sake of watchers.
  func flush() async throws(StoreError) -> Int {
    var emptied = 0
    for partition in layout.partitionIDs {
      do throws(StoreError) {
        let call = RedisCall(.pipeline, [["flushdb"]])
        let result = try await ExecutedCalls(database: database.renewed)
          .send(call, to: partition, writes: true)
        guard result.status != .tooLarge else { continue }
        if result.replyList.map(RESPValue.encoded).contains(where: \.isError) {
          throw StoreError(result)
        }
        emptied += 1
      } catch {
        throw emptied == 0 ? error : error.afterPartialFlush(in: database)
      }
    }
    return emptied
  }

  /// Returns those of the keys that have the type.
  func filter(_ keys: [Bytes], type: String) async throws(StoreError) -> [Bytes] {
    guard let spec = CommandTable.spec(named: "type") else { return [] }
    var rest = keys.compactMap { try? StoreCommand(spec, ["type", $0], database: 0) }[...]
    var matching: [Bytes] = []
    while !rest.isEmpty {
      for reply in try await run(rest.prefix(256)) {
        let key = rest.removeFirst().arguments[1]
        if let message = reply.errorMessage { throw StoreError(errorReply: message) }
        if reply == .encoded(Bytes("+\(type)\r\n")) { matching.append(key) }
      }
    }
    return matching
  }

  // MARK: Sending

  /// Returns `nil` if the call would be too large.
  private func call(
    _ kind: RedisCall.Kind, _ commands: ArraySlice<StoreCommand>,
    watching watched: [RedisCall.Watch] = []
  ) -> RedisCall? {
    var call = RedisCall(kind, commands.map(\.arguments), isRESP3: isRESP3)
    call.watched = watched
    call.isBlocked = database.requests.caller.isBlocked
    // Any job must be able to return the elements of a tracked pop.
    call.allowsLarge = kind != .trackedPop
    return call.bytes <= RedisCallLimits.requestBytes ? call : nil
  }

  private func send(
    _ kind: RedisCall.Kind, _ commands: ArraySlice<StoreCommand>,
    watching watched: [RedisCall.Watch] = [], to partition: PartitionID
  ) async throws(StoreError) -> RedisResult {
    guard let call = call(kind, commands, watching: watched) else { return RedisResult(.tooLarge) }
    guard commands.mayPop(isAtomic: kind == .transaction) else {
      // Celery records its jobs with such transactions, and exits on `UNKNOWN`. A longer wait may
      // make a client send its commands again, which other writes would not tolerate.
      let awaitsOutcome: Bool =
        kind == .transaction && commands.onlySetsMembers
        && !database.requests.caller.order.hasClientLeft
      return try await send(
        call, to: partition, writes: commands.mayWrite,
        timeoutIfUnknown: awaitsOutcome ? Self.popTimeout : nil)
    }
    do {
      return try await sendPop(call, to: partition)
    } catch {
      if error.cause == .unavailable { database.requests.caller.order.recordDroppedPop() }
      throw error
    }
  }

  /// All attempts of a call share its window, so a delayed one can only fetch the reply of an
  /// earlier one. If none has popped, a new call follows within the command's time limit. That
  /// limit starts again once, if a call has outlasted it while its outcome was unknown.
  private func sendPop(_ call: RedisCall, to partition: PartitionID) async throws(StoreError)
    -> RedisResult
  {
    let order = database.requests.caller.order
    if database.requests.caller.needsReceiver, order.hasClientLeft { throw .clientLeft }
    order.popKeyspace.withLock { $0 = layout.keyspace.id }
    var call = call
    var current = self
    var isRenewed = false
    for _ in 0..<Self.popCalls {
      let clock = order.popClock.withLock { $0 }
      let start = SystemClock.wallMilliseconds()
      call.popWindow = clock.window(at: start)
      let result = try await current.send(
        call, to: partition, writes: true,
        timeoutIfUnknown: clock.hasClientLeft ? nil : Self.popTimeout)
      let end = SystemClock.wallMilliseconds()
      guard result.status == .late else {
        order.popClock.withLock { $0.narrow(start: start, end: end) }
        return result
      }
      order.noticeDeparture()
      var reader = ByteReader(result.replyList.first ?? Bytes())
      guard let arrival = try? reader.read(UInt64.self),
        order.popClock.withLock({ $0.correct(arrival: arrival, start: start, end: end) })
      else { break }
      if !isRenewed, database.requests.remainingTime < .zero {
        current = ExecutedCalls(database: database.renewed)
        isRenewed = true
      }
    }
    throw .popDelayed
  }

  private func send(
    _ call: RedisCall, to partition: PartitionID, writes: Bool, timeoutIfUnknown: TimeAmount? = nil
  ) async throws(StoreError) -> RedisResult {
    var options = try database.patientOptions()
    options.onlyReads = !writes
    options.timeoutIfUnknown = timeoutIfUnknown
    let cluster = database.requests.cluster
    let user = database.requests.caller.user
    let outcome = await cluster.perform(.redis(call, partition), options, as: user)
    return try result(of: outcome, writes: writes)
  }

  private func result(of outcome: Outcome, writes: Bool) throws(StoreError) -> RedisResult {
    if writes { database.recordWrite(outcome) }
    switch outcome {
    case .applied(.redis(let result), _):
      guard result.status == .stored else { return result }
      throw database.unknownOutcome("its reply is no longer stored")
    case .unknown where writes:
      throw database.unknownOutcome(KVError(outcome).message(forLevels: []))
    default: throw StoreError(withoutEffect: outcome)
    }
  }
}

extension StoreCommand {
  fileprivate var bytes: Int { arguments.reduce(4) { $0 + 4 + $1.count } }
}

extension DatabaseLayout {
  fileprivate func partition(ofAll command: StoreCommand) throws(StoreError) -> PartitionID {
    if let pinned = keyspace.pinnedPartition { return pinned }
    let keys = command.keys
    try requireOnePartition(keys)
    return partition(of: keys.first ?? Bytes())
  }
}

extension StoreError {
  /// The error of a call that has had no effect. Without a reply, the request was too large.
  fileprivate init(_ result: RedisResult) {
    let message = result.replyList.first.flatMap { RESPValue.encoded($0).errorMessage }
    let limit = RedisCallLimits.requestBytes >> 10
    self.init(errorReply: message ?? "ERR command or transaction too large (limit \(limit) KiB)")
  }
}
