internal import KVBase
internal import KVCommand
internal import KVCoordination
internal import KVEtcdWire
internal import KVFrontEnd
internal import KVLoop
internal import KVWire

/// Sends the events and the progress of a stream's watchers.
///
/// No watcher polls while the stream is congested. The polls in flight can still return one large
/// write for each watcher, so watchers are suspended above `EtcdLimits.stalledBytes`, or if
/// they get no permit for a large page. New and suspended watchers start one at a time. All state
/// is confined to the call's event loop.
final class WatchDelivery: @unchecked Sendable {
  /// A progress response makes the client resume every watcher after its revision. It must
  /// therefore follow all earlier events and precede all later ones, which are held back for it.
  private struct Barrier {
    let revision: Revision
    let deadline: Instant
    var lagging: Set<Int64>
    let done: CheckedContinuation<Void, Never>
  }

  private let call: EtcdCall
  private let store: CallerStore
  private(set) var watchers: [Int64: Subscription] = [:]
  /// The IDs of the watchers that wait for the stream to drain.
  private var stalled = LinkedQueue<Int64>()
  /// The IDs of the suspended watchers. The first one stays here until it has started.
  private var starting = LinkedQueue<Int64>()
  private var barrier: Barrier?
  private var highestSent: Revision = 0
  private var heldBytes = 0
  /// The stream's places in `largePages`. After the deadline, the stream counts as stalled, and is
  /// left to the request budget.
  private var permit: (pages: Int, deadline: Instant)?
  private var awaitsPermit = false

  private var largePages: RequestGate { call.service.streams.largePages }
  private var firstStarting: Subscription? { starting.first.flatMap { watchers[$0] } }

  init(_ call: EtcdCall, _ store: CallerStore) {
    self.call = call
    self.store = store
  }

  func add(_ watcher: Subscription) {
    watchers[watcher.id] = watcher
    call.service.streams.watchers += 1
    starting.append(watcher.id)
    startNext()
  }

  func remove(_ watcher: Subscription) {
    guard watchers.removeValue(forKey: watcher.id) != nil else { return }
    call.service.streams.watchers -= 1
    changeBuffer(of: watcher) { watcher.suspend() }
    stalled.remove(watcher.id)
    starting.remove(watcher.id)
    passBarrier(watcher)
    call.transport.hold(bytes: heldBytes)
    startNext()
  }

  func stop() {
    stalled = LinkedQueue()
    starting = LinkedQueue()
    releasePermit()
    barrier.take()?.done.resume()
    for watcher in watchers.values { remove(watcher) }
  }

  func drained() {
    startNext()
    while !call.transport.isCongested, let id = stalled.first {
      stalled.remove(id)
      if let watcher = watchers[id] { step(watcher) }
    }
  }

  // MARK: Events

  private func startNext() {
    guard !call.transport.isCongested, firstStarting?.isSuspended ?? true else { return }
    releasePermit()
    guard let next = firstStarting, next.isSuspended, !awaitsPermit else { return }
    let pages = next.assembles == nil ? 1 : EtcdLimits.largeRevisionPages
    awaitsPermit = next.isRereading && !acquirePermit(pages: pages)
    guard !awaitsPermit else { return largePages.whenOpen { [weak self] in self?.permitIsFree() } }
    next.resume(store) { self.step(next) }
    next.poll(target: 0, now: SystemClock.instant())
  }

  private func step(_ watcher: Subscription) {
    guard !watcher.isSuspended else { return }
    let now = SystemClock.instant()
    // Suspending a watcher twice for one page, or within a large revision, could starve it.
    let maySuspend = !watcher.isRereading && watcher.buffer.bytes == 0
    changeBuffer(of: watcher) { watcher.collect(now: now) }
    let large = watcher.buffer.unfinishedRevision(above: EtcdLimits.smallPageBytes)
    let needsMorePermits = large != nil && watcher.assembles == nil
    if !needsMorePermits, let large { watcher.assembles = large }
    if watcher.id == starting.first, watcher.hasStarted {
      starting.remove(watcher.id)
      watcher.isRereading = false
      watcher.assembles = nil
    }
    if watcher.isReplaced {
      call.finish(EtcdError(.notFound, "keyspace '\(store.keyspace.name)' was dropped"))
    } else if watcher.isUnavailable, call.caller.requiresLeader {
      call.finish(.noLeader)
    } else if needsMorePermits || maySuspend && !mayKeep(pageBytes: watcher.buffer.bytes) {
      changeBuffer(of: watcher) { watcher.suspend() }
      watcher.isRereading = true
      watcher.assembles = large
      starting.append(watcher.id)
    } else if !call.transport.isCongested {
      deliver(watcher, now)
    } else {
      stalled.append(watcher.id)
    }
    call.transport.hold(bytes: heldBytes)
    startNext()
  }

