package import KVBase
package import KVLeaderless

extension SetRow {
  /// An error message if the key or a member is invalid, and otherwise `nil`. A request with
  /// several members checks this first, so that bad input changes nothing.
  package static func problem(withSet set: Bytes, members: [Bytes]) -> String? {
    let bytes: Int = set.count + (members.map(\.count).max() ?? 0)
    guard bytes >= Limits.keyBytes else { return problem(withSet: set) }
    return "key or member too long: they have \(bytes) bytes together (limit"
      + " \(Limits.keyBytes - 1))"
  }
}
