/// Checks locks with fencing tokens.
///
/// An `acquire` has its token in `result`, and a `release` may have it there too. A guarded `write`
/// has the token it used in `result`. Each key is a separate lock, and the writes that the lock
/// guards use the same key. The rules are:
///
/// - No token is issued twice, and an acquire that starts after another has ended gets a higher
///   token. This rule is skipped for locks without tokens.
/// - A process holds the lock from the end of its acquire to the start of its release. An acquire
///   by another process that starts and ends in that interval is a violation, unless the holder's
///   lease had expired when that acquire ended. The lease counts from the start of the holder's
///   acquire.
/// - A guarded write must be refused if a write with a higher token was acknowledged before it
///   started.
///
/// A release with an unknown outcome may take effect at any later time. If it has no token, it may
/// free a lock that the same process acquires later. After such a release, the process is therefore
/// never assumed to hold the lock.
enum LockModel {
  static let name = "locks with fencing"
  private static let method = "order of the tokens"

  private struct Use {
    var source: Int
    var process: Int
    var start: UInt64
    var end: UInt64
    var token: Int64?
  }

  /// The times at which one process may have released the lock.
  private struct Releases {
    var starts: [UInt64] = []
    /// Start time of the earliest release that has no token and an unknown outcome.
    var firstUnknown = UInt64.max
  }

  static func check(_ history: [HistoryOperation], leaseNanoseconds: UInt64?) -> Verdict {
    let isUsed = history.contains {
      $0.outcome == .ok && ($0.kind == .acquire || $0.kind == .write && $0.result != nil)
    }
    guard isUsed || history.contains(where: { !isOfLocks($0) }) else {
      return Verdict(
        name, .invalid, method: method, text: "No acquire succeeded, so nothing was checked.")
    }
    return ModelOutcome.verdict(name, history) { _, positions in
      decide(history, positions.map { Int($0) }, leaseNanoseconds)
    }
  }

  private static func isOfLocks(_ operation: HistoryOperation) -> Bool {
    switch operation.kind {
    case .acquire, .release, .write, .read: true
    default: false
    }
  }

  private static func decide(
    _ history: [HistoryOperation], _ positions: [Int], _ lease: UInt64?
  ) -> ModelOutcome {
    var acquires: [Use] = []
    var writes: [Use] = []
    var releases: [Int: Releases] = [:]
    for position in positions {
      let operation = history[position]
      switch operation.kind {
      case .release:
        guard operation.mayHaveHappened else { continue }
        let start = operation.startNanoseconds
        releases[operation.process, default: Releases()].starts.append(start)
        if operation.outcome == .unknown, operation.result == nil {
          let known = releases[operation.process]?.firstUnknown ?? UInt64.max
          releases[operation.process]?.firstUnknown = min(known, start)
        }
      case .acquire, .write:
        guard operation.outcome == .ok else { continue }
        let token = operation.result?.integer
        if token == nil {
          if operation.kind == .write { continue }
          if operation.result != nil {
            return .invalid("an acquire returned a non-numeric token: \(operation.citation)")
          }
        }
        let use = Use(
          source: position, process: operation.process, start: operation.startNanoseconds,
          end: operation.endNanoseconds ?? UInt64.max, token: token)
        if operation.kind == .acquire { acquires.append(use) } else { writes.append(use) }
      case .read: continue
      default: return .invalid("operation not supported by this model: \(operation.citation)")
      }
    }
    for process in Array(releases.keys) { releases[process]?.starts.sort() }
    let fenced = acquires.filter { $0.token != nil }
    return duplicateToken(fenced) ?? order(fenced) ?? exclusion(acquires, releases, lease)
      ?? fencing(writes) ?? .passed(method: method)
  }

