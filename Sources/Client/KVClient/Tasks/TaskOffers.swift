internal import KVBase
internal import KVCommand
internal import KVWire

/// Finds available tasks for all callers of one client. While callers wait for a queue, it keeps
/// one poll at each node, and gives each offered task to one caller.
actor TaskOffers {
  private typealias Waiter = (
    id: UInt64, resume: CheckedContinuation<Result<Bytes?, KVError>, Never>
  )

  private struct Feed {
    var waiters: [Waiter] = []
    var offers: [(saga: Bytes, until: ContinuousClock.Instant)] = []
    var polls: [NodeID: (id: UInt64, task: Task<Void, Never>)] = [:]
    /// The nodes whose last poll has failed, and that have no open one.
    var failing: Set<NodeID> = []
    var isLingering: Bool = false
  }

  /// A node offers a task again after this time.
  private static let offerTime: Duration = .milliseconds(100)
  /// Polls outlive their last waiter by this time, because a busy worker soon asks again. Any
  /// longer, and they would keep tasks from the workers of other clients.
  private static let lingerTime: Duration = .milliseconds(5)
  private static let retryPause: Duration = .milliseconds(200)
  /// The longest wait with one cluster map, because a new node may lead partitions.
  static let round: Duration = .seconds(10)

  private var feeds: [SagaQueue: Feed] = [:]
  private var lastID: UInt64 = 0
  private var known: (map: ClusterMap, until: ContinuousClock.Instant)?

  /// Returns the keyspace's ID, and the nodes to poll.
  func locate(_ options: Options, with client: Client) async throws(KVError) -> (
    KeyspaceID, [NodeID]
  ) {
    func located(in map: ClusterMap) -> (KeyspaceID, [NodeID])? {
      map.keyspaces.first { $0.name == options.keyspace }.map { ($0.id, map.members.map(\.node)) }
    }
    if let (map, until) = known, .now < until, let found = located(in: map) { return found }
    let map: ClusterMap = try await client.map(expecting: [options.keyspace], options)
    known = (map, .now + Self.round)
    guard let found = located(in: map) else {
      throw KVError(.rejected, .notFound, "keyspace '\(options.keyspace)' does not exist")
    }
    return found
  }

  /// Called when a keyspace may have been dropped and created again.
  func forgetMap() { known = nil }

  /// Returns the saga of an available task, or `nil` if none is offered within `wait`.
  func next(
    in queue: SagaQueue, of nodes: [NodeID], within wait: Duration, _ options: Options,
    with client: Client
  ) async throws(KVError) -> Bytes? {
    let now: ContinuousClock.Instant = .now
    feeds[queue, default: Feed()].offers.removeAll { $0.until < now }
    if feeds[queue]?.offers.isEmpty == false { return feeds[queue]?.offers.removeFirst().saga }
    lastID += 1
    let id: UInt64 = lastID
    let timer = Task {
      try await Task.sleep(for: wait)
      resume(id, in: queue)
    }
    defer { timer.cancel() }
    return try await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        feeds[queue, default: Feed()].waiters.append((id, continuation))
        for node in nodes where feeds[queue]?.polls[node] == nil {
          let task = Task { await poll(node, for: queue, as: id, options, with: client) }
          feeds[queue]?.polls[node] = (id, task)
        }
      }
    } onCancel: {
      Task { await resume(id, in: queue) }
    }.get()
  }

  private func resume(_ id: UInt64, in queue: SagaQueue) {
    guard let at: Int = feeds[queue]?.waiters.firstIndex(where: { $0.id == id }) else { return }
    feeds[queue]?.waiters.remove(at: at).resume.resume(returning: .success(nil))
    lingerIfUnused(queue)
  }

  private func poll(
    _ node: NodeID, for queue: SagaQueue, as id: UInt64, _ options: Options, with client: Client
  ) async {
    defer { if feeds[queue]?.polls[node]?.id == id { feeds[queue]?.polls[node] = nil } }
    let end: ContinuousClock.Instant = ContinuousClock.now + Self.round * 2
    while !Task.isCancelled, let count: Int = feeds[queue]?.waiters.count, count > 0 {
      // A node that has left the cluster is not polled forever.
      if .now > end, known?.map.member(node) == nil { return }
      feeds[queue]?.failing.remove(node)
      do throws(KVError) {
        let poll = TaskPoll(queue, count: count, wait: TimeAmount(Self.round))
        deliver(try await client.poll(node, poll, options), in: queue)
      } catch {
        feeds[queue]?.failing.insert(node)
        // One node alone may not know of a new grant yet.
        let hasHope: Bool =
          error.kind == .permissionDenied
          && feeds[queue].map { !$0.failing.isSuperset(of: $0.polls.keys) } == true
        guard error.isFinalForWorkers, !hasHope, !Task.isCancelled else {
          try? await Task.sleep(for: Self.retryPause)
          continue
        }
        for waiter in feeds[queue]?.waiters ?? [] {
          waiter.resume.resume(returning: .failure(error))
        }
        feeds[queue]?.waiters = []
        lingerIfUnused(queue)
      }
    }
  }

  private func deliver(_ sagas: [Bytes], in queue: SagaQueue) {
    for saga in sagas {
      if feeds[queue]?.waiters.isEmpty == false {
        feeds[queue]?.waiters.removeFirst().resume.resume(returning: .success(saga))
      } else {
        feeds[queue]?.offers.append((saga, .now + Self.offerTime))
      }
    }
    lingerIfUnused(queue)
  }

  private func lingerIfUnused(_ queue: SagaQueue) {
    guard let feed: Feed = feeds[queue], feed.waiters.isEmpty, !feed.isLingering else { return }
    feeds[queue]?.isLingering = true
    Task {
      try await Task.sleep(for: Self.lingerTime)
      feeds[queue]?.isLingering = false
      guard let feed: Feed = feeds[queue], feed.waiters.isEmpty else { return }
      for poll in feed.polls.values { poll.task.cancel() }
      feeds[queue]?.polls = [:]
      if feed.offers.allSatisfy({ $0.until < .now }) {
        feeds[queue] = nil
      } else {
        lingerIfUnused(queue)
      }
    }
  }
}

extension KVError {
  /// Whether a worker must stop, because waiting would not remove the cause.
  var isFinalForWorkers: Bool {
    [.permissionDenied, .notFound, .invalidArgument, .cancelled].contains(kind)
  }
}
