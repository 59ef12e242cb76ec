internal import KVBase
internal import KVCommand
internal import KVFrontEnd
internal import KVLoop
internal import KVRedisStore
internal import KVWire

/// The connections of a port that run a blocking command, in a queue for each key.
///
/// A blocking command is an ordinary one that is repeated while it finds nothing. A `KeyFeed`
/// reports each write that leaves the key in existence, which wakes the oldest waiter. If that one
/// leaves elements behind, its own pop wakes the next. A waiter joins its queues before its first
/// attempt, and the start of a feed counts as a write, so no write after an attempt is missed.
final class BlockedClients {
  private final class Queue {
    /// No line is empty.
    var lines: [Waiter.Kind: WaitLine] = [:]
    var feed: KeyFeed?
    var lastSleep = SystemClock.instant()

    var isUnused: Bool { feed == nil && lines.isEmpty }
  }

  /// The oldest waiter of each key tries again at this interval. That covers a feed that has failed
  /// or is over the limit, and it returns unconfirmed elements.
  private static var renewal: TimeAmount { .seconds(1) }
  /// A feed ends when no client has slept on its key for this long.
  private static var linger: TimeAmount { .seconds(5) }

  private let frontEnd: FrontEnd
  private let store: RedisStore
  private var queues: [KeyFeed.Scope: Queue] = [:]
  private var feeds = 0
  private var timer: LoopTimer?

  init(frontEnd: FrontEnd, store: RedisStore) {
    self.frontEnd = frontEnd
    self.store = store
  }

  func add(keys: [Bytes], database: Int, user: FrontEndUser, kind: Waiter.Kind) -> Waiter {
    let lines = Set(keys).map { key in
      let scope = KeyFeed.Scope(token: user.token, database: database, name: key.detached())
      let queue = queues[scope] ?? Queue()
      queues[scope] = queue
      let line = queue.lines[kind] ?? WaitLine(scope, kind)
      queue.lines[kind] = line
      return line
    }
    return Waiter(in: lines)
  }

  func remove(_ waiter: Waiter, hasPopped: Bool) {
    let lines = waiter.lines
    waiter.leave(hasPopped: hasPopped)
    for line in lines where line.count == 0 {
      queues[line.scope]?.lines[line.kind] = nil
      if queues[line.scope]?.isUnused == true { queues[line.scope] = nil }
    }
  }

  /// Returns when the waiter should try again, was cancelled or has reached `end`.
  func sleep(_ waiter: Waiter, as user: FrontEndUser, until end: Instant?) async {
    var alarm: LoopTimer?
    await suspendTask(if: waiter.maySleep()) { continuation in
      let now: Instant = SystemClock.instant()
      watchKeys(of: waiter, as: user, now: now)
      if let end {
        alarm = LoopTimer(loop: store.loop) { waiter.wake() }
        alarm?.start(after: max(end, now) - now + .milliseconds(1))
      }
      waiter.sleep { continuation.resume() }
    }
    alarm?.close()
  }

  private func watchKeys(of waiter: Waiter, as user: FrontEndUser, now: Instant) {
    for line in waiter.lines {
      guard let queue = queues[line.scope] else { continue }
      queue.lastSleep = now
      if queue.feed == nil { startFeed(of: line.scope, as: user) }
    }
    if timer == nil {
      timer = LoopTimer(loop: store.loop) { [weak self] in self?.renew() }
      timer?.start(after: Self.renewal)
    }
  }

  private func startFeed(of scope: KeyFeed.Scope, as user: FrontEndUser) {
    guard feeds < RedisLimits.watchedKeys,
      let client = try? frontEnd.client(for: user, on: store.loop)
    else { return }
    feeds += 1
    queues[scope]?.feed = KeyFeed(
      .writtenKeys, in: KeyRange(key: scope.name), keyspace: store.name(of: scope.database),
      client: client
    ) { [weak self] event in
      if case .failed = event { self?.endFeed(of: scope) } else { self?.signal(scope) }
    }
  }

  private func endFeed(of scope: KeyFeed.Scope) {
    if queues[scope]?.feed.take() != nil { feeds -= 1 }
    if queues[scope]?.isUnused == true { queues[scope] = nil }
  }

  private func signal(_ scope: KeyFeed.Scope) {
    for (_, line) in queues[scope]?.lines ?? [:] { line.signal() }
  }

  private func renew() {
    let idle = SystemClock.instant().earlier(by: Self.linger)
    for (scope, queue) in queues {
      let hasSleeper = queue.lines.values.contains { $0.oldestSleeper != nil }
      if queue.lastSleep < idle, !hasSleeper { endFeed(of: scope) }
      for line in queue.lines.values { line.wake() }
    }
    if queues.isEmpty { timer.take()?.close() } else { timer?.start(after: Self.renewal) }
  }
}
