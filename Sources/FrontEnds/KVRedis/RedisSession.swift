internal import KVBase
internal import KVCommand
internal import KVFrontEnd
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVRedisStore

/// Serves one connection. It runs the requests in order, with at most one call to the store in
/// flight, and runs none while the client is not reading its replies.
///
/// All state is confined to the event loop's thread, which is also the store's executor.
final class RedisSession: ConnectionHandler, @unchecked Sendable {
  /// Consecutive data commands that have been parsed and have not run.
  private struct Batch {
    var commands: ArraySlice<StoreCommand>
    var bytes: Int
    let user: FrontEndUser
    let received: ContinuousClock.Instant
    /// The result of `Publisher.prepare`, once that has run.
    var receivers: [Bytes: Int]?
    /// Whether the batch is one pop that no request follows, so that it serves only its reply.
    var isLonePop = false
  }

  let client: ClientState
  private let connection: Connection
  private let table: SessionTable
  private let runner: CommandRunner
  private let order: PipelineOrder
  private var input: ConnectionInput
  private var batch: Batch?
  /// Whether a call to the store or a deferred step is pending.
  private var isBusy = false
  private var isSubscribing = false
  /// Whether no further request may run.
  private var isFinished = false
  /// When the store last completed a command of this connection without an error, or the client
  /// resumed reading its replies.
  private var lastProgress = ContinuousClock.now
  private let memory: RequestBudget.Reservation
  /// Runs while a batch waits for working memory.
  private var memoryTimer: LoopTimer?
  private var blocking: BlockingCommand?
  private var bookmark: StreamPoll.Bookmark?
  private var outageReplies: OutageReplies = OutageReplies()
  /// The task of the current call. A call without one ends within its time limit.
  private var task: Task<Void, Never>?

  init(_ connection: Connection, table: SessionTable) {
    self.connection = connection
    self.table = table
    order = PipelineOrder { connection.hasPeerStoppedSending }
    input = ConnectionInput(connection, order: order)
    client = ClientState(
      remote: connection.remoteAddress ?? "", frontEnd: table.frontEnd, directory: table.directory)
    runner = CommandRunner(client: client, on: connection, table: table)
    memory = RequestBudget.Reservation(in: table.frontEnd.budget)
    connection.pausesWhenCongested = false
    connection.outputLimit += RedisCallLimits.largeReplyBytes
    // A weak reference would slow down every retain. `abort` ends the share, and the connection
    // retains this object until it has reported its closing.
    connection.share = PortBuffers.Share(of: table.buffers) { [unowned self] in abort() }
  }

  var hasPendingReply: Bool {
    isBusy && blocking?.isSleeping != true || connection.pendingBytes > 0
  }
  var hasSentAllReplies: Bool { !connection.mayHaveLostOutput && connection.pendingBytes == 0 }
  /// Whether `task` runs a lone pop, which waits for its reply in order to put the element back.
  private var isPopping = false
  /// Whether `task` ends with the connection.
  private var isAbandonable = false

  private var isBlocked: Bool { blocking?.isBlocked == true }

  var subscriber: Subscriber { runner.subscriber }
  var localAddress: HostPort? { connection.localAddress.flatMap(HostPort.init(parsing:)) }
  /// The connection's line in `CLIENT LIST`.
  var listing: String {
    ClientList.line(for: client, on: connection, runner, input, argumentBytes: batch?.bytes ?? 0)
  }

  // MARK: Events of the connection

  func connection(_ connection: Connection, didRead bytes: Bytes) {
    guard connection.isEncrypted || !table.requiresTLS else {
      return close(after: .error("ERR this port requires TLS"))
    }
    client.isConfidential = connection.isEncrypted || connection.isLoopback
    input.append(bytes)
    advance()
  }

  /// This can be called from a write inside `advance`.
  func connectionDidDrain(_ connection: Connection) {
    // The wait for a slow reader does not count against the time limit of the queued commands.
    // Their later start must not let them overtake a write whose outcome is unknown.
    lastProgress = .now
    order.readingResumed()
    if !isBusy { advanceLater() }
  }

  func connection(_ connection: Connection, didClose reason: CloseReason) {
    order.clientLeft()
    // As in Redis, the requests that a client sent before it disconnected still run, up to one that
    // blocks. Unlike in Redis, they also end at a pop that is delayed (`PopClock`).
    guard reason == .endOfStream, !isFinished, !connection.isCongested, blocking == nil else {
      return abort()
    }
    if isAbandonable { task?.cancel() }
    limitCurrentCall()
    advance()
  }

