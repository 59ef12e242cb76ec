import KVBase
import KVClientCore
import KVCommand
import KVCoordination
import KVWire

/// Watches the numbered writes of the `RestoreWorkload`, which are made one at a time. It starts a
/// new watch after each error, and sometimes pauses and resumes from its token.
///
/// A watch must not miss a write or continue from a discarded one, and its error must have a cause.
struct RestoreWatcher {
  static let prefix = "w/"

  private let pausesOften: Bool
  private var watch: ClientMachine<Watcher>?
  private var token: (text: String, time: UInt64)?
  private var pausedUntil: UInt64 = 0
  /// The first write that began after the watch was established.
  private var firstWrite = Int.max
  private var acknowledged: [(number: Int, group: GroupID)] = []
  private var received: Set<Int> = []
  /// The groups in which the watch has delivered a write that a restore has discarded.
  private var discarded: [GroupID] = []
  /// The last write that began before the latest restore that may have discarded the cursor. The
  /// reply to a poll can still bring such a write.
  private var lastDiscarded = 0
  /// The groups in which the watch has delivered a later write, so that its cursor is valid.
  private var confirmed: Set<GroupID> = []
  private var isClusterReplaced = false

  init(pausesOften: Bool) { self.pausesOften = pausesOften }

  static func key(_ number: Int) -> Bytes { Bytes(prefix + String(number)) }

  var isRunning: Bool { watch != nil }

  var unfinished: String? {
    if isClusterReplaced || !discarded.isEmpty { return "a watch has not reported a restore" }
    return acknowledged.first { !received.contains($0.number) }
      .map { "a watch has neither delivered write \($0.number) nor ended with an error" }
  }

  mutating func acknowledged(_ number: Int, in group: GroupID) {
    if number >= firstWrite { acknowledged.append((number, group)) }
  }

  mutating func restored(to point: RestoreWorkload.Point?, lastWrite: Int) {
    if isRunning || token.map({ $0.time >= (point?.time ?? 0) }) == true {
      lastDiscarded = lastWrite
      confirmed = []
      isClusterReplaced = point == nil
    }
    // This write was in flight when the copy was taken, so the copy may or may not have it.
    guard let first = point?.writes else { return }
    discarded += acknowledged.filter { $0.number > first && received.contains($0.number) }
      .map(\.group)
    acknowledged.removeAll { $0.number >= first }
  }

  mutating func advance(
    _ client: PolledClient, nextWrite: Int, _ random: inout SeededRandom, _ world: World
  ) {
    guard world.time >= pausedUntil else { return }
    if watch == nil {
      let start = token.flatMap { WatchCursor(text: $0.text) }.map(WatchPlan.Start.resume) ?? .now
      let range = KeyRange(prefix: Bytes(Self.prefix))
      watch = ClientMachine(Watcher(WatchPlan(range, start: start, options: PolledClient.options)))
    }
    watch?.advance(client, world)
    if token == nil, let origin = watch?.machine.origin {
      token = (origin.text, world.time)
      firstWrite = nextWrite
    }
    for item in watch?.machine.take() ?? [] { check(item, world) }
    if let error = watch?.machine.error {
      let isExpected = world.options.profile.restore == .replacement && Self.lacksKeyspace(error)
      if !isExpected, !hasCause(error) {
        world.violate(.watches, "a watch has ended without cause: \(error)")
      }
      self = RestoreWatcher(pausesOften: pausesOften)
    } else if pausesOften, token != nil, world.time < world.loadEnds, random.chance(1, in: 50) {
      watch = nil
      pausedUntil = world.time + random.below(5_000_000_000)
    }
  }

  /// Whether the keyspace of the watch or of its token no longer exists.
  private static func lacksKeyspace(_ error: CoordinationError) -> Bool {
    guard case .call(.rejected(let failure)) = error else { return false }
    return failure.code == .notFound || failure.code == .invalidArgument
  }

  private func hasCause(_ error: CoordinationError) -> Bool {
    switch error {
    // Crashes and a lowered feed limit raise the horizons.
    case .tooOld: return true
    case .otherLineage(let partition):
      return lastDiscarded > 0 && !confirmed.contains(GroupID(partition: partition))
    case .call(.rejected(let failure)), .call(.unknown(let failure)):
      if failure.reason == .otherCluster || failure.code == .invalidArgument {
        return isClusterReplaced
      }
      // An outage ends only a watch that is not established.
      return watch?.machine.origin == nil
    default: return false
    }
  }

  private mutating func check(_ item: WatchItem, _ world: World) {
    token = (item.cursor.text, world.time)
    guard let number = Int(item.key.text?.dropFirst(Self.prefix.count) ?? "") else { return }
    world.observer.transactions.count(.watchEvent)
    received.insert(number)
    let group = GroupID(partition: item.partition)
    let missed = acknowledged.first {
      $0.group == group && $0.number < number && !received.contains($0.number)
    }
    if let missed { world.violate(.watches, "a watch has skipped write \(missed.number)") }
    guard number > lastDiscarded else { return }
    confirmed.insert(group)
    if isClusterReplaced || discarded.contains(group) {
      world.violate(.watches, "a watch has delivered write \(number) after a discarded history")
    }
  }
}
