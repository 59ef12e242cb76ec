internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVRedisStore

/// The channels and patterns of one connection.
final class Subscriber {
  private let all: Subscriptions
  private let barrier: ReplyBarrier
  private var channels: [Bytes: Subscription] = [:] { didSet { updateClient() } }
  private var patterns: [Bytes: Subscription] = [:] { didSet { updateClient() } }
  /// The channels that get only the events of `Sentinel`.
  private var sentinelChannels: Set<Bytes> = []
  /// The patterns that match `Sentinel.switchChannel`.
  private(set) var switchPatterns: Set<Bytes> = []
  /// Whether the connection counts in `pubsub_clients`.
  private var isCounted = false
  private var isClosed = false
  private var lastStart: Subscription.Start?

  init(_ all: Subscriptions, on connection: Connection) {
    barrier = ReplyBarrier(connection, counts: all.peers.own)
    self.all = all
  }

  var count: Int { channels.count + patterns.count + sentinelChannels.count }
  var patternCount: Int { patterns.count }
  var namesSwitchChannel: Bool {
    sentinelChannels.contains(Sentinel.switchChannel) || channels[Sentinel.switchChannel] != nil
  }
  var followsMaster: Bool { namesSwitchChannel || !switchPatterns.isEmpty }

  private func updateClient() {
    let isSubscribed = !channels.isEmpty || !patterns.isEmpty
    if isSubscribed != isCounted { all.peers.count(.clients, by: isSubscribed ? 1 : -1) }
    isCounted = isSubscribed
  }

  /// The start of the preceding subscribe command, if its reads started after this one arrived.
  /// A pipeline of subscribe commands thus needs only one read per partition.
  func reusableStart(forCommandReceived received: ContinuousClock.Instant) -> Subscription.Start? {
    guard let lastStart, received <= lastStart.readTime else { return nil }
    return lastStart
  }

  /// Call this before any other command reaches the store, because that command may publish.
  func forgetStart() { lastStart = nil }

  /// Runs `SUBSCRIBE` or `PSUBSCRIBE`. Sends the confirmations, or returns an error.
  func subscribe(
    _ arguments: [Bytes], from known: Subscription.Start?, of session: RedisSession,
    for caller: Caller, on store: isolated RedisStore
  ) async -> CommandError? {
    let command = arguments[0].keyword
    let names = Array(arguments.dropFirst())
    let arePatterns = command == "psubscribe"
    do throws(CommandError) {
      let prepared = try await all.prepare(
        names, arePatterns: arePatterns, from: known, of: session, for: caller, on: store)
      // This closure cannot suspend, so no message can precede a confirmation.
      try await all.pacer.run(for: caller.user.name) { () throws(CommandError) in
        try all.admit(prepared)
        lastStart = prepared.first?.start
        // Sending can close the connection.
        for new in prepared where !isClosed {
          activate(new, isPattern: arePatterns)
          session.send(confirmation(command, new.name))
        }
        barrier.extend()
      }
      return nil
    } catch {
      return error
    }
  }

  /// Whether the connection must close after this refusal of a subscribe command, because a later
  /// attempt may succeed. Clients such as go-redis subscribe again only on a new connection. At the
  /// node's limit, a connection with subscriptions stays, because it could not get them back.
  func mustReconnect(after refusal: CommandError) -> Bool {
    if refusal == Subscriptions.limitReached { return count == 0 }
    return refusal.message.hasPrefix("TRYAGAIN ") || refusal.message.hasPrefix("UNKNOWN ")
  }

  private func activate(_ new: Subscription, isPattern: Bool) {
    guard (isPattern ? patterns[new.name] : channels[new.name]) == nil else { return }
    if isPattern { patterns[new.name] = new } else { channels[new.name] = new }
    all.activate(new)
    if isPattern, GlobPattern(new.name).matches(Sentinel.switchChannel) {
      switchPatterns.insert(new.name)
    }
  }

  /// Returns the confirmation.
  func addSentinelChannel(_ name: Bytes) -> RESPValue {
    sentinelChannels.insert(name.detached())
    return confirmation("subscribe", name)
  }

  /// Runs `UNSUBSCRIBE` or `PUNSUBSCRIBE`, and returns its replies.
  func unsubscribe(_ arguments: [Bytes]) -> [RESPValue] {
    let command = arguments[0].keyword
    let arePatterns = command == "punsubscribe"
    var names = Array(arguments.dropFirst())
    if names.isEmpty {
      names = (arePatterns ? Set(patterns.keys) : sentinelChannels.union(channels.keys)).sorted()
    }
    guard !names.isEmpty else { return [confirmation(command, nil)] }
    defer { barrier.extend() }
    return names.map { name in
      if arePatterns { switchPatterns.remove(name) } else { sentinelChannels.remove(name) }
      let old =
        arePatterns ? patterns.removeValue(forKey: name) : channels.removeValue(forKey: name)
      if let old { all.remove(old) }
      return confirmation(command, name)
    }
  }

  func removeAll(isClosing: Bool) {
    isClosed = isClosing
    guard count > 0 else { return }
    for subscription in [channels.values, patterns.values].joined() { all.remove(subscription) }
    sentinelChannels = []
    switchPatterns = []
    channels = [:]
    patterns = [:]
    if !isClosing { barrier.extend() }
  }

  private func confirmation(_ command: String, _ name: Bytes?) -> RESPValue {
    .push([.text(command), .bulk(ifAny: name), .count(count)])
  }
}
