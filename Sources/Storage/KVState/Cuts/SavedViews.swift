package import KVBase
internal import KVCommand

/// The claims and saved views of one apply thread's groups. They exist only in memory.
///
/// Above `limit`, the user with the most views loses those whose claims end first. That user's
/// views form two sets: those that a later request has used, and the others. Only the larger set
/// loses views. Abandoned first pages therefore cannot displace a slow scan, and the tokens of
/// finished scans cannot displace a new one.
package final class SavedViews {
  package var limit = StateLimits.savedViews
  /// The sum of the views' weights.
  package private(set) var count = 0
  private var groups = GroupSlots<[KeyspaceViews]>()
  private var nextExpiry = Instant.zero

  var hasClaims: Bool { !groups.groups.isEmpty }

  /// Runs `body` on the views of a keyspace, and then enforces the limit.
  func change<Value>(
    _ keyspace: KeyspaceID, of group: GroupID,
    _ body: (KeyspaceViews) throws(StorageError) -> Value
  ) throws(StorageError) -> Value {
    let views = find(keyspace, of: group)
    count -= views.weight
    defer {
      count += views.weight
      while count > limit { evict() }
    }
    return try body(views)
  }

  private func find(_ keyspace: KeyspaceID, of group: GroupID) -> KeyspaceViews {
    if let found = groups[group]?.first(where: { $0.keyspace == keyspace }) { return found }
    let new = KeyspaceViews(keyspace)
    groups.set(group, to: (groups[group] ?? []) + [new])
    return new
  }

  func keyspaces(of group: GroupID) -> [KeyspaceViews] { groups[group] ?? [] }

  private var all: [KeyspaceViews] { groups.groups.indices.flatMap { groups[slot: $0] } }

  /// Takes an eighth of the candidates, so that a flood of claims rarely needs a sort.
  private func evict() {
    let views = all.flatMap(\.saved)
    let user = Self.heaviestUser(of: views)
    var used: [(view: SavedView, until: Instant)] = []
    var unused = used
    for view in views {
      let claims = view.claims.filter { $0.user == user }
      guard let until = claims.map(\.until).max() else { continue }
      if claims.contains(where: \.wasUsed) {
        used.append((view, until))
      } else {
        unused.append((view, until))
      }
    }
    let candidates = (used.count > unused.count ? used : unused).sorted { $0.until < $1.until }
    for (view, _) in candidates.prefix(candidates.count / 8 + 1) {
      view.claims.removeAll { $0.user == user }
    }
    retain { _, views in
      views.saved.removeAll { $0.claims.isEmpty }
      return true
    }
  }

  private static func heaviestUser(of views: [SavedView]) -> UInt32 {
    // Used only for lookups, never iterated.
    var held: [UInt32: (weight: Int, lastView: Int)] = [:]
    var heaviest: (user: UInt32, weight: Int) = (0, 0)
    for (at, view) in views.enumerated() {
      for claim in view.claims where held[claim.user]?.lastView != at {
        let weight = (held[claim.user]?.weight ?? 0) + view.weight
        held[claim.user] = (weight, at)
        if weight > heaviest.weight { heaviest = (claim.user, weight) }
      }
    }
    return heaviest.user
  }

  /// Keeps the keyspaces for which `isKept` returns true, and counts their views again.
  func retain(where isKept: (GroupID, KeyspaceViews) -> Bool) {
    count = 0
    for group in groups.groups {
      let kept = keyspaces(of: group).filter { isKept(group, $0) }
      if kept.isEmpty { groups.remove(group) } else { groups.set(group, to: kept) }
      count += kept.reduce(0) { $0 + $1.weight }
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
