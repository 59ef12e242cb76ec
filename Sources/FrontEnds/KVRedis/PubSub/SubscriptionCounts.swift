internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVRedisStore
internal import KVWire

/// Counts the subscriptions on all loops of a port, for their limits, `PUBLISH` and `PUBSUB`.
struct SubscriptionCounts: Sendable {
  private struct Owner: Hashable {
    let token: AccessToken?
    let database: Int
  }

  private struct Names {
    var channels: [Bytes: Int] = [:]
    var patterns: [Bytes: Int] = [:]
    var matcher = GlobSet()
  }

  private var owners: [Owner: Names] = [:]
  private var totals = (count: 0, patternBytes: 0, bytes: 0)

  func hasRoom(for names: [Bytes], arePatterns: Bool) -> Bool {
    let bytes = names.reduce(0) { $0 + $1.count }
    return totals.count + names.count <= RedisLimits.subscriptions
      && totals.patternBytes + (arePatterns ? bytes : 0) <= RedisLimits.patternBytes
      && totals.bytes + bytes <= RedisLimits.subscriptionBytes
  }

  mutating func count(_ name: Bytes, isPattern: Bool, in scope: KeyFeed.Scope, by sign: Int) {
    totals.count += sign
    totals.bytes += sign * name.count
    let owner = Owner(token: scope.token, database: scope.database)
    var names = owners.removeValue(forKey: owner) ?? Names()
    if isPattern {
      totals.patternBytes += sign * name.count
      let count = names.patterns[name, default: 0] + sign
      names.patterns[name] = count > 0 ? count : nil
      count > 0 ? names.matcher.insert(name) : names.matcher.remove(name)
    } else {
      let count = names.channels[name, default: 0] + sign
      names.channels[name] = count > 0 ? count : nil
    }
    if !names.channels.isEmpty || !names.patterns.isEmpty { owners[owner] = names }
  }

  /// The number of this node's subscriptions that a message on the channel reaches.
  func receivers(of channel: Bytes, database: Int) -> Int {
    var total = 0
    for (owner, names) in owners where owner.database == database {
      total += names.channels[channel] ?? 0
      for pattern in names.matcher.patterns(matching: channel) {
        total += names.patterns[pattern] ?? 0
      }
    }
    return total
  }

  /// A user sees only its own subscriptions, unless it may monitor.
  func visible(to caller: Caller) -> VisibleSubscriptions {
    let user = caller.user
    let names = owners.filter {
      $0.key.database == caller.database && (user.mayMonitor || $0.key.token == user.token)
    }.values
    return VisibleSubscriptions(channels: names.map(\.channels), patterns: names.map(\.patterns))
  }
}

/// A snapshot of the counts of some users' subscriptions, which answers `PUBSUB` for this node.
struct VisibleSubscriptions: Sendable {
  fileprivate let channels: [[Bytes: Int]]
  fileprivate let patterns: [[Bytes: Int]]

  /// Stops when the connection has closed.
  func reply(to command: Subcommand, of user: String, on connection: Connection, _ pacer: Pacer)
    async throws(CommandError) -> RESPValue
  {
    func step<Result>(_ work: () -> Result) async throws(CommandError) -> Result {
      guard connection.isOpen else { throw CommandError("ERR the connection has closed") }
      return await pacer.run(for: user, work)
    }
    var replies: [RESPValue] = []
    switch command.name {
    case "channels":
      try command.require(0...1)
      var matcher = GlobSet()
      try await step { matcher.insert(command.operands.first ?? "*") }
      var seen: Set<Bytes> = []
      for name in channels.lazy.flatMap({ $0.keys }) {
        let isListed = try await step {
          seen.insert(name).inserted && !matcher.patterns(matching: name).isEmpty
        }
        if isListed { replies.append(.bulk(name)) }
      }
    case "numsub":
      for name in command.operands {
        let count = try await step { channels.reduce(0) { $0 + ($1[name] ?? 0) } }
        replies += [.bulk(name), .count(count)]
      }
    case "numpat":
      try command.require(0...0)
      return .count(try await step { Set(patterns.flatMap(\.keys)).count })
    default: return try command.help(["CHANNELS", "NUMSUB", "NUMPAT"])
    }
    return .array(replies)
  }
}