  // MARK: Closing

  /// Closes the connection at once, and drops the requests that have not started.
  func abort() {
    finish()
    table.remove(self)
    connection.close()
    connection.share?.end()
  }

  /// Sends a last reply and closes the connection. It counts against the limits until it is closed.
  func close(after reply: RESPValue?) {
    // A connection that has already closed reports no further event.
    guard connection.isOpen else { return abort() }
    if let reply { send(reply) }
    finish()
    connection.closeAfterFlush()
  }

  /// Sends a waiting client to another node. A subscriber would otherwise miss its messages
  /// without an error. A connection stays open while the outcome of a command is undecided.
  func outageHasLasted() {
    if blocking?.isSleeping == true {
      blocking?.wake()
    } else if subscriber.count > 0, !isBusy, batch == nil {
      close(after: nil)
    }
  }

  private func finish() {
    isFinished = true
    input.removeAll()
    batch = nil
    memoryTimer.take()?.close()
    runner.subscriber.removeAll(isClosing: true)
    order.clientLeft()
    if isAbandonable { task?.cancel() }
    guard let blocking else { return limitCurrentCall() }
    blocking.cancel()
    // A running pop waits for its reply, in order to put the element back.
    if blocking.onlyReads { task?.cancel() }
  }

  /// A pop with an unknown outcome is retried only while a client can receive its element.
  private func limitCurrentCall() {
    guard isBusy, !isPopping, let task else { return }
    Task(executorPreference: table.executor) {
      try await Task.sleep(for: Caller.standardTimeLimit)
      task.cancel()
    }
  }

  // MARK: Running requests

  private func advance() {
    var steps = 0
    while !isBusy, !isFinished, !connection.isCongested {
      guard steps < RedisLimits.requestsPerStep else {
        advanceLater()
        break
      }
      steps += 1
      if let batch {
        guard memory.admit(batch.bytes) || isOverdue(batch) else {
          awaitMemory()
          break
        }
        table.store.assumeIsolated { [self, batch] in run(batch, on: $0) }
      } else if let request = nextRequest() {
        handle(request)
      } else {
        awaitInput()
        break
      }
    }
    guard !isFinished else { return }
    // A message could overtake a further subscribe command that stays in the socket.
    let awaitsReply = isBusy && !isBlocked && !isSubscribing
    input.updatePause(isAuthenticated: client.user != nil, awaitsReply: awaitsReply)
    connection.share?.heldBytes =
      input.requests.bufferedBytes + (batch?.bytes ?? 0) + runner.bufferedBytes
  }

  /// The store refuses such a batch, so it needs no memory.
  private func isOverdue(_ batch: Batch) -> Bool {
    .now >= max(batch.received, lastProgress) + Caller.standardTimeLimit
  }

  /// The commands that hold the memory end within their time limit.
  private func awaitMemory() {
    isBusy = true
    memoryTimer = memoryTimer ?? LoopTimer(loop: connection.loop) { [weak self] in self?.resume() }
    memoryTimer?.start(after: .milliseconds(10))
  }

  private func advanceLater() {
    isBusy = true
    _ = connection.loop.post { self.resume() }
  }

  private func resume() {
    isBusy = false
    advance()
  }

  private func nextRequest() -> PendingInput.Request? {
    let isTrusted = client.isTrusted
    guard isTrusted || connection.pendingBytes <= RedisLimits.unauthenticatedOutputBytes else {
      close(after: .error("NOAUTH too many requests before authentication"))
      return nil
    }
    do {
      return try input.next(limits: isTrusted ? .standard : .unauthenticated)
    } catch {
      let note = isTrusted ? "" : " (unauthenticated connection)"
      // A starting node does not know yet whether the smaller limits apply, so a retry can succeed.
      let kind =
        isTrusted || table.frontEnd.isReady
        ? "ERR Protocol error" : "LOADING the node is not ready for this request"
      close(after: .error("\(kind): \(error.reason)\(note)"))
      return nil
    }
  }

  private func awaitInput() {
    guard !isFinished else { return }
    guard connection.isOpen else { return abort() }
    guard input.requests.isInsideRequest else {
      outageReplies.pipelineEnded()
      return input.stopTimer()
    }
    let timeout = table.limits.requestTimeout
    input.limitIncompleteRequest(to: timeout) { [weak self] in
      self?.close(after: .error("ERR Protocol error: request incomplete after \(timeout)"))
    }
  }

