internal import KVBase
internal import KVFrontEnd
internal import KVRESP
internal import KVRedisCommands
internal import KVWire

/// Counts the subscriptions on all loops of a port, for their limits, `PUBLISH` and `PUBSUB`.
struct SubscriptionCounts: Sendable {
  private struct Owner: Hashable {
    let token: AccessToken?
    let database: Int
  }

  private struct Names {
    var channels: [Bytes: Int] = [:]
    var patterns: [Bytes: (pattern: GlobPattern, count: Int)] = [:]
  }

  private var owners: [Owner: Names] = [:]
  private var totals = (count: 0, patternBytes: 0, bytes: 0)

  func hasRoom(for names: [Bytes], arePatterns: Bool) -> Bool {
    let bytes = names.reduce(0) { $0 + $1.count }
    return totals.count + names.count <= RedisLimits.subscriptions
      && totals.patternBytes + (arePatterns ? bytes : 0) <= RedisLimits.patternBytes
      && totals.bytes + bytes <= RedisLimits.subscriptionBytes
  }

  mutating func count(_ name: Bytes, _ pattern: GlobPattern?, in scope: KeyFeed.Scope, by sign: Int)
  {
    totals.count += sign
    totals.bytes += sign * name.count
    let owner = Owner(token: scope.token, database: scope.database)
    var names = owners.removeValue(forKey: owner) ?? Names()
    if let pattern {
      totals.patternBytes += sign * name.count
      let count = (names.patterns[name]?.count ?? 0) + sign
      names.patterns[name] = count > 0 ? (pattern, count) : nil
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
      for (pattern, count) in names.patterns.values where pattern.matches(channel) {
        total += count
      }
    }
    return total
  }

  /// Answers `PUBSUB` for this node. A user sees only its own subscriptions, unless it may monitor.
  func describe(_ command: Subcommand, database: Int, for user: FrontEndUser) throws(CommandError)
    -> RESPValue
  {
    let visible = owners.filter {
      $0.key.database == database && (user.mayMonitor || $0.key.token == user.token)
    }.values
    switch command.name {
    case "channels":
      try command.require(0...1)
      let pattern = command.operands.first.map(GlobPattern.init)
      let names = Set(visible.flatMap(\.channels.keys)).filter { pattern?.matches($0) != false }
      return .array(names.sorted().map(RESPValue.bulk))
    case "numsub":
      return .array(
        command.operands.flatMap { name in
          [.bulk(name), .count(visible.reduce(0) { $0 + ($1.channels[name] ?? 0) })]
        })
    case "numpat":
      try command.require(0...0)
      return .count(Set(visible.flatMap(\.patterns.keys)).count)
    default: return try command.help(["CHANNELS", "NUMSUB", "NUMPAT"])
    }
  }
}
