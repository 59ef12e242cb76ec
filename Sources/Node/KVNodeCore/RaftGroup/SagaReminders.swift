internal import KVBase
internal import KVSaga
internal import KVState

/// A group remembers steps of sagas until their homes say that those have ended. That comes with
/// what a home sends next; one that has nothing to send is reminded.
struct SagaReminders: Sendable {
  private struct Home: Sendable {
    var group: GroupID
    var pause: TimeAmount
    var at: Instant
    /// Since then it was not reminded.
    var since: Instant
  }

  private static let firstPause = TimeAmount.seconds(2)
  private static let longestPause = TimeAmount.seconds(300)
  /// Who is at work is reminded all the same: its messages name only some of many sagas.
  private static let longestWork = TimeAmount.seconds(30)

  /// By group.
  private var homes: [Home] = []
  private(set) var nextDeadline = Instant.distantFuture

  mutating func applied(_ updates: SagaUpdates, now: Instant) {
    if let remembered = updates.remembered {
      homes = remembered.map { group in
        homes.first { $0.group == group }
          ?? Home(group: group, pause: Self.firstPause, at: now + Self.firstPause, since: now)
      }
    }
    // Who is at work says by itself what has ended.
    for answer in updates.answers {
      guard let at = homes.firstIndex(where: { $0.group == answer.run.home }) else { continue }
      homes[at].pause = Self.firstPause
      homes[at].at = min(now + Self.firstPause, homes[at].since + Self.longestWork)
    }
    // Some of its sagas go on.
    for group in updates.reminded {
      guard let at = homes.firstIndex(where: { $0.group == group }) else { continue }
      homes[at].pause = min(homes[at].pause * 2, Self.longestPause)
      homes[at].at = now + homes[at].pause
    }
    nextDeadline = homes.map(\.at).min() ?? .distantFuture
  }

  /// Homes to remind now.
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
