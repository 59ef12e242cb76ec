internal import CLibUV
internal import Dispatch
internal import Glibc
internal import KVBase
internal import Synchronization

/// A libuv event loop that runs one thread's sockets, timers and jobs. An actor that uses the loop
/// as its executor runs on that thread, so the loop's callbacks can enter the actor with
/// `assumeIsolated`.
///
/// In each iteration, timers fire or ready sockets are read. The loop then runs the queued jobs and
/// closures, calls `onTurnEnd`, and flushes the connections that requested it. The requests of one
/// iteration can therefore share one log write and one write per connection. Identifiers use "turn"
/// for an iteration.
@safe
package final class EventLoop: SerialExecutor, @unchecked Sendable {
  enum Phase { case running, stopping, stopped }

  let raw: UnsafeMutablePointer<uv_loop_t>
  private let wake: UnsafeMutablePointer<uv_async_t>
  private let prepare: UnsafeMutablePointer<uv_prepare_t>
  private let check: UnsafeMutablePointer<uv_check_t>
  /// The shared buffer that all sockets read into. Only the received bytes are copied out.
  let readBuffer: UnsafeMutableRawBufferPointer
  private let owner = Atomic<UInt>(0)
  let inbox = Locked(LoopInbox())

  // Only the event loop's thread may access the following properties.
  private(set) var phase = Phase.running
  var liveHandles = 0
  let resolver = NameResolver()
  let handshakes = HandshakeScheduler()
  var connectionsMade: UInt64 = 0
  /// Whether the `DeadPeerMonitor` has started.
  var monitorsPeers: Bool = false
  /// Every iteration uses these. No callback runs while one of them is being changed, so they need
  /// no run-time checks.
  @safe @exclusivity(unchecked) var items: [LoopItem] = []
  @safe @exclusivity(unchecked) var running: [LoopItem] = []
  @safe @exclusivity(unchecked) var taken: [LoopItem] = []
  @safe @exclusivity(unchecked) var inboxSignalled = false
  @safe @exclusivity(unchecked) var isFiringTimers: Bool = false
  @safe @exclusivity(unchecked) private var stopRequested = false
  @safe @exclusivity(unchecked) private var turnHasWork = false
  @safe @exclusivity(unchecked) private var toFlush: [Connection] = []
  @safe @exclusivity(unchecked) private var flushing: [Connection] = []

  /// The number of times that the loop has polled its sockets.
  @safe @exclusivity(unchecked) package private(set) var polls: UInt64 = 0

  /// Called at the end of each iteration that did any work, before connections are flushed. If the
  /// closure enqueues more work, that work runs in the same iteration and the closure is called
  /// again, within `LoopLimits.jobRoundsPerTurn` and `LoopLimits.turnLength`.
  package var onTurnEnd: (() -> Void)? {
    didSet { checkCurrent() }
  }

  package init() throws(LoopError) {
    // A write to a closed connection must return an error instead of killing the process.
    signal(SIGPIPE, SIG_IGN)
    unsafe raw = .allocate(capacity: 1)
    let status = unsafe uv_loop_init(raw)
    guard status == 0 else {
      unsafe raw.deallocate()
      throw LoopError(code: status, attempt: "create an event loop")
    }
    unsafe wake = .allocate(capacity: 1)
    unsafe prepare = .allocate(capacity: 1)
    unsafe check = .allocate(capacity: 1)
    unsafe readBuffer = .allocate(byteCount: Limits.readBytes, alignment: 64)
    let asyncStatus = unsafe uv_async_init(raw, wake, { unsafe EventLoop.woken($0) })
    precondition(asyncStatus == 0, "uv_async_init returned \(asyncStatus)")
    unsafe uv_prepare_init(raw, prepare)
    unsafe uv_prepare_start(prepare, { unsafe EventLoop.beforePoll($0) })
    unsafe uv_check_init(raw, check)
    unsafe uv_check_start(check, { unsafe EventLoop.afterPoll($0) })
    // A `nil` data pointer distinguishes these handles from those of `LoopHandle`, which store
    // their owner in it.
    unsafe wake.pointee.data = nil
    unsafe prepare.pointee.data = nil
    unsafe check.pointee.data = nil
    unsafe raw.pointee.data = Unmanaged.passUnretained(self).toOpaque()
  }

  // MARK: Running

  /// Runs the loop on the current thread until `stop` is called. A loop can run only once.
  package func run() {
    let previous = owner.exchange(Self.currentThread, ordering: .sequentiallyConsistent)
    precondition(previous == 0 && phase == .running, "the event loop has already run")
    unsafe uv_run(raw, UV_RUN_DEFAULT)
    precondition(phase == .stopped, "uv_run returned while the event loop was in phase \(phase)")
    release()
    owner.store(0, ordering: .sequentiallyConsistent)
  }

  /// Runs the loop on a new thread.
  package func start(name: String) -> NamedThread {
    NamedThread(name: name) { self.run() }
  }

  /// Runs the loop of a server on a new thread, and blocks until `listen` has run there. The loop
  /// keeps running if `listen` fails.
  package func start(name: String, listen: @escaping @Sendable () throws -> UInt16)
    -> (thread: NamedThread, port: Result<UInt16, any Error>)
  {
    let result = Locked(Result<UInt16, any Error>.success(0))
    let started = DispatchSemaphore(value: 0)
    _ = post {
      let port = Result { try listen() }
      result.withLock { $0 = port }
      started.signal()
    }
    let thread = start(name: name)
    started.wait()
    return (thread, result.withLock { $0 })
  }

  /// Closes all of the loop's handles and makes `run` return. May be called from any thread.
  /// Handlers are notified that their connections have closed. Once the loop has ended, posted
  /// closures are rejected and jobs are not run.
  package func stop() {
    inbox.withLock {
      $0.stopRequested = true
      wakeUp(&$0)
    }
  }

  /// Whether the loop is stopping or stopped, and therefore rejects new handles.
  package var isStopping: Bool { phase != .running }

  deinit {
    if phase != .stopped {
      closeOwnHandles()
      unsafe uv_run(raw, UV_RUN_DEFAULT)
      release()
    }
    unsafe readBuffer.deallocate()
  }

  private func release() {
    releaseTurnEndHook()
    let status = unsafe uv_loop_close(raw)
    unsafe wake.deallocate()
    unsafe prepare.deallocate()
    unsafe check.deallocate()
    guard status == 0 else {
      // A name lookup that cannot be cancelled still references the loop, so leak the loop's
      // memory.
      precondition(
        resolver.hasPendingLookups, "the event loop still has \(liveHandles) open handles")
      return
    }
    unsafe raw.deallocate()
  }

  // MARK: Threads

  static var currentThread: UInt { UInt(pthread_self()) }

  /// Whether the caller is running on the loop's thread.
  package var isCurrent: Bool { owner.load(ordering: .relaxed) == Self.currentThread }

  func checkCurrent() {
    precondition(isCurrent, "called from a thread other than the event loop's thread")
  }

  /// Wakes the loop so that it checks the inbox. The caller must hold the inbox lock.
  func wakeUp(_ box: inout LoopInbox) {
    guard !box.closed, !box.wakeSent else { return }
    box.wakeSent = true
    unsafe uv_async_send(wake)
  }

  // MARK: Iterations

  /// Records that this iteration did work, so that `onTurnEnd` is called.
  func noteWork() { turnHasWork = true }

  func flushLater(_ connection: Connection) {
    turnHasWork = true
    toFlush.append(connection)
  }

  private func endTurn() {
    if hasWork { runTurn() }
    if stopRequested { advanceStop() }
  }

  private var hasWork: Bool { inboxSignalled || turnHasWork || !items.isEmpty }

  private func runTurn() {
    let deadline: Instant = SystemClock.instant() + LoopLimits.turnLength
    var rounds: Int = 0
    func isOver() -> Bool {
      rounds == LoopLimits.jobRoundsPerTurn || SystemClock.instant() >= deadline
    }
    while true {
      takeInbox()
      runItems()
      rounds += 1
      guard items.isEmpty || isOver() else { continue }
      turnHasWork = false
      onTurnEnd?()
      flushAll()
      guard hasWork else { return }
      // The work keeps producing more work. The rest waits, so that sockets and timers are served.
      if isOver() { return inbox.withLock { wakeUp(&$0) } }
    }
  }

  private func flushAll() {
    guard !toFlush.isEmpty else { return }
    swap(&toFlush, &flushing)
    for connection in flushing { connection.flushNow() }
    flushing.removeAll(keepingCapacity: true)
  }

  private func takeInbox() {
    guard inboxSignalled else { return }
    inboxSignalled = false
    inbox.withLock { box in
      swap(&box.items, &taken)
      box.posts = 0
      box.wakeSent = false
      stopRequested = stopRequested || box.stopRequested
    }
    items.append(contentsOf: taken)
    taken.removeAll(keepingCapacity: true)
  }

  private func runItems() {
    guard !items.isEmpty else { return }
    turnHasWork = true
    swap(&items, &running)
    for item in running {
      switch item {
      case .job(let job): unsafe job.runSynchronously(on: asUnownedSerialExecutor())
      case .post(let body): body()
      }
    }
    running.removeAll(keepingCapacity: true)
  }

  // MARK: Stopping

  /// Advances the shutdown. First closes all user handles and keeps iterating until they are
  /// released, then closes the loop's own handles.
  private func advanceStop() {
    if phase == .running {
      phase = .stopping
      unsafe uv_walk(raw, { unsafe EventLoop.closeUserHandle($0, $1) }, nil)
    }
    guard phase == .stopping, liveHandles == 0 else { return }
    inbox.withLock {
      $0.closed = true
      items.append(contentsOf: $0.items)
      $0.items = []
    }
    var rounds = 0
    while !items.isEmpty && rounds < LoopLimits.jobRoundsPerTurn {
      runItems()
      rounds += 1
    }
    items = []
    phase = .stopped
    closeOwnHandles()
    // A name lookup in progress cannot be cancelled, and would keep the loop running until it
    // finishes.
    if resolver.hasPendingLookups { unsafe uv_stop(raw) }
  }

  private func closeOwnHandles() {
    unsafe uv_close(UnsafeMutableRawPointer(wake).assumingMemoryBound(to: uv_handle_t.self), nil)
    unsafe uv_close(UnsafeMutableRawPointer(prepare).assumingMemoryBound(to: uv_handle_t.self), nil)
    unsafe uv_close(UnsafeMutableRawPointer(check).assumingMemoryBound(to: uv_handle_t.self), nil)
  }

  /// Releases the `onTurnEnd` closure and its captures when the loop ends.
  private func releaseTurnEndHook() {
    if isCurrent { onTurnEnd = nil }
  }

  // MARK: Callbacks

  private static func of(_ loop: UnsafeMutablePointer<uv_loop_t>?) -> EventLoop? {
    guard let data = unsafe loop?.pointee.data else { return nil }
    return unsafe Unmanaged<EventLoop>.fromOpaque(data).takeUnretainedValue()
  }

  private static func woken(_ handle: UnsafeMutablePointer<uv_async_t>?) {
    unsafe of(handle?.pointee.loop)?.inboxSignalled = true
  }

  /// Handles the work produced by timers and close callbacks before the loop may block in poll.
  private static func beforePoll(_ handle: UnsafeMutablePointer<uv_prepare_t>?) {
    guard let loop = unsafe of(handle?.pointee.loop) else { return }
    if loop.isFiringTimers {
      loop.isFiringTimers = false
      unsafe uv_update_time(loop.raw)
    }
    loop.endTurn()
  }

  private static func afterPoll(_ handle: UnsafeMutablePointer<uv_check_t>?) {
    guard let loop = unsafe of(handle?.pointee.loop) else { return }
    loop.polls += 1
    loop.endTurn()
  }

  private static func closeUserHandle(
    _ handle: UnsafeMutablePointer<uv_handle_t>?, _: UnsafeMutableRawPointer?
  ) {
    guard let handle = unsafe handle, unsafe uv_is_closing(handle) == 0,
      let data = unsafe uv_handle_get_data(handle)
    else { return }
    unsafe Unmanaged<LoopHandle>.fromOpaque(data).takeUnretainedValue().loopIsStopping()
  }
}
