internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVRedisStore

/// Confirms the elements of blocking pops to their leaders, with `--redis-redeliver`.
///
/// The confirmation follows the reply by about a second. A node that dies in that time may not have
/// got the reply to its client, or may have failed the commands with which the client claims the
/// job.
final class Deliveries: @unchecked Sendable {
  private struct Pending {
    let delivery: Delivery
    let caller: Caller
    let session: RedisSession
    let sent: Instant
  }

  private struct Batch: Hashable {
    let user: String
    let database: Int
  }

  private static var delay: TimeAmount { .seconds(1) }
  private static var interval: TimeAmount { .milliseconds(100) }
  /// An element whose reply is still unsent after this time returns to its key.
  private static var patience: TimeAmount { .seconds(30) }

  private let store: RedisStore
  /// The rate of pops and `patience` bound this list.
  private var pending: [Pending] = []
  private var timer: LoopTimer?
  private var confirming = 0

  init(store: RedisStore) { self.store = store }

  var isIdle: Bool { pending.isEmpty && confirming == 0 }

  func add(_ delivery: Delivery, for caller: Caller, sentBy session: RedisSession) {
    pending.append(
      Pending(delivery: delivery, caller: caller, session: session, sent: SystemClock.instant()))
    guard timer == nil else { return }
    timer = LoopTimer(loop: store.loop) { [weak self] in self?.confirmDue() }
    timer?.start(after: Self.delay)
  }

  private func confirmDue() {
    let now = SystemClock.instant()
    func isDue(_ next: Pending) -> Bool {
      now - next.sent >= Self.delay && next.session.hasSentAllReplies
    }
    let due = pending.filter(isDue)
    pending.removeAll { isDue($0) || now - $0.sent >= Self.patience }
    let batches = Dictionary(grouping: due) {
      Batch(user: $0.caller.user.name, database: $0.caller.database)
    }
    for batch in batches.values {
      confirming += 1
      let deliveries = batch.map(\.delivery)
      let caller = batch[batch.count - 1].caller
      Task(executorPreference: LoopTaskExecutor(loop: store.loop)) { [self] in
        await store.confirm(deliveries, for: caller)
        confirming -= 1
      }
    }
    if pending.isEmpty { timer.take()?.close() } else { timer?.start(after: Self.interval) }
  }
}
