package import KVBase

/// The last version that a replica gave on each key of `siblings` keyspaces. An update claims what
/// the replica gave on the key before as a whole interval (`SeenVersions`), and what lies in the
/// interval counts as superseded: so it must begin no earlier than the last version given on that
/// key, which the client may not have seen.
///
/// Bounded by `Limits.givenVersions`: it remembers the keys written last, in two generations. When
/// the younger one is full, the older one is forgotten; claims then begin no earlier than what was.
///
/// Keys are known by a hash. Where two have the same one, each counts as written when the other
/// was: its next claim begins later than it could, which is safe.
package struct GivenVersions: Sendable {
  private var younger: [UInt64: HybridTime] = [:]
  private var older: [UInt64: HybridTime] = [:]
  /// The latest time given on any key that is in `older`.
  private var olderThrough: HybridTime
  /// What was given later is known by key.
  private var since: HybridTime

  /// `since`: the node's clock when the replica is opened, above all that was given in earlier
  /// runs.
  package init(since: HybridTime) {
    self.since = since
    olderThrough = since
  }

  /// Remembers that `time` is given on a key, and answers where the claim of that update begins: it
  /// is `(answer, time]`. Times rise from call to call. `stable`: at or below it everything counts
  /// as seen in any case.
  package mutating func give(
    _ name: KeyName, _ time: HybridTime, stable: HybridTime
  ) -> HybridTime {
    let key = name.stableHash
    let last = younger[key] ?? older[key] ?? .zero
    younger[key] = time
    let start = max(last, since, stable)
    precondition(start < time, "\(time) given after \(start)")
    if younger.count >= Limits.givenVersions / 2 {
      since = olderThrough
      olderThrough = time
      older = younger
      younger = [:]
    }
    return start
  }
}
