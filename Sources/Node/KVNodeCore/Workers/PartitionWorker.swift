package import KVBase
internal import KVCPEngine
internal import KVCommand
package import KVNodeContract
internal import KVState
package import KVWire

/// The core of a worker that has a thread of its own. It has no connections, no timer and no access
/// to the log's end. The host's messages drive it, and it returns such outputs in a `WorkerReport`.
/// The remaining outputs concern the state store, and its driver executes them.
package struct PartitionWorker: Sendable {
  private(set) var worker: WorkerCore
  private var report: WorkerReport
  /// A tick runs after the iteration's messages, which may hold heartbeats that its timers await.
  private var isTickDue = false
  private var nextSummary = Instant.zero

  package init(
    configuration: NodeConfiguration, recovery: NodeRecovery, random: SeededRandom, now: Now
  ) {
    worker = WorkerCore(
      configuration, recovery: recovery, map: recovery.map, random: random, now: now.instant)
    report = WorkerReport(worker: configuration.workers.index)
  }

  // MARK: Inputs

  package mutating func receive(_ message: WorkerMessage, now: Now, into outputs: inout NodeOutputs)
  {
    report.messages += 1
    report.cost += message.cost
    for at in message.items.indices { handle(message.items[at], now: now, &outputs) }
  }

  private mutating func handle(
    _ item: WorkerMessage.Item, now: Now, _ outputs: inout NodeOutputs
  ) {
    switch item {
    case .request(let request, let caller, let arrival):
      let isHandled = worker.request(
        request, caller: caller, arrivedAt: arrival, now: now, &outputs)
      requireInvariant(isHandled, "worker \(report.worker) got a query about the node")
    case .cancel(let caller): worker.cancel(caller)
    case .disconnected(let client): worker.clientDisconnected(client)
    case .peer(let payload, let connection):
      do throws(WireError) {
        try worker.receive(payload, now: now, &outputs)
      } catch {
        if let connection { report.violations.append((connection, error)) }
      }
    case .persisted(let completions, let bytes, let end):
      worker.persisted(completions, bytes: bytes, end: end, now: now, &outputs)
    case .control(let input):
      if case .addReplica = input { nextSummary = .zero }
      worker.step(input, now: now, &outputs)
    case .map(let map, let addedBy): worker.update(map, addedBy: addedBy, now: now)
    case .tick(let peers, let share, let watched):
      worker.setBulkShare(share)
      worker.refresh(contacts: peers, watched: watched, now: now.instant)
      isTickDue = true
    }
  }

  /// Handles the result of an output that the driver has executed.
  package mutating func step(_ input: NodeInput, now: Now, into outputs: inout NodeOutputs) {
    switch input {
    case .applied(let results):
      report.applied += results
      for result in results { worker.applied(result, now: now, &outputs) }
    case .readDone(let number, let found):
      if let caller = worker.sagaReader(number) { report.sagaReaders.insert(caller) }
      worker.readDone(number, found, now: now, &outputs)
    default: worker.complete(input, now: now, &outputs)
    }
  }

  // MARK: Outputs

  package mutating func finishTurn(now: Now, into outputs: inout NodeOutputs) {
    if isTickDue { worker.tick(now: now, &outputs) }
    isTickDue = false
    worker.finishTurn(now: now, &outputs)
    worker.finishScans(&outputs)
  }

  /// Moves the outputs for the host into a report. It must follow each `finishTurn`.
  package mutating func takeReport(from outputs: inout NodeOutputs, now: Instant) -> WorkerReport? {
    while let batch = worker.takeLogBatch() { report.log.append(batch) }
    swap(&report.replies, &outputs.replies)
    swap(&report.replyBytes, &outputs.replyBytes)
    swap(&report.events, &outputs.events)
    report.mail = worker.takeMail()
    if !outputs.peerFrames.isEmpty { swap(&report.peerFrames, &outputs.peerFrames) }
    outputs.arrivals.empty()
    for at in outputs.applies.indices {
      report.stages.applies.append((outputs.applies[at].group, now))
    }
    for at in outputs.reads.indices { report.stages.reads.append((outputs.reads[at].caller, now)) }
    for scans in outputs.sharedScans { report.stages.reads.append((scans[0].caller, now)) }
    if now >= nextSummary || report.events.contains(where: \.changesStatus) {
      nextSummary = now + WorkerSummary.interval
      report.summary = worker.summary(now: now)
    }
    guard !report.isEmpty else { return nil }
    report.latestTimestamp = worker.latestTimestamp
    report.isDrained = worker.status.isShuttingDown && worker.isDrained
    var taken = WorkerReport(worker: report.worker)
    swap(&taken, &report)
    return taken
  }

  // MARK: Status

  /// See the members of `NodeCore`.
  package var heldReadBytes: Int { mutating get { worker.heldReadBytes } }
  package var freeDiskBytes: UInt64 { mutating get { worker.freeDiskBytes } }
  package var load: LoadSampler {
    _read { yield worker.load }
    _modify { yield &worker.load }
  }
  package var groups: [NodeReport.Group] { worker.replicas().groups }
  package var heldAPResources: String? { worker.heldAPResources }
  package mutating func heldItems() -> HeldItems { worker.heldItems() }
  package mutating func checkInvariants() { worker.checkInvariants() }
}

extension NodeEvent {
  fileprivate var changesStatus: Bool {
    switch self {
    case .committed, .round: false
    default: true
    }
  }
}
