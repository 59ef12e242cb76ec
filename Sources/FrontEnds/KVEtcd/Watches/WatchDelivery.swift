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
/// they get no permit for a large page. New and suspended watchers start one at a time, and only
/// the starting watcher can send a `LargeRevision`. All state is confined to the call's event loop.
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
  /// Set while the stream has a place in `largePages`. After this time, the stream counts as
  /// stalled, and is left to the request budget.
  private var permitDeadline: Instant?
  private var awaitsPermit = false
  /// The task in `waitForLargeRevision`.
  private var waiter: CheckedContinuation<Void, Never>?

  private var largePages: RequestGate { call.service.streams.largePages }
  private var firstStarting: Subscription? { starting.first.flatMap { watchers[$0] } }
  private var isWithinRevision: Bool { firstStarting?.large?.hasBegun ?? false }
  private var isBlocked: Bool { call.transport.isCongested || isWithinRevision }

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
    reportMemory()
    startNext()
  }

  func stop() {
    stalled = LinkedQueue()
    starting = LinkedQueue()
    releasePermit()
    barrier.take()?.done.resume()
    waiter.take()?.resume()
    for watcher in watchers.values { remove(watcher) }
  }

  /// The stream's one task must call this just before it sends a response or removes a watcher.
  func waitForLargeRevision() async {
    while isWithinRevision { await suspendTask(if: isWithinRevision) { waiter = $0 } }
  }

  func drained() {
    startNext()
    while !isBlocked, let id = stalled.first {
      stalled.remove(id)
      if let watcher = watchers[id] { step(watcher) }
    }
  }

  // MARK: Events

  private func startNext() {
    guard !call.transport.isCongested, firstStarting?.needsTurn ?? true else { return }
    releasePermit()
    guard let next = firstStarting, next.needsTurn, !awaitsPermit else { return }
    awaitsPermit = next.isRereading && !acquirePermit()
    guard !awaitsPermit else { return largePages.whenOpen { [weak self] in self?.permitIsFree() } }
    if next.isSuspended { next.resume(store) { self.step(next) } }
    next.poll(target: 0, now: SystemClock.instant())
  }

  private func step(_ watcher: Subscription) {
    guard !watcher.isSuspended else { return }
    let now = SystemClock.instant()
    // Suspending a watcher twice for one page, or within a revision, could starve it.
    let maySuspend = !watcher.isRereading && watcher.buffer.bytes == 0
    let page = changeBuffer(of: watcher) { watcher.collect(now: now) }
    if watcher.id == starting.first, watcher.hasStarted {
      starting.remove(watcher.id)
      watcher.isRereading = false
    }
    if watcher.isReplaced {
      call.finish(EtcdError(.notFound, "keyspace '\(store.keyspace.name)' was dropped"))
    } else if watcher.isUnavailable, call.caller.requiresLeader {
      call.finish(.noLeader)
    } else if let large = watcher.large {
      advance(large, of: watcher, with: page)
    } else if let revision = watcher.buffer.unfinishedRevision(above: EtcdLimits.smallPageBytes) {
      watcher.large = LargeRevision(
        store.keyspace.header(at: revision), watchID: watcher.id,
        allowsFragments: watcher.request.allowsFragments)
      suspend(watcher)
    } else if maySuspend, !mayKeep(pageBytes: watcher.buffer.bytes) {
      suspend(watcher)
    } else if !isBlocked {
      deliver(watcher, now)
    } else {
      stalled.append(watcher.id)
    }
    reportMemory()
    startNext()
  }

  private func suspend(_ watcher: Subscription) {
    changeBuffer(of: watcher) { watcher.suspend() }
    watcher.isRereading = true
    starting.append(watcher.id)
  }

  private func reportMemory() {
    call.transport.hold(bytes: heldBytes + (firstStarting?.large?.heldBytes ?? 0))
  }

  private func mayKeep(pageBytes: Int) -> Bool {
    guard !isBlocked else { return pageBytes == 0 || heldBytes <= EtcdLimits.stalledBytes }
    return pageBytes <= EtcdLimits.smallPageBytes || acquirePermit()
  }

  private func advance(_ state: LargeRevision, of watcher: Subscription, with page: RevisionPage?) {
    if let error = watcher.error {
      return state.hasBegun ? call.finish(.revisionInterrupted) : end(watcher, error)
    }
    watcher.isPaused = true
    guard let page else { return }
    let revision = state.revision
    highestSent = max(highestSent, revision)
    // These events cannot be held back, so an earlier progress request stays unanswered.
    if revision > (barrier?.revision ?? .max) { barrier.take()?.done.resume() }
    var large = state
    let next: LargeRevision.Next
    do {
      next = try large.add(
        page.events.prefix { $0.revision == revision }, areLast: page.revision >= revision,
        send: call.transport.send(_:following:))
    } catch {
      return call.finish(error)
    }
    // Sending can exceed the request budget, and so end the call.
    guard call.isOpen else { return }
    watcher.large = next == .done ? nil : large
    switch next {
    case .nextPage: break
    case .firstPage: suspend(watcher)
    case .done:
      watcher.buffer.add([], through: revision)
      watcher.wasActive = true
      starting.remove(watcher.id)
      suspend(watcher)
      waiter.take()?.resume()
      drained()
    }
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
      let isLarge = watcher.buffer.unfinishedRevision(above: EtcdLimits.smallPageBytes) != nil
      isLarge ? step(watcher) : watcher.poll(target: barrier?.revision ?? 0, now: now)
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

  private func acquirePermit() -> Bool {
    if permitDeadline == nil, largePages.enterIfOpen() {
      permitDeadline = SystemClock.instant() + EtcdLimits.largePageTime
    }
    return permitDeadline != nil
  }

  private func releasePermit() { if permitDeadline.take() != nil { largePages.leave() } }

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
    var revision: Revision { max(head, highestSent) }
    var canReport: Bool {
      !watchers.isEmpty && watchers.values.allSatisfy { $0.request.start <= revision }
    }
    guard canReport else { return }
    await suspendTask(if: canReport) { done in
      barrier = Barrier(
        revision: revision, deadline: SystemClock.instant() + EtcdLimits.progressWait,
        lagging: Set(watchers.keys), done: done)
      for watcher in watchers.values { step(watcher) }
    }
    for watcher in watchers.values where watcher.buffer.hasRevision { step(watcher) }
  }

  func tick(now: Instant) {
    if let permitDeadline, now >= permitDeadline { releasePermit() }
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
