package import KVBase

/// The key of the row that stores one member of a set: the set's key, a zero byte, and the member.
///
/// A row has siblings with empty values, one for each addition that no later write has seen. A
/// write's cost thus does not depend on the size of the set. Only the set's key determines the
/// partition. It has no zero byte, so rows sort by set, and a range or a prefix of keys selects
/// the rows of exactly those sets.
package enum SetRow {
  /// The caller must have checked `problem(withSet:memberBytes:)`.
  package static func key(of member: Bytes, in set: Bytes) -> Bytes {
    var writer = ByteWriter(capacity: set.count + 1 + member.count)
    writer.append(raw: set)
    writer.append(UInt8(0))
    writer.append(raw: member)
    return writer.take()
  }

  /// The prefix of all rows of a set.
  package static func prefix(of set: Bytes) -> Bytes { key(of: Bytes(), in: set) }

  /// Returns `nil` if `row` is not the key of a row.
  package static func parts(of row: Bytes) -> (set: Bytes, member: Bytes)? {
    guard let end: Int = row.firstIndex(of: 0), end > 0 else { return nil }
    return (row[0..<end], row[end + 1..<row.count])
  }

  /// An error message if `set` cannot be the key of a set with a member of this size, and otherwise
  /// `nil`. A request with several members checks all of them first, so bad input changes nothing.
  package static func problem(withSet set: Bytes, memberBytes: Int = 0) -> String? {
    guard set.count + memberBytes < Limits.keyBytes else {
      return "key or member too long: they have \(set.count + memberBytes) bytes together (limit"
        + " \(Limits.keyBytes - 1))"
    }
    guard set.isEmpty || set.firstIndex(of: 0) != nil else { return nil }
    return "invalid key: the key of a set must not be empty or contain a zero byte"
  }
}

extension ConflictPolicy {
  /// The part of a stored key that determines its partition. All rows of a set share one.
  package func routingKey(of key: Bytes) -> Bytes {
    self == .set ? SetRow.parts(of: key)?.set ?? key : key
  }
}
