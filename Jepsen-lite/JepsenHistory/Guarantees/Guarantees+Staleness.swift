internal import KVBase

extension Guarantees {
  /// Lower bounds on the staleness of reads.
  package struct Staleness: Hashable, Sendable {
    /// For each measured read, the number of writes that it missed although they were acknowledged
    /// before it started. Sorted in ascending order.
    package var versions: [Int]
    /// For each measured read, the nanoseconds from the first acknowledgement of a missed write to
    /// the start of the read; 0 if the read was not stale. Sorted in ascending order.
    package var times: [UInt64]
    /// Number of reads that returned a value before any write of that value had started.
    package var unwritten: Int

    /// The number of reads that missed a write.
    package var staleReads: Int { versions.count { $0 > 0 } }

    package init(versions: [Int], times: [UInt64], unwritten: Int) {
      self.versions = versions
      self.times = times
      self.unwritten = unwritten
    }
  }

  private struct ReadAge {
    var read: Int
    var old: KeyHistory.Write
    var versions = 0
    /// The first acknowledged write that overwrote `old`; `nil` if none was acknowledged before the
    /// read started.
    var replacedBy: KeyHistory.Write?
  }

  /// Measures the staleness of every register read.
  package func staleness() -> Staleness {
    var result = Staleness(versions: [], times: [], unwritten: 0)
    for key in keys where key.isRegister {
      let (ages, unwritten) = ages(key)
      result.unwritten += unwritten.count
      for age in ages {
        result.versions.append(age.versions)
        result.times.append(time(age))
      }
    }
    result.versions.sort()
    result.times.sort()
    return result
  }

  /// Checks that no read is more than `bound` acknowledged writes behind. With a bound of 0, no
  /// read may return a value that an acknowledged write had replaced before the read started.
  package func versionStaleness(bound: Int) -> Verdict {
    stalenessVerdict("k-staleness") { age in
      age.versions > bound
    } text: { staleness in
      let stale = staleness.staleReads
      return "\(stale) of \(staleness.versions.count) reads were stale; versions behind: "
        + "p50 \(staleness.versions.quantile(0.5) ?? 0), "
        + "p99 \(staleness.versions.quantile(0.99) ?? 0), "
        + "max \(staleness.versions.last ?? 0), allowed \(bound)"
    }
  }

  /// Checks that no read returns a value that was replaced more than `bound` nanoseconds before the
  /// read started.
  package func timeStaleness(boundNanoseconds bound: UInt64) -> Verdict {
    stalenessVerdict("time staleness") { age in
      time(age) > bound
    } text: { staleness in
      let stale = staleness.times.count { $0 > 0 }
      return "\(stale) of \(staleness.times.count) reads were stale; time since overwrite: "
        + "p50 \(TimeText.text(staleness.times.quantile(0.5) ?? 0)), "
        + "p99 \(TimeText.text(staleness.times.quantile(0.99) ?? 0)), "
        + "max \(TimeText.text(staleness.times.last ?? 0)), allowed \(TimeText.text(bound))"
    }
  }

  private func time(_ age: ReadAge) -> UInt64 {
    age.replacedBy.map { history[age.read].startNanoseconds - $0.end } ?? 0
  }

  private func stalenessVerdict(
    _ name: String, exceedsBound: (ReadAge) -> Bool, text: (Staleness) -> String
  ) -> Verdict {
    var findings = Findings()
    var staleness = Staleness(versions: [], times: [], unwritten: 0)
    for key in keys where key.isRegister {
      let (ages, unwritten) = ages(key)
      findings.examined += ages.count + unwritten.count
      staleness.unwritten += unwritten.count
      for read in unwritten { findings.violated(unwrittenWitness(key.key, read: read)) }
      for age in ages {
        staleness.versions.append(age.versions)
        staleness.times.append(time(age))
        if exceedsBound(age), let new = age.replacedBy {
          findings.violated(staleWitness(key.key, read: age.read, old: age.old, new: new))
        }
      }
    }
    staleness.versions.sort()
    staleness.times.sort()
    var sentence = text(staleness)
    if staleness.unwritten > 0 {
      sentence += "; \(staleness.unwritten) reads returned a value that had not been written"
    }
    guard findings.examined > 0 else {
      return Verdict(name, .invalid, method: "counting", text: "there were no reads to examine")
    }
    return Verdict(
      name, findings.violations > 0 ? .violated : .passed, method: "counting", text: sentence,
      witness: findings.witness)
  }

  /// Returns the staleness of each read of `key`, and separately the reads of values that had not
  /// been written.
  private func ages(_ key: KeyHistory) -> (ages: [ReadAge], unwritten: [Int]) {
    var ages: [ReadAge] = []
    var unwritten: [Int] = []
    for read in key.reads {
      let end = history[read].endNanoseconds ?? UInt64.max
      if let old = key.lastWrite(of: history[read].value, by: end) {
        ages.append(ReadAge(read: read, old: old))
      } else {
        unwritten.append(read)
      }
    }
    let byStart = key.acknowledged
    guard !byStart.isEmpty else { return (ages, unwritten) }
    // `firstEnd[i]` is the first write to end among `byStart[i...]`.
    var firstEnd = byStart
    for position in firstEnd.indices.dropLast().reversed()
    where firstEnd[position + 1].end < firstEnd[position].end {
      firstEnd[position] = firstEnd[position + 1]
    }
    let starts = byStart.map(\.start)
    let byEnd = byStart.indices.sorted { byStart[$0].end < byStart[$1].end }
    var ended = FenwickTree(byStart.count)
    var next = 0
    // Visit the reads by start time. The Fenwick tree `ended` tracks which writes had ended before
    // the current read started.
    for position in ages.indices {
      let start = history[ages[position].read].startNanoseconds
      while next < byEnd.count, byStart[byEnd[next]].end < start {
        ended.add(at: byEnd[next])
        next += 1
      }
      let newer = starts.countSorted { $0 <= ages[position].old.end }
      guard newer < starts.count else { continue }
      ages[position].versions = ended.total - ended.count(before: newer)
      if firstEnd[newer].end < start { ages[position].replacedBy = firstEnd[newer] }
    }
    return (ages, unwritten)
  }
}

/// A Fenwick tree (Fenwick, 1994) of counts. Incrementing one count and summing all counts before
/// an index both take logarithmic time.
struct FenwickTree {
  private var sums: [Int]
  private(set) var total = 0

  init(_ count: Int) { sums = Array(repeating: 0, count: count + 1) }

  mutating func add(at position: Int) {
    total += 1
    var node = position + 1
    while node < sums.count {
      sums[node] += 1
      node += node & -node
    }
  }

  func count(before position: Int) -> Int {
    var node = position
    var count = 0
    while node > 0 {
      count += sums[node]
      node -= node & -node
    }
    return count
  }
}
