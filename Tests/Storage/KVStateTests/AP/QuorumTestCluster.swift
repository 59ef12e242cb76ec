import KVBase
import KVLeaderless
import KVState

/// A naive model of an ap replica, in which every entry takes effect at once on every record.
struct NaiveQuorum {
  var stable = HybridTime.zero
  var fence = HybridTime.zero
  var ceiling = HybridTime.zero
  var version = ClusterVersion.first
  var purge = PurgePoints()
  var records: [KeyName: APRecord] = [:]
  var hints: [ReplicaID: Set<KeyName>] = [:]
  var dropped: Set<KeyspaceID> = []

  mutating func apply(_ entry: APEntry) {
    switch entry {
    case .update(let keyed, let stableTime, let targets):
      guard !dropped.contains(keyed.name.keyspace) else { return }
      merge(keyed, stableTime: stableTime, isFromCoordinator: true)
      for target in targets { hints[target, default: []].insert(keyed.name) }
    case .merge(let all, let stableTime):
      for keyed in all where !dropped.contains(keyed.name.keyspace) {
        merge(keyed, stableTime: stableTime, isFromCoordinator: false)
      }
    case .fence(let through): fence = max(fence, through)
    case .commit(let through):
      stable = max(stable, through)
      apply(.purge(version == .first ? PurgePoints(impliedBy: stable) : purge))
    case .purge(let points):
      purge = purge.union(points)
      for (name, record) in records { set(name, record.trimmed(through: stable, purge: purge)) }
    case .version(let new): version = new
    case .ceiling(let through): ceiling = max(ceiling, through)
    case .hint(let target, let names):
      let kept = names.filter { !dropped.contains($0.keyspace) }
      hints[target, default: []].formUnion(kept)
    case .hintsDone(let target, let names): hints[target]?.subtract(names)
    case .dropHints(let target): hints[target] = nil
    case .dropKeyspace(let keyspace):
      dropped.insert(keyspace)
      records = records.filter { $0.key.keyspace != keyspace }
      hints = hints.mapValues { $0.filter { $0.keyspace != keyspace } }
    case .join, .hold, .release, .open, .scrubbed, .skipJournal: break
    case .clear:
      stable = .zero
      fence = .zero
      records = [:]
      hints = [:]
      purge = PurgePoints()
    }
    hints = hints.filter { !$0.value.isEmpty }
  }

  private mutating func merge(_ keyed: KeyedRecord, stableTime: HybridTime, isFromCoordinator: Bool)
  {
    let own = records[keyed.name] ?? APRecord(keyed.record.policy)
    let incoming =
      isFromCoordinator ? keyed.record : own.admitted(of: keyed.record, stableTime: stable)
    let merged = own.merged(with: incoming, stableTime: stable, otherStableTime: stableTime)
    set(keyed.name, merged.trimmed(through: stable, purge: purge))
  }

  private mutating func set(_ name: KeyName, _ record: APRecord) {
    records[name] = record.isEmpty ? nil : record
  }

  /// All records, sorted by name.
  var all: [KeyedRecord] {
    records.sorted { $0.key < $1.key }.map { KeyedRecord($0.key, $0.value) }
  }
}

/// Generates logs that the protocol permits for two replicas of a partition. Updates arrive late,
/// in any order, or at only one replica. Replicas forward records to each other. Anti-entropy
/// rounds raise the stable time once both replicas agree below it.
struct QuorumTestCluster {
  static let partition = PartitionID(3)
  static let dropped = KeyspaceID(7)

  /// Each element holds the entries of one event loop iteration.
  private(set) var logs: [[APEntries]] = [[], []]
  /// The state of each replica after all of its appended entries.
  private(set) var holds = [NaiveQuorum(), NaiveQuorum()]
  private(set) var clock = HybridTime(milliseconds: 1_000_000)
  private var late: [(entry: APEntry, version: Version, to: Int)] = []
  private var gathered: [[APEntry]] = [[], []]
  private var committed = HybridTime.zero
  /// If set, the replicas raise the cluster version after their first round.
  private let upgrades: Bool
  private var random: SeededRandom
  /// Separate, so that purge points do not change the history of a seed.
  private var purges: SeededRandom
  private let names: [(name: KeyName, policy: ConflictPolicy)]

  init(seed: UInt64, keys: Int = 10) {
    random = SeededRandom(seed: seed)
    purges = SeededRandom(seed: ~seed)
    upgrades = seed % 2 == 1
    let spaces: [(KeyspaceID, ConflictPolicy)] = [
      (KeyspaceID(1), .lastWriteWins), (KeyspaceID(2), .siblings), (Self.dropped, .lastWriteWins),
    ]
    names = spaces.flatMap { space in
      (0..<keys).map { (KeyName(space.0, Bytes("key \($0)")), space.1) }
    }
  }

  mutating func run(_ steps: Int) {
    for _ in 0..<steps { step() }
    for at in 0..<2 { endTurn(at) }
  }

