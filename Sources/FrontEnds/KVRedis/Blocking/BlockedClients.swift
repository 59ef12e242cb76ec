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
  final class Waiter {
    fileprivate let scopes: [KeyFeed.Scope]
    /// Whether the command leaves the elements for other waiters, as `XREAD` does.
    fileprivate let onlyReads: Bool
    /// The keys that were written since the start of the waiter's last attempt, or before it.
    fileprivate var signals: (new: [KeyFeed.Scope], attempted: [KeyFeed.Scope]) = ([], [])
    fileprivate var continuation: CheckedContinuation<Void, Never>?
    private(set) var isCancelled = false

    fileprivate init(_ scopes: [KeyFeed.Scope], onlyReads: Bool) {
      self.scopes = scopes
      self.onlyReads = onlyReads
    }

    var isSleeping: Bool { continuation != nil }

    func beginAttempt() { signals = ([], signals.new) }

    func cancel() {
      isCancelled = true
      wake()
    }

    fileprivate func wake() { continuation.take()?.resume() }
  }

  private final class Queue {
    var waiters: [Waiter] = []
    var feed: KeyFeed?
    var lastSleep = SystemClock.instant()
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

  func add(keys: [Bytes], database: Int, user: FrontEndUser, onlyReads: Bool) -> Waiter {
    let scopes = Set(keys).map {
      KeyFeed.Scope(token: user.token, database: database, name: $0.detached())
    }
    let waiter = Waiter(scopes, onlyReads: onlyReads)
    for scope in scopes {
      if queues[scope] == nil { queues[scope] = Queue() }
      queues[scope]?.waiters.append(waiter)
    }
    return waiter
  }

  /// Passes on the signals that the waiter may not have used.
  func remove(_ waiter: Waiter, hasPopped: Bool) {
    for scope in waiter.scopes {
      queues[scope]?.waiters.removeAll { $0 === waiter }
      if let queue = queues[scope], queue.waiters.isEmpty, queue.feed == nil { queues[scope] = nil }
    }
    let isUsed = hasPopped && waiter.scopes.count == 1
    for scope in waiter.signals.new + (isUsed ? [] : waiter.signals.attempted) { signal(scope) }
  }

  /// Returns when the waiter should try again, was cancelled or has reached `end`.
  func sleep(_ waiter: Waiter, as user: FrontEndUser, until end: Instant?) async {
    waiter.signals.attempted = []
    guard waiter.signals.new.isEmpty, !waiter.isCancelled else { return }
    let now = SystemClock.instant()
    for scope in waiter.scopes {
      queues[scope]?.lastSleep = now
      if queues[scope]?.feed == nil { startFeed(of: scope, as: user) }
    }
    if timer == nil {
      timer = LoopTimer(loop: store.loop) { [weak self] in self?.renew() }
      timer?.start(after: Self.renewal)
    }
    let alarm = end == nil ? nil : LoopTimer(loop: store.loop) { waiter.wake() }
    if let end { alarm?.start(after: max(end, now) - now + .milliseconds(1)) }
    await withCheckedContinuation { waiter.continuation = $0 }
    alarm?.close()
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
    if queues[scope]?.waiters.isEmpty == true { queues[scope] = nil }
  }

  /// Wakes all readers and the oldest sleeping pop. Without one, the running pops try once more.
  private func signal(_ scope: KeyFeed.Scope, isRenewal: Bool = false) {
    guard let waiters = queues[scope]?.waiters else { return }
    let oldest = waiters.first { $0.isSleeping && !$0.onlyReads }
    for waiter in waiters where waiter.onlyReads || waiter === oldest || oldest == nil {
      guard waiter.isSleeping || !isRenewal else { continue }
      if !waiter.signals.new.contains(scope) { waiter.signals.new.append(scope) }
      waiter.wake()
    }
  }

  private func renew() {
    let idle = SystemClock.instant().earlier(by: Self.linger)
    for (scope, queue) in queues {
      if queue.lastSleep < idle, !queue.waiters.contains(where: \.isSleeping) { endFeed(of: scope) }
      signal(scope, isRenewal: true)
    }
    if queues.isEmpty { timer.take()?.close() } else { timer?.start(after: Self.renewal) }
  }
}
