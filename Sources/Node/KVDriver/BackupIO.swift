internal import KVBase
internal import KVLeaderless
internal import KVNodeContract
internal import KVState
internal import KVWire

/// Keeps the views of the store that backups read, and reads their pages in the background.
///
/// A view keeps the store from freeing overwritten records, so an attempt's views are released when
/// its client has sent no request for `DriverLimits.backupLease`. At the limit on attempts, a new
/// one replaces the oldest that no client has read or renewed. If there is none, it gets no views.
final class BackupIO<IO: WorkerIO> {
  private typealias View = IO.Store.View

  private final class Attempt {
    let id: UInt64
    var lastUsed: Instant
    var hasReader = false
    var groups: [GroupID: BackupView<View>] = [:]
    /// One view for all ap replicas, and their epochs when it was taken.
    var ap: (view: View, epochs: [Epoch?])?

    init(_ id: UInt64, now: Instant) {
      self.id = id
      lastUsed = now
    }
  }

  private static var endedLimit: Int { 1024 }

  private let runner: CoreRunner<IO>
  private let machines: StateMachines<IO.Store>
  private let gate: WriteGate<IO.Store>
  private let limits: DriverLimits
  /// Oldest first.
  private var attempts: [Attempt] = []
  /// The latest attempts whose views were released. They get no views again, because a delayed
  /// request would otherwise replace the ap view with one from after the cut.
  private var ended: [UInt64] = []
  private var readsInFlight = 0

  init(
    _ runner: CoreRunner<IO>, _ machines: StateMachines<IO.Store>, _ gate: WriteGate<IO.Store>,
    limits: DriverLimits
  ) {
    self.runner = runner
    self.machines = machines
    self.gate = gate
    self.limits = limits
  }

  /// Must be called before the group applies any entry after its hold entry.
  func takeView(of group: GroupID, for id: UInt64) throws(StorageError) {
    guard let attempt = admit(id) else { return }
    attempt.groups[group] = try machines.beginBackup(of: group)
  }

  /// Releases the views of a quarantined replica, so that backups read another one.
  func releaseViews(of group: GroupID) {
    for attempt in attempts { attempt.groups[group] = nil }
  }

  func execute(_ operation: NodeOutputs.Backup) throws(StorageError) {
    let id = operation.request.attempt
    let caller = operation.caller
    switch operation.request.action {
    case .open: try gate.run { [self] () throws(StorageError) in try open(operation) }
    case .renew:
      _ = use(id)
      reply(caller, .admin(.backup(.replicas(epochs: operation.epochs))))
    case .close:
      end(id)
      reply(caller, .admin(.backup(.replicas(epochs: []))))
    case .read(let group, let plane, let start): read(group, plane, from: start, of: id, caller)
    case .hold, .release: preconditionFailure("\(operation.request) must go to the Raft group")
    }
  }

  func expire(now: Instant) {
    for attempt in attempts where now - attempt.lastUsed >= limits.backupLease { end(attempt.id) }
  }

  func closeAll() { attempts = [] }

  private func end(_ id: UInt64) {
    attempts.removeAll { $0.id == id }
    if ended.count == Self.endedLimit { ended.removeFirst() }
    ended.append(id)
  }

  private func admit(_ id: UInt64) -> Attempt? {
    if let known = attempts.first(where: { $0.id == id }) { return known }
    guard !ended.contains(id) else { return nil }
    if attempts.count >= limits.backupAttempts {
      guard let idle = attempts.first(where: { !$0.hasReader }) else { return nil }
      end(idle.id)
    }
    attempts.append(Attempt(id, now: runner.io.now.instant))
    return attempts.last
  }

  private func use(_ id: UInt64) -> Attempt? {
    let attempt = attempts.first { $0.id == id }
    attempt?.lastUsed = runner.io.now.instant
    attempt?.hasReader = true
    return attempt
  }

  private func open(_ operation: NodeOutputs.Backup) throws(StorageError) {
    guard let attempt = admit(operation.request.attempt) else {
      let message =
        ended.contains(operation.request.attempt)
        ? "the backup attempt has ended on this node; start a new one"
        : "backup limit reached (\(limits.backupAttempts)); wait for a backup to finish"
      return fail(operation.caller, .failedPrecondition, message)
    }
    // A resent request may arrive after the release, so it must not replace the view.
    if attempt.ap == nil { attempt.ap = (try machines.store.makeView(), operation.epochs) }
    reply(operation.caller, .admin(.backup(.replicas(epochs: attempt.ap?.epochs ?? []))))
  }

  private func read(
    _ group: GroupID, _ plane: Plane, from start: KeyName?, of id: UInt64, _ caller: Caller
  ) {
    let attempt = use(id)
    let open: () throws(StorageError) -> BackupView<View>
    if plane == .cp, let view = attempt?.groups[group] {
      open = { view }
    } else if plane == .ap, let view = attempt?.ap?.view, let partition = group.partition {
      open = { () throws(StorageError) in try BackupView(partition, in: view) }
    } else {
      let message =
        "no backup view of \(Refusals.name(of: group)): the node is behind or has restarted, the "
        + "view has expired, or \(limits.backupAttempts) other backups are running"
      return fail(caller, .notFound, message)
    }
    guard readsInFlight < limits.backupReads else {
      return fail(caller, .resourceExhausted, "too many backup reads are in progress; retry")
    }
    readsInFlight += 1
    runner.inBackground(.snapshot) { () throws(StorageError) in
      try Self.page(of: try open(), from: start)
    } then: { [self] page in
      readsInFlight -= 1
      reply(caller, page)
    }
  }

  private static func page(of view: BackupView<View>, from start: KeyName?) throws(StorageError)
    -> Reply
  {
    let (page, next) = try view.page(from: start)
    if let problem = page.rows.first?.problem {
      return .failed(Failure(.outOfRange, .none, notStarted: true, problem))
    }
    return .admin(.backup(.page(state: view.state, rows: page.encoded, next: next)))
  }

  private func fail(_ caller: Caller, _ code: StatusCode, _ message: String) {
    reply(caller, .failed(Failure(code, .none, notStarted: true, message)))
  }

  private func reply(_ caller: Caller, _ reply: Reply) {
    runner.outputs.reply(caller, reply)
    runner.needsTurn = true
  }
}
