import KVBase
import KVLeaderless

/// Checks that a write to a `siblings` keyspace supersedes only the versions that its client had
/// read.
///
/// The check relies on the clients' observations alone. The causal metadata in the records proves
/// nothing here, because wrong metadata is the very bug to be detected.
struct SiblingChecks {
  /// The acknowledged writes to a key at one point in time.
  struct Known {
    /// Versions of the acknowledged puts without a TTL.
    fileprivate(set) var acknowledged: Set<Version> = []
    /// For each version, the number of acknowledged writes that superseded it. Used only for
    /// lookups, so dictionary order cannot affect a run.
    fileprivate var superseded: [Version: Int] = [:]

    /// Forgets a write at level `one` that was lost with the disks that held it. `shown` lists the
    /// versions that the write had superseded.
    mutating func lose(_ version: Version, shown: [Version]) {
      acknowledged.remove(version)
      for old in shown { superseded[old]? -= 1 }
    }
  }

  /// The acknowledged writes to each key. Used only for lookups, so dictionary order cannot affect
  /// a run.
  private var known: [KeyName: Known] = [:]
  /// For each key, the versions that may be superseded because a client read them and then started
  /// a write.
  private var maybeGone: [KeyName: Set<Version>] = [:]

  func known(of key: KeyName) -> Known { known[key] ?? Known() }

  /// Records the start of a write whose client had read the versions `shown`.
  mutating func begins(_ key: KeyName, shown: [Version]) {
    guard !shown.isEmpty else { return }
    maybeGone[key, default: []].formUnion(shown)
  }

  /// Records an acknowledged write. `version` is `nil` for a deletion or a value that will expire.
  mutating func acknowledged(_ key: KeyName, _ version: Version?, shown: [Version]) {
    if let version { known[key, default: Known()].acknowledged.insert(version) }
    for old in shown { known[key, default: Known()].superseded[old, default: 0] += 1 }
  }

  /// Checks a key's live versions. `known` holds the writes that were acknowledged before these
  /// versions were read. Returns one message for each lost or resurrected sibling.
  func check(_ live: [Version], of key: KeyName, after known: Known) -> [String] {
    let there = Set(live)
    let lost = known.acknowledged.subtracting(there).subtracting(maybeGone[key] ?? []).sorted()
    let back = live.filter { known.superseded[$0, default: 0] > 0 }
    return lost.map {
      "acknowledged sibling \($0) of key \(key.key) is missing, although no write superseded it"
    }
      + back.map { "superseded sibling \($0) of key \(key.key) has reappeared" }
  }
}
