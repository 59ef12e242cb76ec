internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCoordination
internal import KVEtcdWire
internal import KVLoop
internal import KVWire

/// Watches keys for the task of an election's observer.
final class KeyFollower: StreamHandler {
  private let runner: MachineRunner

  private init(_ runner: MachineRunner) { self.runner = runner }

  /// Passes events to `continues` until that returns false, or a compaction has removed some. In
  /// both cases, the caller reads the current state again. It throws if the call ends.
  static func follow(
    _ range: KeyRange, after revision: Revision, _ call: EtcdCall, _ store: CallerStore,
    while continues: (RevisionEvent) -> Bool
  ) async throws {
    let runner = MachineRunner(store.client)
    var watcher = RevisionWatcher(
      range, from: revision.next, withPrevious: false, options: store.options())
    call.stream = KeyFollower(runner)
    defer { runner.stop() }
    while call.isOpen {
      let now = SystemClock.instant()
      runner.deliver(to: &watcher, now: now)
      call.transport.hold(bytes: call.transport.isCongested ? watcher.heldBytes : 0)
      if !call.transport.isCongested {
        guard watcher.take()?.events.allSatisfy(continues) ?? true else { return }
        if let error = watcher.error {
          guard case .call(let outcome) = error else { return }
          throw EtcdError(outcome)
        }
        if watcher.isUnavailable, call.caller.requiresLeader { throw EtcdError.noLeader }
        runner.advance(&watcher, now: now)
        runner.start(wakingAt: [watcher.nextDeadline], now: now)
      }
      await runner.wait()
    }
    throw EtcdError(.cancelled, server: "request canceled")
  }

  func drained() { runner.wake() }
  func stop() { runner.wake() }
}
