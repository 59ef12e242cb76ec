internal import KVBase

/// Computes the time fields of a leader's entries. See Sources/Base/KVBase/README.md.
///
/// Each entry carries the monotonic time since the leader's previous entry, and the first entry of
/// a term carries none. A leader appends its first entry after it has received all earlier entries
/// of its log. The intervals of a log's entries therefore never overlap, and their sum cannot grow
/// faster than real time, apart from clock drift.
///
/// At cluster version 1, log time also serves as elapsed time and wall time, and stands still while
/// it is ahead of the leader's clock. Elapsed time counts from the entry for version 2.
struct EntryClock: Sendable {
  /// The highest entry timestamp ("log time") that this replica has seen, in milliseconds. New
  /// entries are never stamped earlier.
  private(set) var logTime: UInt64
  /// The group's applied version. Builds of the first version cannot decode the optional fields.
  private var version: ClusterVersion
  /// The instant up to which this leader's entries account for the time.
  private var countedThrough = Instant.zero
  /// The sum of the deltas in this leader's entries.
  private var stampedInTerm: UInt64 = 0
  /// The start of the current interval that no delta includes.
  private var pausedAt: Instant?

  init(logTime: UInt64, version: ClusterVersion) {
    self.logTime = logTime
    self.version = version
  }

  /// The most bytes that `stamp` adds to an entry's encoding.
  var largestFieldBytes: Int { version.rules.countsElapsedTime ? 12 : 0 }

  mutating func note(logTime: UInt64, version: ClusterVersion = .first) {
    self.logTime = max(self.logTime, logTime)
    self.version = max(self.version, version)
  }

  mutating func setPaused(_ isPaused: Bool, now: Instant) {
    if let pausedAt, now > pausedAt { countedThrough = countedThrough + (now - pausedAt) }
    pausedAt = isPaused ? now : nil
  }

  /// The sum of the deltas in this leader's entries, including one that is stamped at `now`.
  func millisecondsInTerm(at now: Instant) -> UInt64 {
    let uncounted = max(pausedAt ?? now, countedThrough) - countedThrough
    return stampedInTerm + min(uncounted.milliseconds, UInt64(UInt32.max))
  }

  mutating func leadershipBegan(now: Instant) {
    stampedInTerm = 0
    if pausedAt != nil { pausedAt = now }
    if RaftFault.elapsedCountedTwice.isPlanted { return }
    countedThrough = now
  }

  /// Sets the time fields of a new entry. `wallMilliseconds` is 0 if the entry ignores that clock.
  mutating func stamp(_ entry: inout LogEntry, wallMilliseconds: UInt64, now: Instant) {
    let before = countedThrough.nanoseconds
    // The fraction of a millisecond is left for the next entry.
    let delta = (max(before, (pausedAt ?? now).nanoseconds) - before) / 1_000_000
    countedThrough = countedThrough + .milliseconds(delta)
    if version.rules.countsElapsedTime {
      entry.elapsedDelta = UInt32(clamping: delta)
      stampedInTerm += UInt64(entry.elapsedDelta)
      // Log time that is ahead of the wall clock must keep moving, or the session cutoff and the
      // saga cutoff would reach it and leave no creation time for new IDs. It moves at half speed,
      // so that the wall clock catches up.
      let half = countedThrough.nanoseconds / 2_000_000 - before / 2_000_000
      logTime += min(half, .max - logTime)
    }
    logTime = max(logTime, wallMilliseconds)
    entry.logTimeMilliseconds = logTime
    let lead = logTime - wallMilliseconds
    if version.rules.countsElapsedTime, wallMilliseconds > 0,
      lead >= LogEntry.smallestLeadMilliseconds
    {
      entry.logTimeLead = lead
    }
  }
}
