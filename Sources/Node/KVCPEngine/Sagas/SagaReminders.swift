internal import KVBase
internal import KVSaga
internal import KVState

/// Schedules reminders, with which a participant asks a saga coordinator which sagas have ended.
/// The participant keeps its records of a saga's steps until it learns that the saga has ended. It
/// normally learns that from the coordinator's next message, so reminders go mainly to idle
/// coordinators.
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
  /// Maximum time for which reminders are postponed because the coordinator keeps sending messages.
  /// If it has many unfinished sagas, those messages cover only some of them, so it must still be
  /// asked which sagas have ended.
  private static let longestDeferral = TimeAmount.seconds(30)

  /// The coordinator partitions for whose sagas this group still stores step records, sorted by
  /// group.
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
    for reply in updates.responses { postpone(reply.run.coordinator, now: now) }
    if let group = updates.ownCoordinator { postpone(group, now: now) }
    // These coordinators responded to a reminder but still have unfinished sagas, so back off.
    for group in updates.respondedCoordinators {
      guard let at = coordinators.firstIndex(where: { $0.group == group }) else { continue }
      coordinators[at].pause = min(coordinators[at].pause * 2, Self.longestPause)
      coordinators[at].at = now + coordinators[at].pause
    }
    updateDeadline()
  }

  /// Postpones reminders to an active coordinator, whose messages already report the ended sagas.
  private mutating func postpone(_ group: GroupID, now: Instant) {
    guard let at = coordinators.firstIndex(where: { $0.group == group }) else { return }
    coordinators[at].pause = Self.firstPause
    coordinators[at].at = min(now + Self.firstPause, coordinators[at].since + Self.longestDeferral)
  }

  private mutating func updateDeadline() {
    nextDeadline = coordinators.reduce(.distantFuture) { min($0, $1.at) }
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
    updateDeadline()
    return due
  }
}
