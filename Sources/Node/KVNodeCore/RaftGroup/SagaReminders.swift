internal import KVBase
internal import KVSaga
internal import KVState

/// Schedules a participant's reminders to saga coordinators. A participant keeps the records of
/// saga steps until the coordinator partition reports that those sagas have ended. That report is
/// normally piggybacked on the coordinator's next message, so an idle coordinator needs a reminder.
struct SagaReminders: Sendable {
  private struct Home: Sendable {
    var group: GroupID
    var pause: TimeAmount
    var at: Instant
    /// The coordinator has not been reminded since this time.
    var since: Instant
  }

  private static let firstPause = TimeAmount.seconds(2)
  private static let longestPause = TimeAmount.seconds(300)
  /// An active coordinator is still reminded after this long, because its messages list only some
  /// of its sagas if there are many.
  private static let longestWork = TimeAmount.seconds(30)

  /// The coordinator partitions whose steps this group has records of, sorted by group.
  private var homes: [Home] = []
  private(set) var nextDeadline = Instant.distantFuture

  mutating func applied(_ updates: SagaUpdates, now: Instant) {
    if let remembered = updates.remembered {
      homes = remembered.map { group in
        homes.first { $0.group == group }
          ?? Home(group: group, pause: Self.firstPause, at: now + Self.firstPause, since: now)
      }
    }
    // Postpone reminders to an active coordinator, whose messages already report the ended sagas.
    for answer in updates.answers {
      guard let at = homes.firstIndex(where: { $0.group == answer.run.home }) else { continue }
      homes[at].pause = Self.firstPause
      homes[at].at = min(now + Self.firstPause, homes[at].since + Self.longestWork)
    }
    // These coordinators responded to a reminder but still have unfinished sagas, so back off.
    for group in updates.reminded {
      guard let at = homes.firstIndex(where: { $0.group == group }) else { continue }
      homes[at].pause = min(homes[at].pause * 2, Self.longestPause)
      homes[at].at = now + homes[at].pause
    }
    nextDeadline = homes.map(\.at).min() ?? .distantFuture
  }

  /// Returns the coordinator partitions that are due a reminder, and schedules their next one.
  mutating func take(now: Instant) -> [GroupID] {
    guard now >= nextDeadline else { return [] }
    var due: [GroupID] = []
    for at in homes.indices where homes[at].at <= now {
      due.append(homes[at].group)
      homes[at].at = now + homes[at].pause
      homes[at].since = now
    }
    nextDeadline = homes.map(\.at).min() ?? .distantFuture
    return due
  }
}
