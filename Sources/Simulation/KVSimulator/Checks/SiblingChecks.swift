import KVBase
import KVQuorum

/// What becomes of the values of a `siblings` keyspace, judged by what clients saw. A write may
/// supersede what its client was shown, and nothing else; what the records say of themselves proves
/// nothing here, since a wrong claim is such a record.
struct SiblingChecks {
  /// What is known of a key at some time.
  struct Known {
    /// Puts that were acknowledged.
    fileprivate(set) var acknowledged: Set<Version> = []
    /// By how many acknowledged writes a version was superseded; for look-up only.
    fileprivate var superseded: [Version: Int] = [:]

    /// A write at level `one` went with the only disk that had it.
    mutating func lose(_ version: Version, shown: [Version]) {
      acknowledged.remove(version)
      for old in shown { superseded[old]? -= 1 }
    }
  }

  /// For look-up only.
  private var known: [KeyName: Known] = [:]
  /// What writes that were begun may have superseded.
  private var maybeGone: [KeyName: Set<Version>] = [:]

  func known(of key: KeyName) -> Known { known[key] ?? Known() }

  /// A write begins whose client was shown these.
  mutating func begins(_ key: KeyName, shown: [Version]) {
    guard !shown.isEmpty else { return }
    maybeGone[key, default: []].formUnion(shown)
  }

  /// `version`: of a put; `nil`: a deletion.
  mutating func acknowledged(_ key: KeyName, _ version: Version?, shown: [Version]) {
    if let version { known[key, default: Known()].acknowledged.insert(version) }
    for old in shown { known[key, default: Known()].superseded[old, default: 0] += 1 }
  }

  /// What is wrong with what is there now, when at least `known` had happened before: sentences.
  func judge(_ live: [Version], of key: KeyName, after known: Known) -> [String] {
    let there = Set(live)
    let lost = known.acknowledged.subtracting(there).subtracting(maybeGone[key] ?? []).sorted()
    let back = live.filter { known.superseded[$0, default: 0] > 0 }
    return lost.map {
      "\($0) of \(key.key) was acknowledged, and is gone; no client had seen it that wrote since"
    }
      + back.map { "\($0) of \(key.key) is there again, and was superseded" }
  }
}
