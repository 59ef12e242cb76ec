internal import JepsenCluster
internal import JepsenHistory
internal import KVBase
internal import KVClient

/// The watchers of one prefix. They run beside the load and enter the history at the end.
final class Watchers: Sendable {
  enum Style: Sendable {
    case plain
    /// Stops reading for two seconds out of three.
    case slow
    /// Often drops its watch and continues from the token of the last event.
    case resuming
  }

  /// The time that watchers get to receive the last changes after the cluster has healed.
  private static let catchUpTime = Duration.seconds(30)
  private static let retryDelay = Duration.milliseconds(200)

  private let prefix: String
  private let tasks = Locked([Task<Void, Never>]())
  private let logs = Locked([WatchLog]())

  init(prefix: String) { self.prefix = prefix }

  /// Starts watchers that receive every later write.
  func start(_ styles: [Style], _ caller: Caller) async {
    for style in styles {
      let watch = try? await caller.library?.client.watch(.prefix(prefix), options: caller.options)
      run(style, watch, caller)
    }
  }

  func startWithInitialRecords(_ caller: Caller) { run(.resuming, nil, caller) }

  /// Writes `keys`, waits until the watchers have received these writes, and records the watchers.
  /// Every partition with changes must have one of the keys.
  func finish(afterWriting keys: [String], _ caller: Caller) async {
    var versions: [String: UInt64] = [:]
    for key in keys {
      await caller.retryRead {
        let answer = await caller.writeUnique(key)
        if answer.outcome == .done { versions[key] = answer.version }
        return answer
      }
    }
    func hasCaughtUp(_ log: WatchLog) -> Bool {
      let received = (log.listing ?? []) + log.events
      return log.error != nil
        || received.count { versions[$0.key] == $0.version } >= versions.count
    }
    let wait = caller.stalls.map { ClusterWait(Self.catchUpTime, $0) }
    var found = logs.withLock { $0 }
    while !found.allSatisfy(hasCaughtUp), wait?.isOver == false {
      try? await Task.sleep(for: Self.retryDelay)
      found = logs.withLock { $0 }
    }
    for task in tasks.withLock({ $0 }) { task.cancel() }
    for var log in found {
      // A log without an error must have every change.
      if log.error == nil, versions.count < keys.count { log.error = "a final write failed" }
      if !hasCaughtUp(log), wait?.isConclusive == false { log.error = "the machine was too busy" }
      caller.end(caller.begin(.scan, prefix, value: log.historyValue), CallResult(.done))
    }
  }

  /// Runs a watcher, which starts with the initial records if it has no watch. A watcher that ends
  /// with an error is replaced.
  private func run(_ style: Style, _ first: Watch?, _ caller: Caller) {
    guard let client = caller.library?.client else { return }
    let options = caller.options
    let seed = caller.random.next()
    let task = Task { [self] in
      var watch = first
      var random = SeededRandom(seed: seed)
      while !Task.isCancelled {
        var watcher = Watcher(
          style: style, isListing: watch == nil, random: SeededRandom(seed: random.next()),
          owner: self, client: client, options: options)
        await watcher.follow(watch.take())
        try? await Task.sleep(for: Self.retryDelay)
      }
    }
    tasks.withLock { $0.append(task) }
  }

  private struct Watcher {
    let style: Style
    var isListing: Bool
    var random: SeededRandom
    let owner: Watchers
    let client: Client
    let options: Options

    /// Reads events into a new log until the watch fails or the task is cancelled.
    mutating func follow(_ first: Watch?) async {
      let slot = owner.logs.withLock { logs in
        logs.append(WatchLog(listing: first == nil ? [] : nil))
        return logs.count - 1
      }
      do {
        var watch = if let first { first } else { try await open(from: .initial) }
        while let token = try await read(watch, into: slot) {
          guard let restored = ResumeToken(token.description) else {
            throw SystemProblem("can't parse the resume token \(token)")
          }
          watch = try await open(from: .after(restored))
          owner.logs.withLock { $0[slot].resumptions += 1 }
        }
      } catch {
        owner.logs.withLock { logs in
          // An incomplete listing does not show which keys were absent.
          if isListing { logs[slot] = WatchLog(listing: []) }
          logs[slot].error = "\(error)"
        }
      }
    }

    private func open(from start: Watch.Start) async throws -> Watch {
      while true {
        do throws(KVError) {
          return try await client.watch(.prefix(owner.prefix), from: start, options: options)
        } catch {
          guard error.kind == .unavailable || error.kind == .deadlineExceeded else { throw error }
        }
        try await Task.sleep(for: Watchers.retryDelay)
      }
    }

    /// Returns the token from which to resume.
    private mutating func read(_ watch: Watch, into slot: Int) async throws -> ResumeToken? {
      var remaining = style == .resuming ? 1 + random.below(isListing ? 20 : 200) : .max
      var nextPause = ContinuousClock.now + .seconds(1)
      for try await event in watch {
        let logged = WatchLog.Event(
          key: event.keyText ?? "", version: event.version, partition: event.partition,
          value: event.value?.text)
        switch event.kind {
        case .existing: owner.logs.withLock { $0[slot].listing?.append(logged) }
        case .put, .delete, .expire: owner.logs.withLock { $0[slot].events.append(logged) }
        case .listed: isListing = false
        case .progress: break
        }
        remaining -= 1
        if remaining == 0 { return event.token }
        if style == .slow, ContinuousClock.now >= nextPause {
          try await Task.sleep(for: .seconds(2))
          nextPause = .now + .seconds(1)
        }
      }
      return nil
    }
  }
}
