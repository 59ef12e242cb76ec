internal import KVBase
internal import KVImport
internal import KVText

/// Fails the siblings in an import into a keyspace that would keep only one of them.
///
/// An export writes the siblings of a key as consecutive records. The filter reads one record
/// ahead, so that not even the first sibling replaces the key's value.
struct SiblingFilter {
  private var ahead: Result<ImportRecord?, any Error>?
  private var isAheadSibling: Bool = false

  /// Returns the next record. Equal consecutive records count as one.
  mutating func next(from reader: inout ImportReader) throws -> ImportRecord? {
    guard var record: ImportRecord = try (ahead.take() ?? Result { try reader.next() }).get() else {
      return nil
    }
    // The put of an empty key fails with the true cause.
    guard case .success(let line) = record.content, line.key != Bytes() else { return record }
    var following: ImportLine?
    repeat {
      ahead = Result { try reader.next() }
      following = try? ahead?.get()?.content.get()
    } while following == line
    if isAheadSibling || following?.key == line.key {
      record.content = .failure(
        TextError.loss(
          "consecutive records have this key, but the keyspace keeps no siblings; import them into"
            + " one that does", accepted: "keep only the last value"))
    }
    isAheadSibling = following?.key == line.key
    return record
  }
}