  private func mayKeep(pageBytes: Int) -> Bool {
    guard !call.transport.isCongested else {
      return pageBytes == 0 || heldBytes <= EtcdLimits.stalledBytes
    }
    return pageBytes <= EtcdLimits.smallPageBytes || acquirePermit(pages: 1)
  }

  private func deliver(_ watcher: Subscription, _ now: Instant) {
    let revision = min(watcher.buffer.complete, barrier?.revision ?? .max)
    var events = changeBuffer(of: watcher) { watcher.buffer.take(through: revision) }
    if !events.isEmpty || revision >= (watcher.notifiesAt ?? .max) {
      watcher.wasActive = !events.isEmpty
      watcher.notifiesAt = nil
      highestSent = max(highestSent, revision)
      let header = store.keyspace.header(at: revision)
      let limit = watcher.request.allowsFragments ? EtcdLimits.fragmentBytes : .max
      // etcd's Go client loses fragments if a response for another watcher comes between them.
      repeat {
        let part = EventBuffer.fragment(of: &events, limit: limit)
        call.transport.send(header.response(watch: watcher.id, part, isFragment: !events.isEmpty))
      } while !events.isEmpty
    }
    if !watcher.buffer.hasRevision {
      if let error = watcher.error { return end(watcher, error) }
      watcher.poll(target: barrier?.revision ?? 0, now: now)
    }
    if revision == barrier?.revision { passBarrier(watcher) }
  }

  private func end(_ watcher: Subscription, _ error: CoordinationError) {
    var floor = watcher.buffer.delivered.next
    if case .call(let outcome) = error { return call.finish(EtcdError(outcome)) }
    if case .compacted(let revision) = error {
      floor = revision
      store.keyspace.returned.record(revision, floor: revision)
    }
    call.transport.send(
      store.keyspace.header(at: 0).response {
        $0.append(2, watcher.id)
        $0.append(4, true)
        $0.append(5, floor.rawValue)
      })
    remove(watcher)
  }

  private func changeBuffer<Value>(of watcher: Subscription, _ change: () -> Value) -> Value {
    heldBytes -= watcher.buffer.bytes
    defer { heldBytes += watcher.buffer.bytes }
    return change()
  }

  // MARK: Permits

  private func acquirePermit(pages: Int) -> Bool {
    if permit == nil, largePages.enterIfOpen(places: pages) {
      permit = (pages, SystemClock.instant() + EtcdLimits.largePageTime * UInt64(pages))
    }
    return permit != nil
  }

  private func releasePermit() {
    if let permit = permit.take() { largePages.leave(places: permit.pages) }
  }

  private func permitIsFree() {
    awaitsPermit = false
    startNext()
  }

  // MARK: Progress

  /// Notifies each idle watcher that has asked for it, once it has reached the revision `head`.
  func notifyIdleWatchers(at head: Revision) {
    for watcher in watchers.values where watcher.request.notifiesProgress {
      let isDue = !watcher.wasActive && watcher.request.start <= head
      watcher.wasActive = false
      guard isDue else { continue }
      watcher.notifiesAt = head
      step(watcher)
    }
  }

  /// Sends one response for all watchers, with at least the revision `head`. There is none if a
  /// watcher starts in the future, because its client would then resume too early.
  func reportProgress(at head: Revision) async {
    let revision = max(head, highestSent)
    guard !watchers.isEmpty, watchers.values.allSatisfy({ $0.request.start <= revision }) else {
      return
    }
    await withCheckedContinuation { done in
      barrier = Barrier(
        revision: revision, deadline: SystemClock.instant() + EtcdLimits.progressWait,
        lagging: Set(watchers.keys), done: done)
      for watcher in watchers.values { step(watcher) }
    }
    for watcher in watchers.values where watcher.buffer.hasRevision { step(watcher) }
  }

  func tick(now: Instant) {
    if let permit, now >= permit.deadline { releasePermit() }
    if now >= (barrier?.deadline ?? .distantFuture) { barrier.take()?.done.resume() }
  }

  private func passBarrier(_ watcher: Subscription) {
    barrier?.lagging.remove(watcher.id)
    guard barrier?.lagging.isEmpty == true, let passed = barrier.take() else { return }
    let header = store.keyspace.header(at: passed.revision)
    call.transport.send(header.response(watch: WatchStream.noID, [], isFragment: false))
    passed.done.resume()
  }
}
