package import KVBase
package import KVCommand
internal import KVLeaderless

/// The requests that each conflict policy supports. Clients and nodes both check them. Each method
/// returns an error message, or `nil` if the request is supported.
extension ConflictPolicy {
  private static let needsMember: String =
    "a set keyspace has no plain values: add, remove or list the members of a set instead"
    + " (in kvctl, with 'kvctl set')"

  package func problem(
    with mutation: KeyMutation, of key: Bytes, hasContext: Bool, hasTimeToLive: Bool
  ) -> String? {
    guard isMergeable else { return mutation.problemWithoutConsensus }
    if hasContext { return "a \(name) keyspace merges its writes itself, and accepts no context" }
    switch mutation {
    case _ where self == .set && SetRow.parts(of: key) == nil: return Self.needsMember
    case .put(let put) where self == .set && !put.value.isEmpty: return Self.needsMember
    case .put where self == .counter, .append where self == .counter:
      return "a counter keyspace does not support \(mutation.name), because concurrent increments"
        + " would be lost: add to the counter (in kvctl, with 'kvctl incr'), or delete it"
    case .add(let add) where self == .counter:
      if hasTimeToLive {
        return "a counter in an ap keyspace has no time to live; use a cp keyspace"
      }
      guard add.minimum != .min || add.maximum != .max else { return nil }
      return "a counter in an ap keyspace has no bounds, because no replica sees all increments;"
        + " use a cp keyspace"
    default: return mutation.problemWithoutConsensus
    }
  }

  package func problem(reading key: Bytes, at level: Consistency?) -> String? {
    if self == .set, SetRow.parts(of: key) == nil { return Self.needsMember }
    guard self == .counter, level == .session else { return nil }
    return "a counter keyspace does not support the level session, because a session token tracks"
      + " only one write of a key; use quorum, one or all"
  }
}
