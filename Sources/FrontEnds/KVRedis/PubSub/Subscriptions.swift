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
  /// Earlier messages were published before the subscription, but the feed may still have them.
  struct Start: Sendable {
    /// When the first read started.
    let readTime = ContinuousClock.now
    fileprivate var indexes: [PartitionID: LogIndex] = [:]
  }

  let name: Bytes
  fileprivate let isPattern: Bool
  fileprivate let stream: Subscriptions.Stream
  fileprivate weak var session: RedisSession?
  let start: Start

  fileprivate init(
    _ name: Bytes, isPattern: Bool, in stream: Subscriptions.Stream, of session: RedisSession,
    start: Start
  ) {
    self.name = name
    self.isPattern = isPattern
    self.stream = stream
    self.session = session
    self.start = start
  }
}

/// The subscriptions of a loop. A user's subscriptions in one database share the feeds of all
/// messages that the user's grant covers, so a subscription costs reads and no watch of its own.
final class Subscriptions {
  /// The encoding of a message up to its channel. The rest is the same for all receivers.
  struct Head {
    let resp2: Bytes
    let resp3: Bytes

    fileprivate init(_ words: [Bytes]) {
      let rest = Array("\(words.count + 2)\r\n".utf8) + Subscriptions.encode(words)
      resp2 = Bytes([UInt8(ascii: "*")] + rest)
      resp3 = Bytes([UInt8(ascii: ">")] + rest)
    }
  }

  fileprivate typealias Receivers = [ObjectIdentifier: Subscription]

  final class Stream {
    fileprivate let scope: KeyFeed.Scope
    fileprivate let user: String
    fileprivate var feeds: ChannelFeeds?
    fileprivate var channels: [Bytes: Receivers] = [:]
    fileprivate var patterns: [Bytes: Receivers] = [:]
    fileprivate var matcher = GlobSet()
    fileprivate var awaitingStart: [CheckedContinuation<Void, Never>] = []
    fileprivate var lastUse = SystemClock.instant()

    fileprivate init(_ scope: KeyFeed.Scope, user: String) {
      self.scope = scope
      self.user = user
    }
  }

  static let limitReached = CommandError("ERR too many subscriptions on this node")
  /// A stream ends when it has had no subscription for this long, which exceeds any command's time.
  private static var linger: TimeAmount { .seconds(10) }
  /// A stream notices a new database or grant within this time.
  private static var updateInterval: TimeAmount { .milliseconds(200) }

  private let frontEnd: FrontEnd
  private let store: RedisStore
  private var streams: [KeyFeed.Scope: Stream] = [:]
  let peers: RedisPeers
  private let buffers: PortBuffers
  private let channelHead = Head(["message"])
  private var timer: LoopTimer?
  let pacer: Pacer

  init(frontEnd: FrontEnd, store: RedisStore, buffers: PortBuffers, peers: RedisPeers) {
    self.buffers = buffers
    self.frontEnd = frontEnd
    self.store = store
    self.peers = peers
    pacer = Pacer(on: store.loop)
  }

  // MARK: Subscribing

  /// Returns subscriptions that get every message that is published after they are activated.
  func prepare(
    _ names: [Bytes], arePatterns: Bool, from known: Subscription.Start?,
    of session: RedisSession, for caller: Caller, on store: isolated RedisStore
  ) async throws(CommandError) -> [Subscription] {
    guard names.allSatisfy({ (1...Limits.keyBytes).contains($0.count) }) else {
      throw CommandError("ERR a channel or pattern must have 1 to \(Limits.keyBytes) bytes")
    }
    let covered = await pacer.run(for: caller.user.name) {
      arePatterns ? names.map { GlobPattern($0).literalPrefix } : names
    }
    let readable = try await store.readablePrefixes(for: caller)
    var byPrefix: [Bytes: Stream] = [:]
    var streams: [Stream] = []
    for (name, given) in zip(covered, names) {
      guard let prefix = readable.filter(name.hasPrefix).min() else {
        throw CommandError(
          "NOPERM permission denied: the user '\(caller.user.name)' may not read the channel"
            + " '\(given.excerpt())'; 'kvctl whoami' lists the user's roles and grants")
      }
      let stream =
        if let known = byPrefix[prefix] { known } else {
          await started(prefix, for: caller)
        }
      byPrefix[prefix] = stream
      streams.append(stream)
    }
    var start = known ?? Subscription.Start()
    start.indexes = try await store.positions(
      of: covered, arePrefixes: arePatterns, known: start.indexes, for: caller)
    for source in Set(byPrefix.values.flatMap { $0.feeds.map { Array($0.sources) } ?? [] }) {
      start.indexes = try await store.positions(
        of: covered.compactMap { source.overlap(with: $0, isPrefix: arePatterns) },
        arePrefixes: arePatterns, in: (source.database, source.keyspace), known: start.indexes,
        for: caller)
    }
    return zip(names, streams).map {
      Subscription($0.detached(), isPattern: arePatterns, in: $1, of: session, start: start)
    }
  }

