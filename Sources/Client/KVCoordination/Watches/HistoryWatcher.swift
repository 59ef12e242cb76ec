package import KVBase
package import KVClientCore
package import KVCommand
internal import KVWire

/// Adds a cursor to each event of a `RevisionWatcher`. A revision can have many events, so its
/// number is not enough for a reader that stops among them.
package struct HistoryWatcher: CoordinationMachine {
  package enum Start: Sendable {
    /// 0 means the revision after the current one.
    case revision(Revision)
    case resume(HistoryCursor)
  }

  package struct Item: Sendable {
    /// `nil` if only the cursor has moved.
    package let event: RevisionEvent?
    package let cursor: HistoryCursor
  }

  private let range: KeyRange
  private let start: Start
  private var watcher: RevisionWatcher
  /// The number of events that the watch before this one has already delivered.
  private var skipped: Int64 = 0
  private var mismatch: CoordinationError?
  /// The position after the items that were taken. It is `nil` until the watch is established.
  package private(set) var cursor: HistoryCursor?

  package init(_ range: KeyRange, start: Start, withPrevious: Bool, options: CallOptions) {
    self.range = range
    self.start = start
    let first: Revision
    switch start {
    case .revision(let revision): first = revision
    case .resume(let cursor):
      first = cursor.revision
      skipped = cursor.delivered
    }
    watcher = RevisionWatcher(range, from: first, withPrevious: withPrevious, options: options)
    if case .resume(let cursor) = start { watcher.catchUp(to: cursor.reached) }
  }

  /// The items that `take` still returns precede this error.
  package var error: CoordinationError? { mismatch ?? watcher.error }
  package var heldBytes: Int { watcher.heldBytes }
  package var nextDeadline: Instant? { watcher.nextDeadline }

  package mutating func stop() { watcher.stop() }

  package mutating func advance(now: Instant, into calls: inout CoordinationCalls) {
    watcher.advance(now: now, into: &calls)
  }

  package mutating func completed(_ id: CallID, _ outcome: Outcome, now: Instant) {
    watcher.completed(id, outcome, now: now)
    guard cursor == nil, error == nil, let origin = watcher.origin else { return }
    // Revisions continue in a cluster that was restored from a backup.
    let scope = WatchCursor.scope(cluster: 0, keyspace: origin.keyspace, range: range)
    switch start {
    case .revision(let revision):
      let first = revision > 0 ? revision : origin.revision.next
      cursor = HistoryCursor(scope: scope, revision: first, reached: origin.revision)
    case .resume(let earlier) where earlier.scope == scope: cursor = earlier
    case .resume:
      mismatch = .refusal(
        .invalidArgument, "the resume token belongs to another keyspace or to other keys")
      stop()
    }
  }

  /// Removes and returns the items that have arrived.
  package mutating func take() -> [Item] {
    guard var position = cursor, let page = watcher.take() else { return [] }
    defer { cursor = position }
    position.reached = max(position.reached, page.revision)
    var items: [Item] = []
    for event in page.events {
      if event.revision > position.revision {
        position.revision = event.revision
        position.delivered = 0
        skipped = 0
      }
      guard skipped == 0 else {
        skipped -= 1
        continue
      }
      position.delivered += 1
      items.append(Item(event: event, cursor: position))
    }
    guard page.revision >= position.revision else { return items }
    position.revision = page.revision.next
    position.delivered = 0
    skipped = 0
    let last = items.popLast()?.event
    return items + [Item(event: last, cursor: position)]
  }
}