  private mutating func step() {
    clock = clock.adding(milliseconds: random.below(400)).next
    let at = Int(random.below(2))
    switch random.below(40) {
    case 0..<18: write(at)
    case 18..<24: deliver()
    case 24..<29: exchange(from: at)
    case 29: append(.ceiling(clock), at)
    case 30: append(.hint(ReplicaID(rawValue: 9), [anyName(), anyName()]), at)
    case 31: append(.hintsDone(ReplicaID(rawValue: 8 + random.below(2)), [anyName()]), at)
    case 32: if random.chance(1, in: 4) { append(.dropHints(ReplicaID(rawValue: 8)), at) }
    case 33:
      if random.chance(1, in: 8) { for at in 0..<2 { append(.dropKeyspace(Self.dropped), at) } }
    case 34: raise(to: HybridTime(milliseconds: clock.milliseconds - random.below(3000)))
    case 35: if random.chance(1, in: 4) { fill(at) }
    default: endTurn(at)
    }
  }

  /// Replaces a replica with a new one, which copies the other replica's records in pieces.
  private mutating func fill(_ at: Int) {
    let other = holds[1 - at]
    append(.clear, at)
    for record in other.all {
      append(.merge([record], stableTime: other.stable), at)
      if random.chance(1, in: 8) { endTurn(at) }
    }
    append(.fence(other.fence), at)
    append(.commit(other.stable), at)
    if other.version > .first { append(.purge(other.purge), at) }
    append(.join(Epoch(1)), at)
  }

  private mutating func anyName() -> KeyName { names[Int(random.below(UInt64(names.count)))].name }

  mutating func append(_ entry: APEntry, _ at: Int) {
    holds[at].apply(entry)
    gathered[at].append(entry)
  }

  mutating func endTurn(_ at: Int) {
    guard !gathered[at].isEmpty else { return }
    logs[at].append(
      APEntries(sequence: UInt64(logs[at].count) + 1, entries: gathered[at]))
    gathered[at] = []
  }

  private mutating func write(_ at: Int) {
    let (name, policy) = names[Int(random.below(UInt64(names.count)))]
    let version = Version(time: clock, replica: ReplicaID(rawValue: UInt64(at) + 1))
    let isDeletion = random.chance(1, in: 3)
    let expiry =
      random.chance(1, in: 4) ? clock.adding(milliseconds: random.below(6000)) : HybridTime.zero
    let value = VersionedValue(
      version, isDeletion ? nil : Bytes("value \(clock.rawValue)"),
      expiry: isDeletion ? .zero : expiry)
    var record = APRecord(policy, live: [value])
    var stableTime = HybridTime.zero
    if policy == .siblings {
      record.live = isDeletion ? [] : [value]
      record.seen = SeenVersions(
        version.replica, after: HybridTime(clock.rawValue - 1), through: clock)
      if isDeletion || random.chance(1, in: 2) {
        let context = VersionContext(
          holds[at].records[name] ?? APRecord(policy), stableTime: holds[at].stable)
        record.seen.formUnion(context.claims)
        stableTime = context.stableTime
      }
    }
    let hints = random.chance(1, in: 5) ? [ReplicaID(rawValue: 8 + random.below(2))] : []
    let keyed = KeyedRecord(name, record)
    append(.update(keyed, stableTime: stableTime, hints: hints), at)
    let entry = APEntry.update(keyed, stableTime: stableTime, hints: [])
    late.append((entry, version, 1 - at))
  }

  /// Delivers a delayed update, unless it is at or below the write fence.
  private mutating func deliver() {
    guard !late.isEmpty else { return }
    let update = late.remove(at: Int(random.below(UInt64(late.count))))
    if update.version.time > holds[update.to].fence { append(update.entry, update.to) }
  }

  /// Sends some or all records of one replica to the other.
  private mutating func exchange(from: Int) {
    let some = holds[from].all.filter { _ in random.chance(1, in: 3) }
    feed(some, from: from)
  }

  private mutating func feed(_ records: [KeyedRecord], from: Int) {
    // A replica that learns of a higher stable time adopts it first.
    if holds[from].stable > holds[1 - from].stable {
      append(.commit(holds[from].stable), 1 - from)
    }
    append(.merge(records, stableTime: holds[from].stable), 1 - from)
  }

  /// Runs a complete anti-entropy round. One replica may learn of its end later.
  mutating func raise(to through: HybridTime, wallTime: HybridTime? = nil) {
    let through = through.wholeSecond
    guard through > committed else { return }
    committed = through
    for at in 0..<2 { append(.fence(through), at) }
    for at in 0..<2 { feed(holds[at].all, from: at) }
    // Some commits have no purge point, and the wall time of the others does not always rise.
    if holds[0].version > .first, wallTime != nil || purges.chance(2, in: 3) {
      let time = wallTime ?? HybridTime(milliseconds: clock.milliseconds - purges.below(20_000))
      for at in 0..<2 { append(.purge(PurgePoints(stable: through, wallTime: time)), at) }
    }
    let first = Int(random.below(2))
    append(.commit(through), first)
    let isUpgrade = upgrades && holds[0].version == .first
    if random.chance(2, in: 3) || isUpgrade { append(.commit(through), 1 - first) }
    for at in 0..<2 where isUpgrade { append(.version(.second), at) }
  }

  /// Makes the replicas converge and purge everything that they no longer need.
  mutating func settle() {
    clock = clock.adding(milliseconds: 20_000)
    raise(to: clock, wallTime: clock)
    for at in 0..<2 {
      append(.commit(committed), at)
      append(.dropHints(ReplicaID(rawValue: 8)), at)
      append(.dropHints(ReplicaID(rawValue: 9)), at)
      endTurn(at)
    }
  }
}