  /// Throws unless the subscriptions of one command can be activated now.
  func admit(_ prepared: [Subscription]) throws(CommandError) {
    guard prepared.allSatisfy({ $0.stream.feeds?.haveStarted == true }) else {
      throw CommandError("TRYAGAIN the cluster cannot serve the subscription now")
    }
    let names = prepared.map(\.name)
    let arePatterns = prepared.contains { $0.isPattern }
    guard peers.own.withLock({ $0.hasRoom(for: names, arePatterns: arePatterns) }) else {
      throw Self.limitReached
    }
  }

  private func started(_ prefix: Bytes, for caller: Caller) async -> Stream {
    let scope = KeyFeed.Scope(token: caller.user.token, database: caller.database, name: prefix)
    let stream = streams[scope] ?? Stream(scope, user: caller.user.name)
    stream.lastUse = SystemClock.instant()
    if stream.feeds == nil {
      stream.feeds = ChannelFeeds(scope, user: caller.user, frontEnd: frontEnd, store: store) {
        [weak self, weak stream] event in if let stream { self?.handle(event, of: stream) }
      }
      if timer == nil { timer = LoopTimer(loop: store.loop) { [weak self] in self?.sweep() } }
      if streams.isEmpty { timer?.start(after: Self.updateInterval) }
      if stream.feeds != nil { streams[scope] = stream }
    }
    stream.feeds?.update()
    await suspendTask(if: stream.feeds?.areStarting == true) { stream.awaitingStart.append($0) }
    return stream
  }

  func activate(_ subscription: Subscription) {
    let stream = subscription.stream
    let name = subscription.name
    let id = ObjectIdentifier(subscription)
    count(subscription, by: 1)
    if subscription.isPattern {
      stream.patterns[name, default: [:]][id] = subscription
      stream.matcher.insert(name)
    } else {
      stream.channels[name, default: [:]][id] = subscription
    }
  }

  func remove(_ subscription: Subscription) {
    let stream = subscription.stream
    let name = subscription.name
    let id = ObjectIdentifier(subscription)
    count(subscription, by: -1)
    stream.lastUse = SystemClock.instant()
    if subscription.isPattern {
      stream.patterns[name]?[id] = nil
      guard stream.patterns[name]?.isEmpty == true else { return }
      stream.patterns[name] = nil
      stream.matcher.remove(name)
    } else {
      stream.channels[name]?[id] = nil
      if stream.channels[name]?.isEmpty == true { stream.channels[name] = nil }
    }
  }

  private func count(_ subscription: Subscription, by sign: Int) {
    let stream = subscription.stream
    let key = CountKey(
      kind: subscription.isPattern ? .pattern : .channel,
      keyspace: store.name(of: stream.scope.database), user: stream.user, name: subscription.name)
    peers.count(key, by: sign)
  }

  /// A feed must end on its loop, so call this before the loop stops.
  func endFeeds() { for stream in streams.values { handle(.failed, of: stream) } }

  private func sweep() {
    let idle = SystemClock.instant().earlier(by: Self.linger)
    for stream in streams.values where stream.channels.isEmpty && stream.patterns.isEmpty {
      if stream.lastUse <= idle { handle(.failed, of: stream) }
    }
    for stream in streams.values { stream.feeds?.update() }
    if !streams.isEmpty { timer?.start(after: Self.updateInterval) }
  }

  // MARK: Messages

  private func handle(_ event: ChannelFeeds.Event, of stream: Stream) {
    switch event {
    case .attemptEnded(let hasFailed):
      guard hasFailed || stream.feeds?.areStarting != true else { return }
    case .items(let items):
      for item in items where item.kind == .put { deliver(item, in: stream) }
      return
    case .failed:
      stream.feeds = nil
      streams[stream.scope] = nil
      // Only a closed connection tells a client that it may have missed a message.
      let all = [stream.patterns.values, stream.channels.values].joined().flatMap(\.values)
      for subscription in all { subscription.session?.abort() }
    }
    while let waiting = stream.awaitingStart.popLast() { waiting.resume() }
  }

  private func deliver(_ item: WatchItem, in stream: Stream) {
    guard item.key != Sentinel.switchChannel else { return }
    let patterns = stream.matcher.patterns(matching: item.key)
    guard stream.channels[item.key] != nil || !patterns.isEmpty else { return }
    let body = PortBuffers.SharedBytes(Bytes(Self.encode([item.key, item.value])), of: buffers)
    func send(_ head: Head, to receivers: Receivers?) {
      for subscription in (receivers ?? [:]).values {
        let start = subscription.start.indexes[item.partition] ?? .zero
        if item.index > start { subscription.session?.push(head, body) }
      }
    }
    send(channelHead, to: stream.channels[item.key])
    for pattern in patterns { send(Head(["pmessage", pattern]), to: stream.patterns[pattern]) }
  }

  private static func encode(_ strings: [Bytes]) -> [UInt8] {
    let values = strings.map(RESPValue.bulk)
    var bytes: [UInt8] = []
    bytes.reserveCapacity(values.reduce(0) { $0 + $1.encodedSize })
    for value in values { value.encode(into: &bytes, isRESP3: false) }
    return bytes
  }
}
