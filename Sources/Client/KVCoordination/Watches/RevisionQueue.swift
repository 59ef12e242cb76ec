internal import KVBase
package import KVCommand

/// Consecutive events of a `RevisionWatcher`. A page without events reports progress.
package struct RevisionPage: Hashable, Sendable {
  package var events: [RevisionEvent] = []
  /// This page and the earlier ones have all events through this revision, which the keyspace has
  /// reached. Events above it belong to one revision, which later pages complete.
  package var revision: Revision = 0
}

/// Merges the overlapping replies of the state store and the feed into one sequence of events.
struct RevisionQueue: Sendable {
  /// The position after everything that has been added.
  private(set) var next: RevisionPosition
  /// The highest revision that the keyspace is known to have reached.
  private(set) var head: Revision = 0
  private(set) var events: [RevisionEvent] = []
  /// The revision of the last page.
  private(set) var taken: Revision = 0

  init(from revision: Revision) { next = RevisionPosition(revision) }

  /// All events through this revision have been added. Revision 1 never has any.
  var complete: Revision {
    CoordinationFault.progressAheadOfEvents.isPlanted
      ? head : min(max(next.revision.previous, 1), head)
  }

  mutating func reached(_ revision: Revision) { head = max(head, revision) }

  /// Adds the result of a read that has started at `next`.
  mutating func add(stored: [RevisionEvent], upTo end: RevisionPosition) {
    events += stored
    if end.revision >= next.revision { next = end }
  }

  /// Adds whole revisions, which may start before `next`.
  mutating func add(polled: [RevisionEvent], through revision: Revision) {
    let isEarly = CoordinationFault.futureWatchStartsEarly.isPlanted
    let first = isEarly ? complete.next : next.revision
    events += polled.drop { $0.revision < first }
    reached(revision)
    if revision >= next.revision, revision < .max { next = RevisionPosition(revision.next) }
  }

  mutating func take() -> RevisionPage? {
    guard !events.isEmpty || complete > taken else { return nil }
    defer { events = [] }
    taken = complete
    return RevisionPage(events: events, revision: taken)
  }
}
