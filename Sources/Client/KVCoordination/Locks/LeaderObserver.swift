package import KVBase
package import KVClientCore
package import KVCommand
internal import KVWire

/// Follows the holder of a lock, which is the leader of the election with that name. It reads the
/// first key, watches for its change, and reads again. It can therefore skip a short leadership.
package struct LeaderObserver: CoordinationMachine {
  package private(set) var error: CoordinationError?

  private let name: LockName
  private let options: CallOptions
  private var phase = Phase.mustRead(notBefore: .zero)
  /// The result of the last read until it is taken. It has at most one record.
  private var latest: [ScannedRecord]?
  /// The version in the result that was last taken, or zero if that had no record.
  private var taken: LogIndex?

  private enum Phase {
    case mustRead(notBefore: Instant)
    case reading(CallID)
    case watching(Watcher)
  }

  package init(_ name: LockName, options: CallOptions) {
    self.name = name
    self.options = options.plain
  }

  /// Returns `nil` if the leader has not changed since the last call. Otherwise the result holds
  /// the leader's record, whose version is the fencing token, or `nil` if there is no leader.
  package mutating func take() -> Record?? {
    guard let records = latest.take() else { return nil }
    let version = records.first?.record.version ?? .zero
    guard version != taken else { return nil }
    taken = version
    return .some(records.first?.record)
  }

  /// Whether a read has succeeded since the last `take`, and whether one ever has.
  package var hasResult: Bool { latest != nil }
  package var hasRead: Bool { hasResult || taken != nil }
  /// The size of the value that waits for `take`.
  package var heldBytes: Int { latest?.first?.record.value.count ?? 0 }

  package mutating func stop() {
    error = error ?? .refusal(.cancelled, "the observation was cancelled")
  }

  package var nextDeadline: Instant? {
    guard error == nil else { return nil }
    return switch phase {
    case .mustRead(let time): time
    case .reading: nil
    case .watching(let watcher): watcher.nextDeadline
    }
  }

  package mutating func advance(now: Instant, into calls: inout CoordinationCalls) {
    guard error == nil else { return }
    switch phase {
    case .mustRead(let time) where now >= time:
      let all = KeyRange(prefix: name.anchor)
      let read = Transaction(then: [.range(all, limit: 1, descending: false, keysOnly: false)])
      phase = .reading(calls.start(.transaction(read), options))
    case .watching(var watcher):
      watcher.advance(now: now, into: &calls)
      phase = .watching(watcher)
    case .mustRead, .reading: break
    }
  }

  package mutating func completed(_ id: CallID, _ outcome: Outcome, now: Instant) {
    switch phase {
    case .reading(id):
      guard case .applied(.transaction(let result), let receipt) = outcome,
        case .page(let records, _)? = result.results?.first
      else {
        phase = .mustRead(notBefore: now + CoordinationLimits.retryDelay)
        if !hasRead || !outcome.isTransient { error = error ?? .call(outcome) }
        return
      }
      latest = records
      let range = records.first.map { KeyRange(key: $0.key) } ?? KeyRange(prefix: name.anchor)
      phase = .watching(Watcher(trigger: range, after: receipt, options))
    case .watching(var watcher):
      watcher.completed(id, outcome, now: now)
      phase = watcher.wakeTime(now: now).map { .mustRead(notBefore: $0) } ?? .watching(watcher)
    case .mustRead, .reading: break
    }
  }
}

extension Watcher {
  /// Creates a watch that only triggers a read. The receipt of a transaction has no lineage mark,
  /// so the watch can miss a change after a restore. Its progress events then trigger the read.
  init(trigger range: KeyRange, after receipt: Receipt, _ options: CallOptions) {
    let interval = CoordinationLimits.pollWait
    self.init(WatchPlan(range, start: .after(receipt.index), progress: interval, options: options))
  }

  /// For a watch that only triggers a read: the time of that read, or `nil` to keep watching.
  mutating func wakeTime(now: Instant) -> Instant? {
    guard take().isEmpty else { return now }
    return error == nil ? nil : now + CoordinationLimits.retryDelay
  }
}
