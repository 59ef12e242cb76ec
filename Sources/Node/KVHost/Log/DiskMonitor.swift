internal import KVBase
internal import KVNodeContract
internal import KVRaft

/// Detects a stalled log disk, so that the node can give up its leaderships to followers with
/// working disks. A leader counts as alive only while it makes progress. A single-node cluster does
/// not use the monitor, because no other node could take over.
///
/// The disk is stalled if a write is in flight and no write has completed within the
/// `AdaptiveTimeout`. A write that waits behind many others does not count, because a busy disk
/// still makes progress. Heavy writes lengthen the timeout (`WriteLoad`).
struct DiskMonitor: Sendable {
  private static let longestLimit = TimeAmount.seconds(10)

  private var timeout: AdaptiveTimeout
  /// The sequence number of the stalled write, or `nil` if the disk is not stalled.
  private var stalled: UInt64?
  /// When the most recent write completed, moved forward by the node's pauses.
  private var lastDoneAt = Instant.zero

  init(_ settings: RaftSettings) {
    timeout = AdaptiveTimeout(from: settings.electionTimeout * 2, to: Self.longestLimit)
  }

  /// Records the completion of a write that started at `since`.
  mutating func finished(since: Instant, now: Instant) {
    lastDoneAt = now
    timeout.stepDone(after: now - since, now: now)
  }

  mutating func exclude(_ pause: LocalPause, oldestWrite: Instant) {
    lastDoneAt = pause.shift(max(lastDoneAt, oldestWrite))
  }

  /// Returns true if the disk has just stalled, false if it has just recovered, and `nil` if
  /// nothing changed.
  mutating func tick(
    oldest: (number: UInt64, since: Instant)?, grace: TimeAmount = .zero, now: Instant,
    _ outputs: inout NodeOutputs
  ) -> Bool? {
    if let stalled, oldest?.number == stalled { return nil }
    let limit: TimeAmount = timeout.limit + grace
    let late = oldest.flatMap { now - max($0.since, lastDoneAt) > limit ? $0.number : nil }
    guard (late != nil) != (stalled != nil) else {
      stalled = late
      return nil
    }
    stalled = late
    guard late != nil else {
      outputs.events.append(.note(.warning, "disk recovered: log writes are completing again"))
      return false
    }
    outputs.events.append(
      .note(
        .warning,
        "disk stalled: no log write completed in \(limit); stepping down in all groups "
          + "until one completes"))
    timeout.expired()
    return true
  }
}

/// Decides when the state store has been overloaded for long enough that the node should transfer
/// its leaderships. A leader whose store cannot keep up rejects writes, so a follower with a
/// healthy store should take over.
///
/// The new leaders may become overloaded too while this node recovers, so leadership could rotate
/// forever. To prevent that, the required duration doubles after each overload that reaches it, up
/// to `longestLimit`. It resets to half a second after `calmTime` without overload.
struct PressureMonitor: Sendable {
  private static let shortestLimit = TimeAmount.milliseconds(500)
  private static let longestLimit = TimeAmount.seconds(10)
  private static let calmTime = TimeAmount.seconds(60)

  private enum State: Equatable, Sendable {
    case calm(since: Instant)
    case pressure(since: Instant)
    case sustained
  }

  private var state = State.calm(since: .zero)
  private var limit = PressureMonitor.shortestLimit

  mutating func exclude(_ pause: LocalPause) {
    if case .pressure(let since) = state { state = .pressure(since: pause.shift(since)) }
  }

  mutating func tick(
    isUnderPressure: Bool, grace: TimeAmount = .zero, now: Instant, _ outputs: inout NodeOutputs
  ) {
    switch state {
    case .calm(let since):
      if now - since >= Self.calmTime { limit = Self.shortestLimit }
      if isUnderPressure { state = .pressure(since: now) }
    case .pressure(let since):
      guard isUnderPressure else { return state = .calm(since: now) }
      guard now - since >= limit + grace else { return }
      state = .sustained
      outputs.events.append(
        .note(
          .warning,
          "state store overloaded: RocksDB has been behind the writes for \(limit + grace); "
            + "transferring leaderships to any healthy followers"))
    case .sustained:
      guard !isUnderPressure else { return }
      limit = min(limit * 2, Self.longestLimit)
      state = .calm(since: now)
    }
  }

  var isSustained: Bool { state == .sustained }
}
