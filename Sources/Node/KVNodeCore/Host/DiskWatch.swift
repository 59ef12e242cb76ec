internal import KVBase
internal import KVRaft

/// A leader whose own disk makes no progress gives up its leaderships: alive means "makes
/// progress", and a follower whose disk works does better. Not for a node that is alone, where
/// there is nobody who could.
///
/// The disk is stalled where a write is on its way and none was done for longer than its
/// `Patience`. A write that waits for many before it is not: a disk that is busy works.
struct DiskWatch: Sendable {
  private static let longestLimit = TimeAmount.seconds(10)

  private var patience: Patience
  /// The number of the stalled write.
  private var stalled: UInt64?
  /// When a write was last done.
  private var lastDoneAt = Instant.zero

  init(_ settings: RaftSettings) {
    patience = Patience(from: settings.electionTimeout * 2, to: Self.longestLimit)
  }

  /// A write is done that was begun at `since`.
  mutating func finished(since: Instant, now: Instant) {
    lastDoneAt = now
    patience.stepDone(after: now - since, now: now)
  }

  /// Whether the disk has begun or ceased to stall; `nil`: no change.
  mutating func tick(
    oldest: (number: UInt64, since: Instant)?, now: Instant, _ outputs: inout NodeOutputs
  ) -> Bool? {
    if let stalled, oldest?.number == stalled { return nil }
    let late = oldest.flatMap {
      now - max($0.since, lastDoneAt) > patience.limit ? $0.number : nil
    }
    guard (late != nil) != (stalled != nil) else {
      stalled = late
      return nil
    }
    stalled = late
    guard late != nil else {
      outputs.events.append(.note(.warning, "log writes are done again"))
      return false
    }
    outputs.events.append(
      .note(
        .warning,
        "no log write was done for \(patience.limit): this node leads nothing until one is"))
    patience.ranOut()
    return true
  }
}

/// A leader whose state store can't keep up refuses writes; where that lasts, it hands its
/// leaderships to followers whose stores can.
///
/// Those may not bear a leader's work either, and this one recovers without it: leadership would go
/// round for ever. So each time pressure lasts, the next one is borne for twice as long; half a
/// second again once there was none for `calmTime`.
struct PressureWatch: Sendable {
  private static let shortestLimit = TimeAmount.milliseconds(500)
  private static let longestLimit = TimeAmount.seconds(10)
  private static let calmTime = TimeAmount.seconds(60)

  private enum State: Sendable {
    case calm(since: Instant)
    case pressure(since: Instant)
  }

  private var state = State.calm(since: .zero)
  private var limit = PressureWatch.shortestLimit

  mutating func tick(isUnderPressure: Bool, now: Instant) {
    switch state {
    case .calm(let since):
      if now - since >= Self.calmTime { limit = Self.shortestLimit }
      if isUnderPressure { state = .pressure(since: now) }
    case .pressure:
      guard !isUnderPressure else { return }
      if lasts(now: now) { limit = min(limit * 2, Self.longestLimit) }
      state = .calm(since: now)
    }
  }

  func lasts(now: Instant) -> Bool {
    guard case .pressure(let since) = state else { return false }
    return now - since >= limit
  }
}
