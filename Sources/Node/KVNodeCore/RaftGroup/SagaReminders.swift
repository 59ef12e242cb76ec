internal import KVBase
internal import KVSaga
internal import KVState

/// Schedules a participant's reminders to saga coordinators. A participant keeps the records of
/// saga steps until the coordinator partition reports that those sagas have ended. That report is
/// normally piggybacked on the coordinator's next message, so an idle coordinator needs a reminder.
struct SagaReminders: Sendable {
  private struct Coordinator: Sendable {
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
  private static let longestDeferral = TimeAmount.seconds(30)

  /// The coordinator partitions whose steps this group has records of, sorted by group.
  private var coordinators: [Coordinator] = []
  private(set) var nextDeadline = Instant.distantFuture

  mutating func applied(_ updates: SagaUpdates, now: Instant) {
    if let remembered = updates.trackedCoordinators {
      coordinators = remembered.map { group in
        coordinators.first { $0.group == group }
          ?? Coordinator(
            group: group, pause: Self.firstPause, at: now + Self.firstPause, since: now)
      }
    }
    // Postpone reminders to an active coordinator, whose messages already report the ended sagas.
    for answer in updates.responses {
      guard let at = coordinators.firstIndex(where: { $0.group == answer.run.coordinator }) else {
        continue
      }
      coordinators[at].pause = Self.firstPause
      coordinators[at].at = min(
        now + Self.firstPause, coordinators[at].since + Self.longestDeferral)
    }
    // These coordinators responded to a reminder but still have unfinished sagas, so back off.
    for group in updates.respondedCoordinators {
      guard let at = coordinators.firstIndex(where: { $0.group == group }) else { continue }
      coordinators[at].pause = min(coordinators[at].pause * 2, Self.longestPause)
      coordinators[at].at = now + coordinators[at].pause
    }
    nextDeadline = coordinators.map(\.at).min() ?? .distantFuture
  }

  /// Returns the coordinator partitions that are due a reminder, and schedules their next one.
  mutating func take(now: Instant) -> [GroupID] {
    guard now >= nextDeadline else { return [] }
    var due: [GroupID] = []
    for at in coordinators.indices where coordinators[at].at <= now {
      due.append(coordinators[at].group)
      coordinators[at].at = now + coordinators[at].pause
      coordinators[at].since = now
    }
    nextDeadline = coordinators.map(\.at).min() ?? .distantFuture
    return due
  }
}
