internal import KVAPEngine
internal import KVAccess
internal import KVBase
internal import KVCPEngine
internal import KVCommand
internal import KVHost
internal import KVLog
internal import KVNodeContract
internal import KVWatch
internal import KVWire

/// The host's side of the workers that run on other threads. It passes on their requests, inputs
/// and log completions, and keeps their latest status. See
/// Sources/Node/KVNodeCore/Workers/README.md.
struct OtherWorkers: Sendable {
  private struct Status: Sendable {
    var summary: WorkerSummary?
    var reportedAt: Instant
    /// The host's ticks since the worker has counted as stalled.
    var stalledTicks = 0
    var isDrained = false
    /// The messages that the worker must still handle before the host may write to the log.
    var awaitedMessages = 0
  }

  /// The time without a report after which a worker's partitions serve no watches.
  private static var stallLimit: TimeAmount { .seconds(1) }
  /// The time without a report after which a worker's backlog no longer delays other requests.
  private static var backlogLimit: TimeAmount { .milliseconds(250) }
  /// A pause of the host also makes a report old, so the worker gets these ticks to respond.
  private static var ticksBeforeWarning: Int { 25 }
  /// The weight in `BulkShare` of a worker with bulk work. That of any other worker is 1.
  private static var busyWeight: Int { 32 }

  private let layout: WorkerLayout
  /// Indexed by worker. The first one is not used.
  private var statuses: [Status]
  private var outboxes: Outboxes
  private var splits = SplitRequests()
  /// The connections that the workers know to be congested. Used only for lookups.
  private var congested: Set<ConnectionID> = []
  /// The records of all workers, including the host's, that have not been submitted for writing.
  private var log = LogBatch()

  init(_ status: NodeStatus, now: Instant) {
    layout = status.workers
    outboxes = Outboxes(status)
    statuses = Array(repeating: Status(reportedAt: now), count: layout.count)
  }

  var exist: Bool { layout.count > 1 }

  // MARK: Requests

  func haveBacklog(now: Instant) -> Bool {
    for worker in outboxes.workers where outboxes.hasBacklog(worker) {
      if now - statuses[worker].reportedAt < Self.backlogLimit { return true }
    }
    return false
  }