  private func handle(_ request: PendingInput.Request) {
    // A web page can make a browser send an HTTP request whose body consists of commands.
    let name = request.arguments[0]
    if (4...5).contains(name.count), name.keyword == "post" || name.keyword == "host:" {
      return abort()
    }
    table.countCommand()
    client.lastRequest = request.received
    let bookmark = bookmark.take()
    switch runner.action(for: request.arguments) {
    case .reply(let reply): send(reply)
    case .replies(let replies): for reply in replies { send(reply) }
    case .block(let command, let wait, let user):
      guard connection.isOpen else { return abort() }
      let poll = StreamPoll(command, keys: wait.keys, after: bookmark, received: request.received)
      blocking = BlockingCommand(command, wait, of: client, user: user, table: table, poll: poll)
      table.store.assumeIsolated { block(on: $0, for: request) }
    case .closeAfter(let reply): close(after: reply)
    case .close: close(after: nil)
    case .data(let command, let user):
      batch = extended(
        Batch(
          commands: [command], bytes: request.arguments.memoryBytes, user: user,
          received: request.received))
    case .call(let call, let user):
      guard connection.isOpen || !call.isAbandonable else { return }
      let bytes = request.arguments.memoryBytes + runner.bufferedBytes
      let caller = caller(user, received: request.received, bytes: bytes)
      table.store.assumeIsolated { perform(call, for: caller, on: $0) }
    case .subscribe(let arguments, let user):
      let caller = caller(user, received: request.received, bytes: arguments.memoryBytes)
      table.store.assumeIsolated { subscribe(arguments, request.received, for: caller, on: $0) }
    }
  }

  /// Adds the data commands that follow. The parser repeats a protocol error after the batch.
  private func extended(_ start: consuming Batch) -> Batch {
    var batch = start
    while batch.commands.count < RedisLimits.batchCommands,
      batch.bytes < RedisLimits.readAheadBytes, !input.requests.isEmpty,
      let request = try? input.next(limits: .standard)
    {
      guard let command = client.storeCommand(request.arguments) else {
        input.putBack(request)
        break
      }
      table.countCommand()
      client.noteCommand(command.spec, request.arguments)
      batch.commands.append(command)
      batch.bytes += request.arguments.memoryBytes
    }
    batch.isLonePop =
      batch.commands.count == 1 && input.requests.isEmpty && batch.commands[0].canBeUndone
    return batch
  }

  // MARK: Calling the store

  /// A command's time limit includes its time in the queue, so that a whole pipeline fails within
  /// that limit during an outage. Each success restarts the time, so that a long pipeline can
  /// finish.
  private func caller(_ user: FrontEndUser, received: ContinuousClock.Instant, bytes: Int)
    -> Caller
  {
    var caller = Caller(
      user: user, database: client.database, received: max(received, lastProgress), order: order,
      memory: memory, requestBytes: bytes)
    caller.isRESP3 = client.isRESP3
    return caller
  }

  private func run(_ current: Batch, on store: isolated RedisStore) {
    isBusy = true
    var caller = caller(current.user, received: current.received, bytes: current.bytes)
    caller.needsReceiver = current.isLonePop
    isPopping = current.isLonePop
    let mayPublish = current.commands.contains { $0.mayPublish }
    if !mayPublish, store.start(current.commands, for: caller, { self.batchRan($0) }) { return }
    task = Task(executorPreference: table.executor) { [self, caller] in
      var receivers = current.receivers
      if mayPublish, receivers == nil {
        receivers = await runner.publisher.prepare(current.commands, for: caller)
        batch?.receivers = receivers
      }
      var replies = await store.run(current.commands, for: caller)
      if let receivers {
        replies = await runner.publisher.complete(
          replies, of: current.commands, receivers, for: caller)
      }
      batchRan(replies)
    }
  }

  private func batchRan(_ replies: [RESPValue]) {
    isPopping = false
    if let count = batch?.commands.count, replies.count < count {
      batch?.commands.removeFirst(replies.count)
    } else {
      batch = nil
    }
    callEnded(replies)
  }

  private func block(on store: isolated RedisStore, for request: PendingInput.Request) {
    isBusy = true
    let bytes = request.arguments.memoryBytes
    task = Task(executorPreference: table.executor) { [self] in
      var last: Caller?
      var replaced: [RESPValue]?
      let result = await blocking?.run(on: store) { () throws(CommandError) in
        let next = caller(
          try client.currentUser(), received: last == nil ? request.received : .now, bytes: bytes)
        last = next
        return next
      } willSleep: {
        memory.release()
        advance()
      } endsWith: {
        replaced = replacementsInOutage(for: [$0])
        return replaced != nil
      }
      bookmark = blocking.take()?.poll?.bookmark
      noteProgress()
      let reply = result?.reply ?? .nullArray
      if let delivery = result?.delivery, let last, connection.isOpen {
        table.deliveries.add(delivery, for: last, sentBy: self)
      }
      callEnded([reply], replacedBy: replaced)
    }
  }

