internal import KVAccess
internal import KVBase
internal import KVFrontEnd
internal import KVLoop
internal import KVRESP
internal import KVRedisCommands
internal import KVRedisStore

/// Counts the subscriptions of the cluster, for `PUBLISH`, `PUBSUB` and `INFO`.
struct SubscriptionCounts: Sendable {
  private struct Owner: Hashable {
    let user: String
    let keyspace: String
  }

  private struct Names {
    var channels: [Bytes: Int] = [:]
    var patterns: [Bytes: Int] = [:]
    var matcher = GlobSet()
  }

  private var owners: [Owner: Names] = [:]
  /// The sums over all users and databases.
  private var channels: [Bytes: Int] = [:]
  private var patterns: [Bytes: Int] = [:]
  private(set) var clients = 0

  /// The fields of `INFO stats`.
  var statistics: [String] {
    ["pubsub_channels:\(channels.count)", "pubsub_patterns:\(patterns.count)"]
  }

  mutating func count(_ key: CountKey, by amount: Int) {
    let owner = Owner(user: key.user, keyspace: key.keyspace)
    var names = owners.removeValue(forKey: owner) ?? Names()
    switch key.kind {
    case .clients: clients += amount
    case .channel:
      channels.adjust(key.name, by: amount)
      names.channels.adjust(key.name, by: amount)
    case .pattern:
      patterns.adjust(key.name, by: amount)
      names.patterns.adjust(key.name, by: amount)
      let exists = names.patterns[key.name] != nil
      exists ? names.matcher.insert(key.name) : names.matcher.remove(key.name)
    }
    if !names.channels.isEmpty || !names.patterns.isEmpty { owners[owner] = names }
  }

  /// The result counts the receivers of the channel. Matching can be slow, so it needs no lock.
  /// A subscriber in another database counts if its user may read the channel in `keyspace`.
  func counter(for channel: Bytes, keyspace: String, policy: AccessPolicy?) -> @Sendable () -> Int {
    var direct = 0
    var sets: [(matcher: GlobSet, counts: [Bytes: Int])] = []
    for (owner, names) in owners where names.channels[channel] != nil || !names.patterns.isEmpty {
      guard
        owner.keyspace == keyspace
          || RedisStore.areDatabasesOfOnePort(owner.keyspace, keyspace)
            && policy?.allows(owner.user, toRead: channel, in: keyspace) != false
      else { continue }
      direct += names.channels[channel] ?? 0
      if !names.patterns.isEmpty { sets.append((names.matcher, names.patterns)) }
    }
    return { [direct, sets] in
      sets.reduce(direct) { total, set in
        set.matcher.patterns(matching: channel).reduce(total) { $0 + set.counts[$1, default: 0] }
      }
    }
  }

  /// A user sees only its own subscriptions, unless it may monitor.
  func visible(to user: FrontEndUser, keyspace: String) -> VisibleSubscriptions {
    let names = owners.filter {
      (user.mayMonitor || $0.key.user == user.name)
        && RedisStore.areDatabasesOfOnePort($0.key.keyspace, keyspace)
    }.values
    return VisibleSubscriptions(channels: names.map(\.channels), patterns: names.map(\.patterns))
  }
}

extension Dictionary where Value == Int {
  /// Adds to a count, and removes it at zero.
  mutating func adjust(_ key: Key, by amount: Int) {
    let sum = self[key, default: 0] + amount
    self[key] = sum > 0 ? sum : nil
  }
}

/// A snapshot of the counts of some users' subscriptions, which answers `PUBSUB`.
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
