internal import KVBase
internal import KVCommand
internal import KVCoordination
internal import KVFrontEnd
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVRedisStore
internal import KVWire

/// One channel or pattern of one connection.
final class Subscription {
  let name: Bytes
  /// `nil` for a channel.
  let pattern: GlobPattern?
  fileprivate let stream: Subscriptions.Stream
  fileprivate weak var session: RedisSession?
  /// Earlier messages were published before the subscription, but the feed may still have them.
  fileprivate let start: [PartitionID: LogIndex]

  fileprivate init(
    _ name: Bytes, isPattern: Bool, in stream: Subscriptions.Stream, of session: RedisSession,
    start: [PartitionID: LogIndex]
  ) {
    self.name = name
    self.stream = stream
    self.session = session
    self.start = start
    pattern = isPattern ? GlobPattern(name) : nil
  }
}

/// The subscriptions of a loop. Those of one user in one database share a feed of all messages that
/// the user's grant covers, so a subscription costs one read and no watch of its own.
final class Subscriptions {
  final class Stream {
    fileprivate let scope: KeyFeed.Scope
    fileprivate var feed: KeyFeed?
    fileprivate var channels: [Bytes: [Subscription]] = [:]
    fileprivate var patterns: [Subscription] = []
    fileprivate var awaitingStart: [CheckedContinuation<Void, Never>] = []
    fileprivate var lastUse = SystemClock.instant()

    fileprivate init(_ scope: KeyFeed.Scope) { self.scope = scope }
  }

  /// A stream ends when it has had no subscription for this long, which exceeds any command's time.
  private static var linger: TimeAmount { .seconds(10) }

  private let frontEnd: FrontEnd
  private let store: RedisStore
  private var streams: [KeyFeed.Scope: Stream] = [:]
  private let counts: Locked<SubscriptionCounts>
  private var timer: LoopTimer?

  init(frontEnd: FrontEnd, store: RedisStore, counts: Locked<SubscriptionCounts>) {
    self.frontEnd = frontEnd
    self.store = store
    self.counts = counts
  }

  // MARK: Subscribing

  /// Returns subscriptions that get every message that is published after they are activated.
  func prepare(
    _ names: [Bytes], arePatterns: Bool, of session: RedisSession, for caller: Caller,
    on store: isolated RedisStore
  ) async throws(CommandError) -> [Subscription] {
    guard names.allSatisfy({ (1...Limits.keyBytes).contains($0.count) }) else {
      throw CommandError("ERR a channel or pattern must have 1 to \(Limits.keyBytes) bytes")
    }
    let covered = arePatterns ? names.map { GlobPattern($0).literalPrefix } : names
    let readable = try await store.readablePrefixes(for: caller)
    var streams: [Stream] = []
    for (name, given) in zip(covered, names) {
      guard let prefix = readable.filter(name.hasPrefix).min() else {
        throw CommandError(
          "NOPERM permission denied: the user '\(caller.user.name)' may not read the channel"
            + " '\(given.excerpt())'; 'kvctl whoami' lists the user's roles and grants")
      }
      streams.append(await started(prefix, for: caller))
    }
    let start = try await store.positions(of: covered, arePrefixes: arePatterns, for: caller)
    guard streams.allSatisfy({ $0.feed?.hasStarted == true }) else {
      throw CommandError("TRYAGAIN the cluster cannot serve the subscription now")
    }
    guard counts.withLock({ $0.hasRoom(for: names, arePatterns: arePatterns) }) else {
      throw CommandError("ERR too many subscriptions on this node")
    }
    return zip(names, streams).map {
      Subscription($0.detached(), isPattern: arePatterns, in: $1, of: session, start: start)
    }
  }

  private func started(_ prefix: Bytes, for caller: Caller) async -> Stream {
    let scope = KeyFeed.Scope(token: caller.user.token, database: caller.database, name: prefix)
    let stream = streams[scope] ?? Stream(scope)
    stream.lastUse = SystemClock.instant()
    if stream.feed == nil, let client = try? frontEnd.client(for: caller.user, on: store.loop) {
      streams[scope] = stream
      stream.feed = KeyFeed(
        .messages, in: KeyRange(from: prefix, to: KeyOrder.end(ofPrefix: prefix)),
        keyspace: store.name(of: caller.database), client: client
      ) { [weak self, weak stream] event in if let stream { self?.handle(event, of: stream) } }
      if timer == nil { timer = LoopTimer(loop: store.loop) { [weak self] in self?.sweep() } }
      timer?.start(after: Self.linger)
    }
    if stream.feed?.hasStarted == false {
      await withCheckedContinuation { stream.awaitingStart.append($0) }
    }
    return stream
  }

  func activate(_ subscription: Subscription) {
    count(subscription, by: 1)
    guard subscription.pattern == nil else {
      return subscription.stream.patterns.append(subscription)
    }
    subscription.stream.channels[subscription.name, default: []].append(subscription)
  }

  func remove(_ subscription: Subscription) {
    let stream = subscription.stream
    let name = subscription.name
    count(subscription, by: -1)
    stream.lastUse = SystemClock.instant()
    guard subscription.pattern == nil else {
      return stream.patterns.removeAll { $0 === subscription }
    }
    stream.channels[name]?.removeAll { $0 === subscription }
    if stream.channels[name]?.isEmpty == true { stream.channels[name] = nil }
  }

  private func count(_ subscription: Subscription, by sign: Int) {
    let name = subscription.name
    let pattern = subscription.pattern
    let scope = subscription.stream.scope
    counts.withLock { $0.count(name, pattern, in: scope, by: sign) }
  }

  private func sweep() {
    let idle = SystemClock.instant().earlier(by: Self.linger)
    for stream in streams.values where stream.channels.isEmpty && stream.patterns.isEmpty {
      if stream.lastUse <= idle { handle(.failed, of: stream) }
    }
    if !streams.isEmpty { timer?.start(after: Self.linger) }
  }

  // MARK: Messages

  private func handle(_ event: KeyFeed.Event, of stream: Stream) {
    switch event {
    case .started: break
    case .items(let items): for item in items where item.kind == .put { deliver(item, in: stream) }
    case .failed:
      stream.feed = nil
      streams[stream.scope] = nil
      // Only a closed connection tells a client that it may have missed a message.
      for subscription in stream.patterns + stream.channels.values.joined() {
        subscription.session?.abort()
      }
    }
    while let waiting = stream.awaitingStart.popLast() { waiting.resume() }
  }

  private func deliver(_ item: WatchItem, in stream: Stream) {
    for subscription in matching(item.key, in: stream)
    where item.index > (subscription.start[item.partition] ?? .zero) {
      let head: [Bytes] =
        subscription.pattern == nil ? ["message"] : ["pmessage", subscription.name]
      subscription.session?.push(.push((head + [item.key, item.value]).map(RESPValue.bulk)))
    }
  }

  private func matching(_ channel: Bytes, in stream: Stream) -> [Subscription] {
    (stream.channels[channel] ?? [])
      + stream.patterns.filter { $0.pattern?.matches(channel) == true }
  }
}