  /// Passes a request to its workers, and returns the part that the host's worker must serve.
  mutating func forward(
    _ request: Request, bytes: Int, from caller: Caller, _ own: inout WorkerCore, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Request? {
    var arrival = RequestArrival(request, from: caller, at: now)
    let scope = own.scope(of: request, &arrival)
    func start(_ part: Request, on worker: Int) {
      outboxes.append(.request(part, caller, arrival: now), bytes: bytes, for: worker)
    }
    var worker: Int?
    switch scope {
    case .host: return request
    case .group(let group): worker = layout.owner(of: group)
    case .several(let group):
      let parts = splits.split(request, of: group, from: caller, layout) {
        outboxes.acceptsRequests($0)
      }
      worker = group.map(layout.owner)
      guard let parts else { break }
      for part in parts where part.worker != 0 { start(part.request, on: part.worker) }
      if parts[0].worker == 0 { return parts[0].request }
      outputs.arrivals.append(arrival)
      return nil
    }
    guard worker != 0 else { return request }
    outputs.arrivals.append(arrival)
    if let worker, outboxes.acceptsRequests(worker) {
      start(request, on: worker)
    } else {
      outputs.fail(caller, own.status.overloaded("worker queue"))
    }
    return nil
  }

  mutating func cancel(_ caller: Caller) {
    outboxes.offerToAll(.cancel(caller))
  }

  mutating func clientDisconnected(_ client: ConnectionID) {
    splits.clientDisconnected(client)
    outboxes.appendForAll(.disconnected(client))
  }

  mutating func setCongested(_ connection: ConnectionID, _ isCongested: Bool) {
    guard exist,
      isCongested ? congested.insert(connection).inserted : congested.remove(connection) != nil
    else { return }
    outboxes.setCongested(connection, isCongested)
  }

  // MARK: Inputs from the host

  /// Passes a message to the other workers that it concerns. `bytes` is its encoded size.
  mutating func forward(_ payload: consuming PeerPayload, bytes: Int, on connection: ConnectionID?)
  {
    outboxes.forward(payload, bytes: bytes, on: connection, layout)
  }

  mutating func forwardHolderMail(of own: inout WorkerCore) {
    guard exist else { return }
    for message in own.takeHolderMail() { forward(.holder(message), bytes: message.bytes, on: nil) }
  }

  /// Must follow the sending of all replies that have been received.
  mutating func takeMessage(for worker: Int) -> WorkerMessage? { outboxes.takeMessage(for: worker) }

  /// Passes on an input. Returns whether the host's worker must handle it too.
  mutating func forward(_ input: WorkerInput, _ own: inout WorkerCore) -> Bool {
    guard exist else { return true }
    switch input {
    // Each tick carries the contacts.
    case .propose, .peerContact: break
    case .addReplica(let group, _, _):
      let worker = layout.owner(of: group)
      guard worker != 0 else { break }
      outboxes.append(.control(input), for: worker)
      statuses[worker].awaitedMessages = outboxes.messagesOutstanding(worker)
      return false
    case .map(let map): outboxes.appendForAll(.map(map, addedBy: own.joiningMove))
    case .suspected, .budget, .balance, .transferAllLeadership, .checkProgress, .shedLeadership,
      .reconcileWithMap, .maintainKeyspaces:
      outboxes.offerToAll(.control(input))
    case .admitted, .fenced, .waiting, .peer, .peerRemoved, .diskStalled, .disk,
      .pressure, .flushed, .shutdown, .replicaSizes, .deferBalancing,
      .network, .sick:
      outboxes.appendForAll(.control(input))
    }
    return true
  }

  /// `isRunning` is whether the replicas may run their timers.
  mutating func tick(
    _ own: inout WorkerCore, _ watchRouter: inout WatchRouter, isRunning: Bool, now: Instant,
    _ outputs: inout NodeOutputs
  ) {
    guard exist else { return }
    var weights = statuses.map { $0.summary?.hasBulkWork == true ? Self.busyWeight : 1 }
    if own.hasBulkWork(now: now) { weights[0] = Self.busyWeight }
    let total = weights.reduce(0, +)
    let watched = watchRouter.watches.watchedPartitions
    own.setBulkShare(BulkShare(weights[0], of: total))
    for worker in outboxes.workers {
      let isStalled = now - statuses[worker].reportedAt > Self.stallLimit
      if isStalled { watchRouter.update([], of: worker) }
      statuses[worker].stalledTicks = isStalled ? statuses[worker].stalledTicks + 1 : 0
      if statuses[worker].stalledTicks == Self.ticksBeforeWarning {
        let seconds = Self.stallLimit.milliseconds / 1000
        let text =
          "worker \(worker) has not responded for over \(seconds) s, so its partitions wait"
        outputs.events.append(.note(.warning, text))
      }
      guard isRunning else {
        if outboxes.messagesOutstanding(worker) == 0 { statuses[worker].reportedAt = now }
        continue
      }
      let share = BulkShare(weights[worker], of: total)
      outboxes.offer(.tick(own.status.peers, share, watched: watched), to: worker)
    }
    if let worker = outboxes.overflowing {
      outputs.fatal = "worker \(worker) is stuck, and its queue is full; restart the node"
    }
  }

  // MARK: Reports

  /// Takes all of a report but its violations.
  mutating func receive(
    _ report: WorkerReport, _ own: inout WorkerCore, _ watchRouter: inout WatchRouter,
    _ gate: inout AccessGate, now: Now, _ outputs: inout NodeOutputs
  ) {
    let worker = report.worker
    outboxes.received(report)
    own.otherWorkerReached(report.latestTimestamp)
    statuses[worker].awaitedMessages = max(0, statuses[worker].awaitedMessages - report.messages)
    statuses[worker].reportedAt = now.instant
    statuses[worker].isDrained = report.isDrained
    for batch in report.log { log.append(batch, of: worker) }
    outputs.peerFrames.append(contentsOf: report.peerFrames)
    outputs.events += report.events
    for at in report.applied.indices { watchRouter.watches.applied(report.applied[at]) }
    if let summary = report.summary {
      statuses[worker].summary = summary
      own.otherWorkersReported(summaries.map(\.ap))
      watchRouter.update(summary.watched, of: worker)
    }
    for at in report.replies.indices {
      let caller = report.replies[at].caller
      var reply = report.replies[at].reply
      if report.sagaReaders.contains(caller) {
        gate.screen(sagaRecords: &reply, for: caller.connection, now: now, &outputs)
      }
      if splits.isEmpty {
        outputs.reply(caller, reply)
      } else if let joined = splits.pass(reply, for: caller, from: worker, own.status) {
        outputs.reply(caller, joined)
      }
    }
    for payload in report.mail {
      own.receive(mail: payload, now: now, &outputs)
      forwardHolderMail(of: &own)
    }
  }

  // MARK: The log

  /// Passes on the mail of the host's worker, merges its records with the others, and writes them.
  ///
  /// A crash must leave all of a node's first replicas or none (`BootstrapProtocol.makeReplicas`),
  /// so nothing is written until every worker has created its own.
  mutating func writeLog(
    _ own: inout WorkerCore, _ host: inout Host, now: Instant, _ outputs: inout NodeOutputs
  ) {
    guard exist else {
      while host.mayWrite, let batch = own.takeLogBatch() { host.write(batch, now: now, &outputs) }
      return
    }
    for case .saga(let post) in own.takeMail() {
      forward(.saga(post), bytes: post.entry.count, on: nil)
    }
    while let batch = own.takeLogBatch() { log.append(batch, of: 0) }
    guard !isCreatingReplicas else { return }
    while host.mayWrite, let batch = log.take(maxBytes: LogLimits.writeBytes) {
      host.write(batch, now: now, &outputs)
    }
  }

  mutating func persisted(
    _ all: [LogBatch.Completion], bytes: Int, end: LogPosition, _ own: inout WorkerCore, now: Now,
    _ outputs: inout NodeOutputs
  ) {
    guard exist else { return own.persisted(all, bytes: bytes, end: end, now: now, &outputs) }
    for worker in 0..<layout.count {
      var completions = [LogBatch.Completion]()
      var bytes = 0
      for completion in all where completion.worker == worker {
        if case .batch(let size) = completion.kind {
          bytes += size
        } else {
          completions.append(completion)
        }
      }
      guard bytes > 0 || !completions.isEmpty else { continue }
      if worker == 0 {
        own.persisted(completions, bytes: bytes, end: end, now: now, &outputs)
      } else {
        outboxes.append(.persisted(completions, bytes: bytes, end: end), for: worker)
      }
    }
  }

  mutating func joinOwnReplies(_ own: inout WorkerCore, _ outputs: inout NodeOutputs) {
    if exist { splits.finishTurn(own.status, &outputs) }
  }

  // MARK: Status

  private var isCreatingReplicas: Bool { statuses.contains { $0.awaitedMessages > 0 } }

  var summaries: [WorkerSummary] { statuses.compactMap(\.summary) }

  /// Whether `summaries` has all replicas of the other workers.
  var areKnown: Bool {
    !isCreatingReplicas && statuses.dropFirst().allSatisfy { $0.summary != nil }
  }

  /// A worker is drained only if it has handled the shutdown, which follows all accepted requests.
  var areDrained: Bool { statuses.dropFirst().allSatisfy(\.isDrained) }

  /// The time of the oldest among the workers' latest reports.
  var reportedAt: Instant? { statuses.dropFirst().map(\.reportedAt).min() }
}