  private static func duplicateToken(_ acquires: [Use]) -> ModelOutcome? {
    var known: [Int64: Int] = [:]
    for acquire in acquires {
      guard let token = acquire.token else { continue }
      if let other = known.updateValue(acquire.source, forKey: token) {
        return .violated(
          "token \(token) was issued twice", [other, acquire.source],
          method: method)
      }
    }
    return nil
  }

  /// Finds an operation that started after another operation with a higher token had ended.
  private static func tokenInversion(
    _ uses: [Use]
  ) -> (positions: [Int], earlier: Int64, later: Int64)? {
    let started = uses.sorted { ($0.start, $0.source) < ($1.start, $1.source) }
    let ended = uses.sorted { ($0.end, $0.source) < ($1.end, $1.source) }
    var next = 0
    var highest: Use?
    for use in started {
      while next < ended.count && ended[next].end < use.start {
        if (ended[next].token ?? Int64.min) > (highest?.token ?? Int64.min) {
          highest = ended[next]
        }
        next += 1
      }
      if let highest, let earlier = highest.token, let later = use.token, earlier > later {
        return ([highest.source, use.source], earlier, later)
      }
    }
    return nil
  }

  private static func order(_ acquires: [Use]) -> ModelOutcome? {
    tokenInversion(acquires).map {
      .violated(
        "an acquire received token \($0.later), but an earlier acquire had received the higher "
          + "token \($0.earlier)",
        $0.positions, method: method)
    }
  }

  private static func fencing(_ writes: [Use]) -> ModelOutcome? {
    tokenInversion(writes).map {
      .violated(
        "a write with stale token \($0.later) was accepted after a write with the higher token "
          + "\($0.earlier)",
        $0.positions, method: method)
    }
  }

  /// Checks mutual exclusion: no acquire may lie entirely within an interval in which another
  /// process holds the lock. Acquires are visited by start time. Among the other processes' earlier
  /// intervals, only the one that ends last needs to be compared.
  private static func exclusion(
    _ acquires: [Use], _ releases: [Int: Releases], _ lease: UInt64?
  ) -> ModelOutcome? {
    struct Span {
      var holder: Use
      var from: UInt64
      var to: UInt64
    }
    let spans = acquires.map { acquire in
      let own = releases[acquire.process] ?? Releases()
      // Find the release that ends this hold of the lock. A release that starts during the acquire
      // may belong to an earlier hold, but could take effect late. To be safe, it counts as ending
      // this hold.
      let first = own.starts.countSorted { $0 < acquire.start }
      let isDoubtful = own.firstUnknown < acquire.start
      let release = isDoubtful ? 0 : first < own.starts.count ? own.starts[first] : UInt64.max
      let lost = lease.map { acquire.start.addingReportingOverflow($0) }
      let limit = lost.map { $0.overflow ? UInt64.max : $0.partialValue } ?? UInt64.max
      return Span(holder: acquire, from: acquire.end, to: min(release, limit))
    }.sorted { ($0.from, $0.holder.source) < ($1.from, $1.holder.source) }
    let started = acquires.sorted { ($0.start, $0.source) < ($1.start, $1.source) }
    var next = 0
    /// The two lock-holding intervals that end last, from different processes. At least one of the
    /// two belongs to a process other than the acquiring one.
    var furthest: [Span] = []
    for acquire in started {
      while next < spans.count && spans[next].from < acquire.start {
        if let same = furthest.firstIndex(where: { $0.holder.process == spans[next].holder.process }
        ) {
          if spans[next].to > furthest[same].to { furthest[same] = spans[next] }
        } else {
          furthest.append(spans[next])
        }
        furthest.sort { $0.to > $1.to }
        if furthest.count > 2 { furthest.removeLast() }
        next += 1
      }
      if let held = furthest.first(where: {
        $0.holder.process != acquire.process && $0.to > acquire.end
      }) {
        return .violated(
          "process \(acquire.process) acquired the lock while process "
            + "\(held.holder.process) held it",
          [held.holder.source, acquire.source], method: method)
      }
    }
    return nil
  }
}
