import KVBase
import KVLeaderless

/// Generates histories that the ap protocol permits for one key on three replicas, using only the
/// record logic. Updates with and without contexts arrive late, twice or never. Replicas forward
/// stale records, restarts forget the assigned versions, and anti-entropy rounds raise the stable
/// times.
///
/// Each record is paired with `known`, the untrimmed set of all updates that were merged into it.
/// Its visible values must equal a naive merge of those updates.
struct RecordHistory {
  struct Update {
    var version: Version
    var record: APRecord
    var stableTime: HybridTime
    var isDeletion: Bool
    /// The updates that the client's context had seen.
    var context: Set<Int>
    /// The earlier updates that this one supersedes.
    var supersedes: Set<Int> = []
  }

  struct Holding {
    var record: APRecord
    var stableTime = HybridTime.zero
    var known: Set<Int> = []
  }

  private struct Replica {
    var holding: Holding
    var fence = HybridTime.zero
    var given: AssignedVersions
  }

  let policy: ConflictPolicy
  private(set) var updates: [Update] = []
  /// Earlier states of the records, with their stable times. Any of them may still be in flight.
  private(set) var snapshots: [Holding] = []
  private(set) var problems: [String] = []
  private(set) var rounds = 0
  private var replicas: [Replica]
  private var clock = HybridTime(1)
  private var committed = HybridTime.zero
  private var random: SeededRandom
  private let name = KeyName(KeyspaceID(1), "key")

  init(_ policy: ConflictPolicy, seed: UInt64) {
    self.policy = policy
    random = SeededRandom(seed: seed)
    let replica = Replica(
      holding: Holding(record: APRecord(policy)), given: AssignedVersions(since: .zero))
    replicas = Array(repeating: replica, count: 3)
    snapshots = [replica.holding]
  }

  mutating func run(steps: Int) {
    for _ in 0..<steps where problems.isEmpty { step() }
  }

  private mutating func step() {
    let at = Int(random.below(3))
    clock = HybridTime(clock.rawValue + 1 + random.below(3))
    switch random.below(20) {
    case 0..<6: write(at)
    case 6..<11:
      if !updates.isEmpty { deliver(Int(random.below(UInt64(updates.count))), to: at) }
    case 11..<15: merge(snapshots[Int(random.below(UInt64(snapshots.count)))], into: at)
    case 15..<17: read()
    case 17: replicas[at].given = AssignedVersions(since: clock)
    case 18: commit(committed, at)
    default: round()
    }
    snapshots.append(replicas[at].holding)
  }

  // MARK: Writes

  private mutating func write(_ at: Int) {
    let version = Version(time: clock, replica: ReplicaID(rawValue: UInt64(at) + 1))
    let isDeletion = random.chance(1, in: 3)
    let expiry = random.chance(1, in: 6) ? HybridTime(clock.rawValue + random.below(60)) : .zero
    let value = VersionedValue(
      version, isDeletion ? nil : Bytes("v\(updates.count)"), expiry: expiry)
    var update = Update(
      version: version, record: APRecord(policy, live: [value]), stableTime: .zero,
      isDeletion: isDeletion, context: [])
    if policy == .siblings {
      let start = replicas[at].given.recordAssignment(
        name, clock, stable: replicas[at].holding.stableTime)
      var seen = SeenVersions(version.replica, after: start, through: clock)
      if random.chance(3, in: 5) {
        let read = snapshots[Int(random.below(UInt64(snapshots.count)))]
        let context = VersionContext(read.record, stableTime: read.stableTime)
        seen.formUnion(context.claims)
        update.stableTime = context.stableTime
        update.context = read.known
      }
      update.record = APRecord(policy, live: isDeletion ? [] : [value], seen: seen)
    }
    update.supersedes = Set(
      updates.indices.filter {
        let earlier = updates[$0].version
        return update.record.seen.contains(earlier) || earlier.time <= update.stableTime
      })
    updates.append(update)
    // Otherwise the coordinator crashed before the update was durable in its own log.
    if random.chance(9, in: 10) { deliver(updates.count - 1, to: at) }
  }

  private mutating func deliver(_ number: Int, to at: Int) {
    let update = updates[number]
    guard update.version.time > replicas[at].fence else { return }
    let incoming = Holding(
      record: update.record, stableTime: update.stableTime, known: update.context.union([number]))
    merge(incoming, directly: true, into: at)
  }

  // MARK: Merges

  /// Merges a forwarded record. A replica that learns of a higher stable time adopts it first.
  private mutating func merge(_ incoming: Holding, into at: Int) {
    commit(incoming.stableTime, at)
    merge(incoming, directly: false, into: at)
  }

  private mutating func merge(_ incoming: Holding, directly: Bool, into at: Int) {
    var mine = replicas[at].holding
    let admitted =
      directly
      ? incoming.record : mine.record.admitted(of: incoming.record, stableTime: mine.stableTime)
    mine.record = mine.record.merged(
      with: admitted, stableTime: mine.stableTime, otherStableTime: incoming.stableTime)
    mine.record.trim(through: mine.stableTime)
    mine.known.formUnion(incoming.known)
    replicas[at].holding = mine
    check(mine, "replica \(at + 1)")
  }

  /// Merges the records of two replicas, as a coordinator does.
  static func merged(_ a: Holding, _ b: Holding) -> Holding {
    Holding(
      record: a.record.merged(
        with: b.record, stableTime: a.stableTime, otherStableTime: b.stableTime),
      stableTime: max(a.stableTime, b.stableTime), known: a.known.union(b.known))
  }

  private mutating func read() {
    var read = Self.merged(replicas[0].holding, replicas[Int(1 + random.below(2))].holding)
    if random.chance(1, in: 2) { read.record.trim(through: read.stableTime) }
    check(read, "a read")
    snapshots.append(read)
  }

  // MARK: Rounds

  /// All replicas fence coordinators' writes up to a time, and then converge. Each replica adopts
  /// the new stable time when it learns of it.
  private mutating func round() {
    let through = HybridTime(clock.rawValue - random.below(min(clock.rawValue, 12)))
    guard through > committed else { return }
    rounds += 1
    for at in replicas.indices { replicas[at].fence = through }
    let all = replicas.dropFirst().reduce(replicas[0].holding) { Self.merged($0, $1.holding) }
    for at in replicas.indices { merge(all, into: at) }
    committed = through
  }

  private mutating func commit(_ through: HybridTime, _ at: Int) {
    guard through > replicas[at].holding.stableTime else { return }
    replicas[at].holding.stableTime = through
    replicas[at].holding.record.trim(through: through)
  }

  // MARK: The naive merge

  private mutating func check(_ holding: Holding, _ who: String) {
    let shown = holding.record.visibleValues(at: clock).map(\.version)
    let expected = plainMerge(holding.known)
    if shown != expected {
      problems.append("\(who) shows \(shown) at \(clock), all that it knows gives \(expected)")
    }
  }

  private func plainMerge(_ known: Set<Int>) -> [Version] {
    let left: [Update]
    switch policy {
    case .lastWriteWins: left = known.max().map { [updates[$0]] } ?? []
    default:
      let gone = known.reduce(into: Set()) { $0.formUnion(updates[$1].supersedes) }
      left = known.subtracting(gone).map { updates[$0] }
    }
    return left.filter { !$0.isDeletion && !$0.record.live[0].isGone(at: clock) }
      .map(\.version).sorted()
  }
}
