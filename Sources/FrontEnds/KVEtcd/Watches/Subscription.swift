internal import KVBase
internal import KVClient
internal import KVCommand
internal import KVCoordination
internal import KVEtcdWire

/// One watcher of a stream. It fills its buffer from a `RevisionWatcher`. It can be suspended at
/// any time, because the keyspace retains the events.
final class Subscription {
  /// It is a class so that the large machine is used in place.
  private final class Feed {
    var machine: RevisionWatcher
    let runner: MachineRunner

    init(_ machine: RevisionWatcher, _ runner: MachineRunner) {
      self.machine = machine
      self.runner = runner
    }
  }

  let id: Int64
  let request: WatchCommand.Creation
  var buffer = EventBuffer()
  /// Whether events were sent in the current progress interval.
  var wasActive = false
  /// The revision at which a progress notification is due.
  var notifiesAt: Revision?
  /// Whether it has dropped events, and has not read them again yet.
  var isRereading = false
  /// The revision whose events bypass the buffer.
  var large: LargeRevision?
  /// Whether it waits for its turn to read the next page of `large`.
  var isPaused = false
  private let first: Revision
  private let keyspace: KeyspaceID
  /// `nil` while it is suspended.
  private var feed: Feed?

  init(id: Int64, _ request: WatchCommand.Creation, at head: CallerStore.Reply) {
    self.id = id
    self.request = request
    keyspace = head.keyspace
    first = request.start == 0 ? head.header.revision.next : request.start
  }

  var isSuspended: Bool { feed == nil }
  var needsTurn: Bool { isSuspended || isPaused }
  /// Whether it has read its first page, and is not within a large revision.
  var hasStarted: Bool { feed?.machine.origin != nil && large == nil }
  var isUnavailable: Bool { feed?.machine.isUnavailable ?? false }
  var error: CoordinationError? { feed?.machine.error }
  /// Whether another keyspace has taken the name of the watched one.
  var isReplaced: Bool { feed?.machine.origin.map { $0.keyspace != keyspace } ?? false }

  func resume(_ store: CallerStore, onWake: @escaping () -> Void) {
    let machine = RevisionWatcher(
      request.range, from: max(first, buffer.delivered.next), withPrevious: request.withPrevious,
      options: store.options())
    feed = Feed(machine, MachineRunner(store.client))
    feed?.runner.onWake = onWake
  }

  func suspend() {
    feed.take()?.runner.stop()
    buffer.discard()
  }

  /// Moves the events that have arrived to the buffer, or returns them if they belong to `large`.
  func collect(now: Instant) -> RevisionPage? {
    guard let feed else { return nil }
    feed.runner.deliver(to: &feed.machine, now: now)
    guard var page = feed.machine.take() else { return nil }
    page.events.removeAll { !request.admits($0) }
    // A revision that has crossed the end of a page may fit in a page of its own.
    if let large, large.hasEvents || page.revision < large.revision { return page }
    large = nil
    buffer.add(page.events, through: page.revision)
    return nil
  }

  /// Requests further events. It reaches the revision `target` without waiting for one.
  func poll(target: Revision, now: Instant) {
    guard let feed else { return }
    isPaused = false
    feed.machine.catchUp(to: max(target, notifiesAt ?? 0))
    feed.runner.advance(&feed.machine, now: now)
    feed.runner.start(wakingAt: [feed.machine.nextDeadline], now: now)
  }
}
