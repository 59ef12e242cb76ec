internal import KVBase
package import KVNodeContract
package import KVNodeCore
internal import KVState

/// Runs a `PartitionWorker`, as `NodeDriver` runs the host and its worker. One thread owns the
/// driver. It passes in the host's messages and the completed jobs, and then calls `endTurn`.
package final class WorkerDriver<IO: WorkerIO> {
  let runner: WorkerRunner<IO>
  private let state: StateWork<IO>
  private let limits: DriverLimits
  private let send: (WorkerReport) -> Void
  /// The outputs that are being executed. Otherwise empty, and kept so that its capacity is reused.
  private var executing = NodeOutputs()
  package private(set) var hasStopped = false

  /// `stores` must come from `NodeStores.split`. `send` must pass each report to the host, in
  /// order. The caller must keep `io` alive.
  package init(
    _ core: PartitionWorker, stores: NodeStores<IO.Store, IO.Log>, io: IO, limits: DriverLimits,
    jobs: some JobRunner, send: @escaping (WorkerReport) -> Void
  ) {
    runner = WorkerRunner(core, io: io)
    state = StateWork(runner, stores, limits: limits, jobs: jobs)
    self.limits = limits
    self.send = send
  }

  /// See the methods of `NodeDriver`.
  package func start() { orStop { () throws(StorageError) in try state.applies.apply(ap: []) } }

  package func halt() {
    hasStopped = true
    state.halt()
  }

  package func withCore<Value>(_ body: (inout PartitionWorker) -> Value) -> Value {
    body(&runner.core)
  }

  package var hasReads: Bool { !state.reads.queue.isIdle }

  package func receive(_ message: WorkerMessage) {
    guard !hasStopped else { return }
    let now = runner.io.now
    for (connection, isCongested) in message.congestion {
      if isCongested {
        state.reads.queue.congested(connection, now: now.instant)
      } else {
        state.reads.queue.release(connection)
      }
    }
    runner.unsentBytes -= message.sentBytes
    runner.core.receive(message, now: now, into: &runner.outputs)
    runner.needsTurn = true
    orStop { () throws(StorageError) in try state.tick(now: now.instant) }
  }

  package func complete(_ job: BackgroundJob) {
    orStop { () throws(StorageError) in try state.complete(job) }
  }

  /// Returns false if work remains. The caller must then call it again without delay.
  @discardableResult package func endTurn() -> Bool {
    var began: Instant?
    while runner.needsTurn, !hasStopped {
      let now = runner.io.now
      if let began, now.instant - began >= limits.turnLength { return false }
      began = began ?? now.instant
      runner.core.finishTurn(now: now, into: &runner.outputs)
      runner.needsTurn = false
      swap(&executing, &runner.outputs)
      let hasSlices: Bool = state.applies.hasSlices && executing.apApplies.isEmpty
      orStop { () throws(StorageError) in try execute(&executing, now: now) }
      if hasSlices { orStop(state.applyNextSlice) }
    }
    return true
  }

  private func execute(_ outputs: inout NodeOutputs, now: Now) throws(StorageError) {
    defer { outputs.removeAll() }
    if !outputs.isEmpty { try runner.io.willExecute(&outputs, now: now) }
    if var report = runner.core.takeReport(from: &outputs, now: now.instant) {
      runner.unsentBytes += report.replyBytes
      report.awaitsSending = report.replyBytes > 0 && runner.unsentBytes >= limits.turnReplyBytes
      send(report)
    }
    if !outputs.isEmpty { try state.execute(&outputs) }
    if let reason = outputs.fatal { stop(.requestedByCore(reason)) }
  }

  private func orStop(_ body: () throws(StorageError) -> Void) {
    guard !hasStopped else { return }
    do throws(StorageError) {
      try body()
    } catch {
      stop(.storage(error))
    }
  }

  private func stop(_ reason: StopReason) {
    halt()
    runner.io.stop(reason)
  }
}
