internal import JepsenCluster
internal import JepsenHistory
internal import KVBase

/// A workload of writes and `session` reads. Each process must read its own writes and must never
/// observe an older state than it has seen before.
struct SessionWorkload: Workload {
  private let keys: Int
  /// The consistency level of writes to an ap keyspace. `nil` for a cp keyspace.
  private let level: QuorumLevel?

  init(keys: Int, level: QuorumLevel? = nil) {
    self.keys = keys
    self.level = level
  }

  var hotKey: String { "session-0" }
  var checks: [Check] {
    [
      .readYourWrites, .monotonicReads, .sessionOrder,
      level == .one ? .overriddenWrites : .noLostWrites,
    ]
  }
  var kinds: [HistoryOperation.Kind] { [.read, .write] }

  func step(_ caller: Caller) async {
    let key = "session-\(caller.random.below(UInt64(keys)))"
    if caller.random.chance(2, in: 5) { await caller.writeUnique(key) }
    await caller.read(key, .session)
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for number in 0..<keys { await caller.retryRead { await caller.read("session-\(number)") } }
  }
}

/// A workload of writes and `stale` reads that measures how out of date the reads are.
struct StaleWorkload: Workload {
  private let keys: Int
  /// The consistency level of writes to an ap keyspace. `nil` for a cp keyspace.
  private let level: QuorumLevel?

  init(keys: Int, level: QuorumLevel? = nil) {
    self.keys = keys
    self.level = level
  }

  var hotKey: String { "stale-0" }
  var checks: [Check] { [.staleness, level == .one ? .overriddenWrites : .noLostWrites] }
  var kinds: [HistoryOperation.Kind] { [.read, .write] }

  func step(_ caller: Caller) async {
    let key = "stale-\(caller.random.below(UInt64(keys)))"
    if caller.random.chance(2, in: 5) {
      await caller.writeUnique(key)
    } else {
      await caller.read(key, .stale)
    }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for number in 0..<keys { await caller.retryRead { await caller.read("stale-\(number)") } }
  }
}

/// A workload of writes and `stale` reads with a maximum age of one second. The check allows a
/// small margin because a node's clock may run slightly slower than the harness's clock.
struct MaximumAgeWorkload: Workload {
  private static let limit = Duration.seconds(1)
  private static let clockMargin = Duration.milliseconds(10)

  private let keys: Int

  init(keys: Int) { self.keys = keys }

  var hotKey: String { "age-0" }
  var checks: [Check] { [.maximumAge(Self.limit + Self.clockMargin), .noLostWrites] }
  var kinds: [HistoryOperation.Kind] { [.read, .write] }

  func step(_ caller: Caller) async {
    let key = "age-\(caller.random.below(UInt64(keys)))"
    if caller.random.chance(2, in: 5) {
      await caller.writeUnique(key)
    } else {
      await caller.read(key, .staleWithin(Self.limit))
    }
  }

  func finish(_ caller: Caller, _ history: [HistoryOperation]) async {
    for number in 0..<keys { await caller.retryRead { await caller.read("age-\(number)") } }
  }
}
