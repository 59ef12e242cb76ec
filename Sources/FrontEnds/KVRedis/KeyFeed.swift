internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCoordination
internal import KVFrontEnd
internal import KVLoop
internal import KVRedisStore
internal import KVWire

/// A watch with one user's rights, which connections share. It is confined to the port's loop.
final class KeyFeed {
  /// Identifies the connections that can share a feed.
  struct Scope: Hashable {
    let token: AccessToken?
    let database: Int
    /// A key, or the prefix of channels.
    let name: Bytes
  }

  enum Event {
    /// The feed will report everything that commits from now on.
    case started
    case items(ArraySlice<WatchItem>)
    /// The feed has stopped, and may have missed something.
    case failed
  }

  private var watcher: Watcher
  private let runner: MachineRunner
  private var handle: ((Event) -> Void)?
  private(set) var hasStarted = false
  /// The items that have not been reported. No poll starts while there are any.
  private var items: ArraySlice<WatchItem> = []
  private let itemsPerEvent: Int

  /// `handle` runs only after this initializer has returned.
  init(
    _ content: WatchRequest.Content, in range: KeyRange, start: WatchPlan.Start = .now,
    keyspace: String, client: Client, handle: @escaping (Event) -> Void
  ) {
    let options = CallOptions(keyspace: keyspace, timeout: TimeAmount(Caller.standardTimeLimit))
    var plan = WatchPlan(range, start: start, options: options)
    plan.content = content
    watcher = Watcher(plan)
    // One message can have many receivers.
    itemsPerEvent = content == .messages ? 1 : .max
    runner = MachineRunner(client)
    self.handle = handle
    runner.onWake = { [weak self] in self?.advance() }
    advance()
  }

  deinit { runner.stop() }

  private func advance() {
    let now = SystemClock.instant()
    runner.deliver(to: &watcher, now: now)
    if !hasStarted, watcher.origin != nil {
      hasStarted = true
      handle?(.started)
    }
    guard reportItems() else { return runner.start(wakingAt: [now], now: now) }
    guard watcher.error == nil else {
      runner.stop()
      handle.take()?(.failed)
      return
    }
    runner.advance(&watcher, now: now)
    runner.start(wakingAt: [watcher.nextDeadline], now: now)
  }

  /// Returns false if the time slice has ended before the last item.
  private func reportItems() -> Bool {
    let end = ContinuousClock.now + RedisLimits.timeSlice
    while true {
      if items.isEmpty { items = watcher.take()[...] }
      guard !items.isEmpty else { return true }
      guard ContinuousClock.now < end else { return false }
      let next = items.prefix(itemsPerEvent)
      items = items.dropFirst(next.count)
      handle?(.items(next))
    }
  }
}
