internal import KVBase
internal import KVClient
internal import KVClientCore
internal import KVCommand
internal import KVCoordination
internal import KVEtcdWire
internal import KVLoop
internal import KVWire

/// The oldest contenders of one lock or election. The waiting calls of a client share one listing
/// of them and one watch, so a hand-over needs no request for each waiter.
///
/// A new key is younger than all earlier ones. If no key is older than a waiter's at some revision,
/// that therefore remains true, and the queue may lag. All state is confined to the port's loop.
final class ContenderQueue: @unchecked Sendable {
  struct Name: Hashable {
    let client: ObjectIdentifier
    let keyspace: KeyspaceID
    let keys: KeyRange
  }

  private final class Waiter: StreamHandler {
    let created: Revision
    let requiresLeader: Bool
    private(set) var result: Result<Void, EtcdError>?
    var continuation: CheckedContinuation<Void, Never>?

    init(created: Revision, requiresLeader: Bool) {
      self.created = created
      self.requiresLeader = requiresLeader
    }

    func finish(_ outcome: Result<Void, EtcdError>) {
      if result == nil { result = outcome }
      continuation.take()?.resume()
    }

    func stop() { finish(.failure(EtcdError(.cancelled, server: "request canceled"))) }
  }

  /// The keys of a listing fit in one reply. Younger ones are listed when these have gone.
  private static var contenders: Int { HistoryLimits.returnedBytes / (2 * Limits.keyBytes) }

  private let name: Name
  private let store: CallerStore
  private let runner: MachineRunner
  private var waiters: [Waiter] = []
  /// The oldest keys at `revision`, in the order of their creation.
  private var order: LinkedQueue<Bytes> = LinkedQueue()
  private var created: [Bytes: Revision] = [:]
  private var revision: Revision = 0
  private var lacksYoungerKeys: Bool = false
  /// `nil` while the keys have to be listed.
  private var watcher: RevisionWatcher?
  private var isListing: Bool = false

  private init(_ name: Name, _ store: CallerStore) {
    self.name = name
    self.store = store
    runner = MachineRunner(store.client)
    runner.onWake = { self.step() }
  }

  /// Returns once no key of the range is older than `created`. It throws if the call ends.
  static func wait(
    in keys: KeyRange, of keyspace: KeyspaceID, forKeysBefore created: Revision, _ call: EtcdCall,
    _ store: CallerStore
  ) async throws(EtcdError) {
    let streams: OpenStreams = call.service.streams
    let name = Name(client: ObjectIdentifier(store.client), keyspace: keyspace, keys: keys)
    let queue: ContenderQueue = streams.locks[name] ?? ContenderQueue(name, store)
    let waiter = Waiter(created: created, requiresLeader: call.caller.requiresLeader)
    if call.isOpen { call.stream = waiter } else { waiter.stop() }
    streams.locks[name] = queue
    queue.waiters.append(waiter)
    queue.step()
    await suspendTask(if: waiter.result == nil) { waiter.continuation = $0 }
    queue.waiters.removeAll { $0 === waiter }
    if queue.waiters.isEmpty { streams.locks.removeValue(forKey: name)?.runner.stop() }
    try waiter.result?.get()
  }

  private func step() {
    if let current: RevisionWatcher = watcher.take() { watcher = follow(current) }
    let oldest: Revision = order.first.flatMap { created[$0] } ?? (lacksYoungerKeys ? 0 : revision)
    for waiter in waiters where waiter.created <= oldest { waiter.finish(.success(())) }
    guard watcher == nil, !isListing, waiters.contains(where: { $0.result == nil }) else { return }
    isListing = true
    runner.spawn { [self] in
      do { try await list() } catch { fail(EtcdError(any: error)) }
      isListing = false
    }
  }

  private func list() async throws {
    var query = RangeQuery(.range(name.keys), limit: Int64(Self.contenders))
    query.content = .keysOnly
    query.sortField = .created
    query.counts = false
    guard let reply = try await store.sendIfExists(.operation(.range(query)), store.options()),
      reply.keyspace == name.keyspace
    else { throw dropped }
    guard case .range(let page) = try reply.result() else { throw EtcdError.unexpectedReply }
    order = LinkedQueue()
    created = [:]
    lacksYoungerKeys = false
    for record in page.records { add(record) }
    revision = reply.header.revision
    watcher = RevisionWatcher(
      name.keys, from: revision.next, withPrevious: false, options: store.options())
  }

  private func add(_ record: RevisionedRecord) {
    guard !lacksYoungerKeys else { return }
    let key: Bytes = record.key.detached()
    order.append(key)
    created[key] = record.stamp.created
    lacksYoungerKeys = created.count >= Self.contenders
  }

  /// Applies the events that have arrived. Returns `nil` if the keys have to be listed again.
  private func follow(_ current: consuming RevisionWatcher) -> RevisionWatcher? {
    let now: Instant = SystemClock.instant()
    runner.deliver(to: &current, now: now)
    if let origin = current.origin, origin.keyspace != name.keyspace {
      fail(dropped)
      return nil
    }
    if let page: RevisionPage = current.take() { apply(page) }
    if case .call(let outcome)? = current.error { fail(EtcdError(outcome)) }
    for waiter in waiters where current.isUnavailable && waiter.requiresLeader {
      waiter.finish(.failure(.noLeader))
    }
    guard current.error == nil, order.first != nil || !lacksYoungerKeys else { return nil }
    runner.advance(&current, now: now)
    runner.start(wakingAt: [current.nextDeadline], now: now)
    return current
  }

  private func apply(_ page: RevisionPage) {
    for event in page.events {
      if event.kind != .put {
        order.remove(event.record.key)
        created[event.record.key] = nil
      } else if event.record.stamp.created == event.revision {
        add(event.record)
      }
    }
    revision = max(revision, page.revision)
  }

  private var dropped: EtcdError {
    EtcdError(.notFound, "keyspace '\(store.keyspace.name)' was dropped")
  }

  private func fail(_ error: EtcdError) {
    for waiter in waiters { waiter.finish(.failure(error)) }
  }
}
