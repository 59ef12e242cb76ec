import KVBase
internal import KVCommand
import KVState

/// Checks that a group's elapsed time is equal on all replicas, never decreases, and never runs
/// faster than real time, apart from clock drift.
struct ElapsedTimeChecks: Sendable {
  private struct Group {
    /// The elapsed time at each applied index.
    var elapsed: [LogIndex: UInt64] = [:]
    /// The true time of each term's election, in nanoseconds.
    var elections: [Term: UInt64] = [:]
    var lastIndex = LogIndex.zero
    /// The least difference between elapsed time and the fastest clock at any election, in
    /// nanoseconds. No later entry may exceed it.
    var greatestOffset = Int64.max
  }

  private var groups: [GroupID: Group] = [:]
  private let clockBoundPartsPerMillion: UInt64

  init(clockBoundPartsPerMillion: Int) {
    self.clockBoundPartsPerMillion = UInt64(clockBoundPartsPerMillion)
  }

  mutating func elected(in group: GroupID, term: Term, at time: UInt64) {
    guard groups[group]?.elections[term] == nil else { return }
    groups[group, default: Group()].elections[term] = time
  }

  private static func isRestore(_ entry: LogEntry) -> Bool {
    guard entry.kind == .command, case .restore? = try? Command(decoding: entry.payload).body
    else { return false }
    return true
  }

  /// Checks the entries that a replica has applied. Returns the first problem.
  mutating func problem(
    applying entries: [LogEntry], _ result: ApplyResult, at time: UInt64,
    allowsRestores: Bool = false
  ) -> String? {
    var group = groups.removeValue(forKey: result.group) ?? Group()
    defer { groups[result.group] = group }
    let added = entries.reduce(0) { $0 + UInt64($1.elapsedDelta) }
    guard let first = entries.first else { return nil }
    // A restored group jumps to the backup's elapsed time.
    if allowsRestores, entries.contains(where: Self.isRestore) {
      if result.index > group.lastIndex { group.greatestOffset = .max }
      group.lastIndex = max(group.lastIndex, result.index)
      return nil
    }
    let before = group.elapsed[first.index.previous]
    guard result.elapsedMilliseconds >= added,
      before == nil || before == result.elapsedMilliseconds - added
    else {
      return "the elapsed time of \(result.group) is \(result.elapsedMilliseconds) ms at entry "
        + "\(result.index), but it was \(before ?? 0) ms before entry \(first.index), and the "
        + "entries since then add \(added) ms"
    }
    var elapsed = result.elapsedMilliseconds - added
    for entry in entries {
      let previous = elapsed
      elapsed += UInt64(entry.elapsedDelta)
      guard entry.index > group.lastIndex else { continue }
      group.lastIndex = entry.index
      group.elapsed[entry.index] = elapsed
      if let election = group.elections.removeValue(forKey: entry.term) {
        group.greatestOffset = min(group.greatestOffset, offset(previous, at: election))
      }
      guard offset(elapsed, at: time) > group.greatestOffset else { continue }
      return "the elapsed time of \(result.group) ran faster than real time: at entry "
        + "\(entry.index), it is \(offset(elapsed, at: time) - group.greatestOffset) ns ahead"
    }
    return nil
  }

  private func offset(_ elapsedMilliseconds: UInt64, at time: UInt64) -> Int64 {
    let fastestClock = time + time / 1_000 * clockBoundPartsPerMillion / 1_000
    return Int64(elapsedMilliseconds * 1_000_000) - Int64(fastestClock)
  }
}
