internal import KVCommand

/// The position of a `HistoryWatcher`, from which another one can resume.
package struct HistoryCursor: Hashable, Sendable {
  /// A digest of the keyspace ID and the key range.
  var scope: UInt64
  /// The first revision that can have undelivered events, and the number of its delivered ones.
  var revision: Revision
  var delivered: Int64 = 0
  /// A revision that the keyspace had reached. A keyspace below it has lost its history.
  var reached: Revision

  /// `r`, then the fields and a checksum. They are in hexadecimal, and separated by dots.
  package var text: String {
    let numbers = [scope, UInt64(revision.rawValue), UInt64(delivered), UInt64(reached.rawValue)]
    let text = "r" + numbers.map { String($0, radix: 16) }.joined(separator: ".")
    return text + "." + WatchCursor.checksum(text)
  }
}

extension HistoryCursor {
  /// Returns `nil` unless `text` is the text of a cursor.
  package init?(text: String) {
    let all = text.dropFirst().split(separator: ".").compactMap { UInt64($0, radix: 16) }
    let rest = all.dropFirst().map { Int64(clamping: $0) }
    guard rest.count == 4, rest[0] > 0 else { return nil }
    self.init(
      scope: all[0], revision: Revision(rest[0]), delivered: rest[1], reached: Revision(rest[2]))
    guard self.text == text else { return nil }
  }
}
