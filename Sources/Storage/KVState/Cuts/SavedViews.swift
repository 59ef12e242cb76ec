package import KVBase
internal import KVCommand

/// The claims and saved views of one apply thread's groups. They exist only in memory.
///
/// Above `limit`, the user with the most views loses some: first those that no reader has come back
/// for, and among them those whose claims end first.
package final class SavedViews<View: StateView> {
  package var limit = StateLimits.savedViews
  package private(set) var count = 0
  private var groups = GroupSlots<[KeyspaceViews<View>]>()
  private var nextExpiry = Instant.zero

  var hasClaims: Bool { !groups.groups.isEmpty }

  /// Runs `body` on the views of a keyspace, and then enforces the limit.
  func change<Value>(
    _ keyspace: KeyspaceID, of group: GroupID,
    _ body: (KeyspaceViews<View>) throws(StorageError) -> Value
  ) throws(StorageError) -> Value {
    let views = find(keyspace, of: group)
    count -= views.saved.count
    defer {
      count += views.saved.count
      while count > limit { evict() }
    }
    return try body(views)
  }

  private func find(_ keyspace: KeyspaceID, of group: GroupID) -> KeyspaceViews<View> {
    if let found = groups[group]?.first(where: { $0.keyspace == keyspace }) { return found }
    let new = KeyspaceViews<View>(keyspace)
    groups.set(group, to: (groups[group] ?? []) + [new])
    return new
  }

  func keyspaces(of group: GroupID) -> [KeyspaceViews<View>] { groups[group] ?? [] }

  private var all: [KeyspaceViews<View>] { groups.groups.indices.flatMap { groups[slot: $0] } }

  /// Takes an eighth of one user's views, so that a flood of claims rarely needs a sort.
  private func evict() {
    let views = all.flatMap(\.saved)
    // Used only for lookups, never iterated.
    var held: [UInt32: Int] = [:]
    var heaviest: (user: UInt32, claims: Int) = (0, 0)
    for claim in views.lazy.flatMap(\.claims) {
      held[claim.user, default: 0] += 1
      if let claims = held[claim.user], claims > heaviest.claims { heaviest = (claim.user, claims) }
    }
    let ranked = views.compactMap { view in
      let ends = view.claims.filter { $0.user == heaviest.user }.map(\.until)
      return ends.max().map { (view: view, rank: (view.wasUsed ? 1 : 0, $0)) }
    }.sorted { $0.rank < $1.rank }
    for (view, _) in ranked.prefix(ranked.count / 8 + 1) {
      view.claims.removeAll { $0.user == heaviest.user }
    }
    retain { _, views in
      views.saved.removeAll { $0.claims.isEmpty }
      return true
    }
  }

  /// Keeps the keyspaces for which `isKept` returns true, and counts their views again.
  func retain(where isKept: (GroupID, KeyspaceViews<View>) -> Bool) {
    count = 0
    for group in groups.groups {
      let kept = keyspaces(of: group).filter { isKept(group, $0) }
      if kept.isEmpty { groups.remove(group) } else { groups.set(group, to: kept) }
      count += kept.reduce(0) { $0 + $1.saved.count }
    }
  }

  /// `freeBytes` is the free space of the store's disk.
  package func expire(now: Instant, freeBytes: @autoclosure () -> UInt64) {
    guard hasClaims, now >= nextExpiry else { return }
    nextExpiry = now + .milliseconds(250)
    let free = freeBytes()
    retain { $1.expire(now: now, freeBytes: free) }
  }

  package func removeAll() { retain { _, _ in false } }
}
