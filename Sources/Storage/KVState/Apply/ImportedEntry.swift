package import KVBase
package import KVCommand

/// A log entry that a migration carried over from a data directory in another format.
///
/// Some replicas applied the original entry before the migration, and others apply the imported one
/// after it. Both must reach the same state. An imported entry therefore contributes its original
/// bytes to the entry digest, and its client session is handled as `SessionUse.imported` describes.
///
/// The entry's kind is `command`. Its payload is u8 0, u8 original kind, the original payload (u32
/// length, bytes), and the command to apply unless the original payload encodes it. No command
/// starts with 0, so a client cannot submit such an entry.
package enum ImportedEntry {
  private static let marker: UInt8 = 0
  private static let headerSize = 6

  /// Returns the imported form of `entry`. `translation` replaces the entry's own command.
  package static func wrapping(_ entry: LogEntry, translation: Command? = nil) -> LogEntry {
    var writer = ByteWriter(capacity: headerSize + entry.payload.count)
    writer.append(marker)
    writer.append(entry.kind.rawValue)
    writer.append(sized: entry.payload)
    translation?.encode(into: &writer)
    var imported = entry
    imported.kind = .command
    imported.payload = writer.take()
    return imported
  }

  /// Returns `nil` unless `entry` is a valid imported entry.
  static func unwrapping(_ entry: LogEntry) -> (original: LogEntry, command: Command)? {
    var reader = ByteReader(entry.payload)
    guard (try? reader.read(UInt8.self)) == marker,
      let kind = (try? reader.read(UInt8.self)).flatMap(EntryKind.init(rawValue:)),
      let payload = try? reader.readSized(limit: Limits.commandBytes, what: "imported entry"),
      let command = try? Command(decoding: reader.isAtEnd ? payload : reader.readRest())
    else { return nil }
    var original = entry
    original.kind = kind
    original.payload = payload
    return (original, command)
  }
}
