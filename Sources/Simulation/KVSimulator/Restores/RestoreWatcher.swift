import KVBase
import KVClientCore
import KVCommand
import KVCoordination

/// Watches the numbered writes of the `RestoreOperator`, which are made one at a time. It starts a
/// new watch after each error, and sometimes pauses and resumes from its token.
struct RestoreWatcher {
  private static let prefix = "w/"

  private let pausesOften: Bool
  private var watch: ClientMachine<Watcher>?
  private var token: String?
  private var pausedUntil: UInt64 = 0
  /// The first write that began after the watch was established.
  private var firstWrite = Int.max
  private var acknowledged: [(number: Int, group: GroupID)] = []
  private var received: Set<Int> = []
  /// The groups in which the watch has delivered a write that a restore has discarded.
  private var discarded: [GroupID] = []
  private var latestWrite = 0
  /// The last write that began before the latest restore.
  private var lastDiscarded = 0

  init(pausesOften: Bool) { self.pausesOften = pausesOften }

  static func key(_ number: Int) -> Bytes { Bytes(prefix + String(number)) }

  var undelivered: String? {
    acknowledged.first { !received.contains($0.number) }
      .map { "a watch has neither delivered write \($0.number) nor ended with an error" }
  }

  mutating func acknowledged(_ number: Int, in group: GroupID) {
    if number >= firstWrite { acknowledged.append((number, group)) }
  }

  /// Write `first` was in flight when the copy was taken, so the copy may or may not have it.
  mutating func discardWrites(from first: Int) {
    discarded += acknowledged.filter { $0.number > first && received.contains($0.number) }
      .map(\.group)
    acknowledged.removeAll { $0.number >= first }
    // The reply to a poll can still bring a write of the discarded history.
    lastDiscarded = max(lastDiscarded, latestWrite)
  }

  mutating func completed(_ call: CallID, _ outcome: Outcome) { watch?.completed(call, outcome) }

  mutating func advance(_ client: SimulatedClient, nextWrite: Int, _ world: World) {
    latestWrite = nextWrite - 1
    guard world.time >= pausedUntil else { return }
    if watch == nil {
      let start = token.flatMap { WatchCursor(text: $0) }.map(WatchPlan.Start.resume) ?? .now
      let range = KeyRange(prefix: Bytes(Self.prefix))
      let options = CallOptions(timeout: .seconds(1))
      watch = ClientMachine(Watcher(WatchPlan(range, start: start, options: options)))
    }
    watch?.advance(client, world)
    if token == nil, let origin = watch?.machine.origin {
      (token, firstWrite) = (origin.text, nextWrite)
    }
    for item in watch?.machine.take() ?? [] { check(item, world) }
    if let error = watch?.machine.error {
      if case .otherHistory = error, lastDiscarded == 0 {
        world.violate(.watches, "a watch has reported a restore that did not happen")
      }
      self = RestoreWatcher(pausesOften: pausesOften)
    } else if pausesOften, world.time < world.loadEnds, client.random.chance(1, in: 50) {
      (watch, pausedUntil) = (nil, world.time + client.random.below(5_000_000_000))
    }
  }

  private mutating func check(_ item: WatchItem, _ world: World) {
    token = item.cursor.text
    guard let number = Int(item.key.text?.dropFirst(Self.prefix.count) ?? "") else { return }
    world.observer.transactions.count(.watchEvent)
    received.insert(number)
    let group = GroupID(partition: item.partition)
    let missed = acknowledged.first {
      $0.group == group && $0.number < number && !received.contains($0.number)
    }
    if let missed { world.violate(.watches, "a watch has skipped write \(missed.number)") }
    if number > lastDiscarded, discarded.contains(group) {
      world.violate(.watches, "a watch has delivered write \(number) after a discarded write")
    }
  }
}
