package import KVBase

/// A command on all keys of a database.
package enum DatabaseCommand: Sendable {
  /// `count` is positive. `matchesStrings` is false if `TYPE` names another data type.
  case scan(cursor: UInt64, pattern: GlobPattern?, count: Int, matchesStrings: Bool)
  case keys(GlobPattern)
  case size
  case randomKey
  case flush
  case flushAll
}