  private func perform(
    _ call: CommandRunner.Call, for caller: Caller, on store: isolated RedisStore
  ) {
    isBusy = true
    isAbandonable = call.isAbandonable
    task = Task(executorPreference: table.executor) { [self] in
      let replies = await runner.perform(call, for: caller, on: store)
      isAbandonable = false
      callEnded(replies)
    }
  }

  private func subscribe(
    _ arguments: [Bytes], _ received: ContinuousClock.Instant, for caller: Caller,
    on store: isolated RedisStore
  ) {
    isBusy = true
    isSubscribing = true
    let pending = table.directory.pendingSubscriptions
    let readable = caller.user.prefixes(.read, inKeyspaceNamed: store.name(of: caller.database))
    let ticket = readable.isEmpty ? nil : pending.add(for: caller, received: received)
    let known = runner.subscriber.reusableStart(forCommandReceived: received)
    task = Task(executorPreference: table.executor) { [self] in
      let error = await runner.subscriber.subscribe(
        arguments, from: known, of: self, for: caller, on: store)
      if subscriber.followsMaster { table.sentinel.add(self) }
      isSubscribing = false
      let replies: [RESPValue] = error.map { [$0.reply] } ?? []
      // This starts the next request. If that subscribes too, no message can slip in between.
      callEnded(
        replies, replacedBy: replacementsInOutage(for: replies),
        closes: error.map(subscriber.mustReconnect) ?? false)
      runner.subscriber.forgetStart()
      if let ticket { pending.remove(ticket) }
    }
  }

  /// Sends the replies of a call to the store, and continues with the next request.
  private func callEnded(_ replies: [RESPValue]) {
    callEnded(replies, replacedBy: replacementsInOutage(for: replies))
  }

  private func callEnded(
    _ replies: [RESPValue], replacedBy replaced: [RESPValue]?, closes: Bool = false
  ) {
    outageReplies.sent(replies)
    for reply in replaced ?? replies { send(reply) }
    task = nil
    var succeeded = true
    for reply in replies where reply.isError {
      let code = reply.errorMessage?.prefix { $0 != " " }
      // An ordinary error shows that the cluster is serving.
      if code == "TRYAGAIN" || code == "UNKNOWN" { succeeded = false }
      // The node audits only the requests that it refuses as a whole.
      guard code == "NOPERM", reply.errorMessage?.utf8.firstRange(of: " may not ".utf8) != nil
      else { continue }
      client.auditDenial(in: table.store.name(of: client.database))
    }
    memory.release()
    if succeeded, batch != nil || !input.requests.isEmpty { noteProgress() }
    // Some clients, such as go-redis and those that send `ROLE`, stay connected after `LOADING`.
    if closes || replaced != nil && (client.hasSentRole || table.outages.hasLasted) {
      close(after: nil)
    }
    resume()
  }

  private func replacementsInOutage(for replies: [RESPValue]) -> [RESPValue]? {
    guard let replacements = outageReplies.replacements(for: replies), batch == nil,
      input.requests.isEmpty, !order.isRejecting,
      table.outages.affectsCommand(received: client.lastRequest)
    else { return nil }
    return replacements
  }

  /// A later start must not let waiting commands overtake a write whose outcome is unknown.
  private func noteProgress() { if !order.isRejecting { lastProgress = .now } }

  // MARK: Buffers

  /// Sends a message of pub/sub. A client that does not keep up is disconnected.
  func push(_ head: Subscriptions.Head, _ body: PortBuffers.SharedBytes) {
    guard !isFinished else { return }
    guard connection.pendingBytes <= RedisLimits.subscriberOutputBytes else { return abort() }
    connection.write(client.isRESP3 ? head.resp3 : head.resp2, shared: body)
  }

  func send(_ reply: RESPValue) {
    guard connection.isOpen else { return }
    reply.encode(into: &connection.output.bytes, isRESP3: client.isRESP3)
    guard connection.output.count > Limits.frameBytes else { return connection.setNeedsFlush() }
    // The connection copies and encrypts shared bytes in parts, as its socket drains.
    let large = connection.output.take()
    connection.write(Bytes(), shared: PortBuffers.SharedBytes(large, of: table.buffers))
  }
}
