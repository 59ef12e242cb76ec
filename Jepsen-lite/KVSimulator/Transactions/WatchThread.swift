import KVBase
import KVClientCore
import KVCommand
import KVCoordination

/// Runs one watch after another, and checks their events. The thread sometimes stops reading for a
/// while, and sometimes closes its watch between two events and resumes it from the token.
struct WatchThread: ClientThread {
  private struct Watch {
    var driver: MachineDriver<Watcher>
    var checks: WatchChecks
    let options: CallOptions
    let endsAt: UInt64
    /// The resume token of the last event.
    var token: String?
  }

  var calls: CheckedCalls
  private var random: SeededRandom
  private var watch: Watch?
  private var pausedUntil: UInt64 = 0

  init(_ calls: CheckedCalls) {
    self.calls = calls
    random = calls.client.random.fork()
  }

  private var world: World { calls.world }
  private var ledgers: [PartitionLedger] { world.observer.transactions.ledgers }

  var unfinished: String? {
    guard let checks = watch?.checks else { return nil }
    guard checks.isEstablished else { return "a watch of thread \(calls.thread) has not started" }
    return checks.undelivered(ledgers).map { "thread \(calls.thread) has not received \($0)" }
  }

  mutating func completed(_ call: CallID, _ outcome: Outcome) {
    watch?.driver.completed(call, outcome)
    wake()
  }

  mutating func wake() {
    guard world.time >= pausedUntil else { return }
    if calls.isLoadRunning, world.time >= (watch?.endsAt ?? 0) { watch = makeWatch() }
    guard var current = watch.take() else { return }
    repeat { current.driver.advance(&calls) } while read(&current)
    switch current.driver.machine.error {
    case nil: watch = current
    case .tooOld?: pause(random.below(200_000_000))
    case .call(let outcome)?:
      // A watch fails like any other call until it has a position in every partition.
      if current.driver.machine.origin != nil {
        world.violate(.watches, "a running watch has ended with \(outcome)")
      }
      if current.token != nil {
        resume(&current)
        watch = current
      }
      pause(random.below(200_000_000))
    case let error?: world.violate(.watches, "a watch has ended with \(error)")
    }
    if calls.isLoadRunning, random.chance(1, in: 60) { pause(random.below(1_500_000_000)) }
  }

  /// Checks the events that have arrived. Returns whether there were any.
  private mutating func read(_ watch: inout Watch) -> Bool {
    if !watch.checks.hasListing, !watch.checks.isEstablished, watch.driver.machine.origin != nil {
      watch.checks.establish(ledgers)
    }
    let items = watch.driver.machine.take()
    for item in items {
      if let problem = watch.checks.problem(with: item, ledgers) {
        world.violate(
          .watches,
          "thread \(calls.thread) got \(item.kind) of key \(item.key) at entry \(item.index) of "
            + "\(item.partition), but \(problem)")
      }
      world.observer.transactions.count(item.kind == .listed ? .listing : .watchEvent)
      guard calls.isLoadRunning, random.chance(1, in: item.kind == .existing ? 8 : 40) else {
        continue
      }
      watch.token = item.cursor.text
      resume(&watch)
      return true
    }
    if let last = items.last { watch.token = last.cursor.text }
    return !items.isEmpty
  }

  private mutating func pause(_ nanoseconds: UInt64) {
    pausedUntil = world.time + nanoseconds
    calls.wake(after: nanoseconds)
  }

  private mutating func makeWatch() -> Watch {
    let keyspace = calls.keyspaces[Int(random.below(UInt64(calls.keyspaces.count)))]
    // The first prefix spans all partitions of the default keyspace.
    let prefixes: [Bytes] = ["{", "{a}", "{b}/t"]
    let range = KeyRange(prefix: prefixes[Int(random.below(3))])
    let hasListing = random.chance(1, in: 2)
    let options = CallOptions(keyspace: keyspace.name, timeout: .seconds(1))
    let plan = WatchPlan(
      range, start: hasListing ? .initial : .now, progress: progress(), options: options)
    return Watch(
      driver: MachineDriver(Watcher(plan)),
      checks: WatchChecks(
        keyspace.id, range, hasListing: hasListing,
        minimumIndexes: world.observer.effects.minimumIndexes),
      options: options, endsAt: world.time + random.below(8_000_000_000))
  }

  private mutating func resume(_ watch: inout Watch) {
    guard let cursor = watch.token.flatMap({ WatchCursor(text: $0) }) else {
      return world.violate(.watches, "cannot parse the resume token \(watch.token ?? "")")
    }
    world.observer.transactions.count(.resumption)
    let plan = WatchPlan(
      watch.checks.range, start: .resume(cursor), progress: progress(), options: watch.options)
    watch.driver = MachineDriver(Watcher(plan))
  }

  private mutating func progress() -> TimeAmount? {
    random.chance(1, in: 2) ? .milliseconds(300) : nil
  }
}
