package import KVBase

/// The contents of the file `committed`: the last entry that each group had applied when the file
/// was written. A restarted node replays its log up to these entries, so it recovers its cluster
/// map and its records without a leader.
///
/// A mark names an entry by index and term. If a log has an entry with that index and term, then
/// the log has the committed entries up to that index (Raft paper §5.3, Log Matching). A mark that
/// passes this test is therefore safe at any age, even if the replica has installed a snapshot or
/// has been created again.
package struct CommitMarks: Hashable, Sendable {
  package struct Mark: Hashable, Sendable {
    package var group: GroupID
    package var index: LogIndex
    package var term: Term

    package init(group: GroupID, index: LogIndex, term: Term) {
      self.group = group
      self.index = index
      self.term = term
    }
  }

  private static let format: UInt8 = 1

  package var directoryID: UInt64
  /// The number of the process start that wrote the file (`RecentStarts.count`).
  package var start: UInt64
  package var marks: [Mark]

  package init(directoryID: UInt64, start: UInt64, marks: [Mark] = []) {
    self.directoryID = directoryID
    self.start = start
    self.marks = marks
  }

  /// Encoding: u8 format, u64 `directoryID`, u64 `start`, u32 mark count, the marks, then a u64
  /// XXH3-64 checksum of all preceding bytes. Each mark is a u32 group, a u64 index and a u64 term.
  package var encoded: [UInt8] {
    var writer = ByteWriter()
    writer.append(Self.format)
    writer.append(directoryID)
    writer.append(start)
    writer.append(UInt32(marks.count))
    for mark in marks {
      writer.append(mark.group.rawValue)
      writer.append(mark.index.rawValue)
      writer.append(mark.term.rawValue)
    }
    writer.append(writer.checksum(from: 0))
    return writer.bytes
  }

  package init(decoding bytes: Bytes) throws(WireError) {
    let end = bytes.count - 8
    guard end > 0, bytes.load(UInt64.self, at: end) == XXH3.hash(bytes[0..<end]) else {
      throw .invalid("checksum")
    }
    var reader = ByteReader(bytes[0..<end])
    let format = try reader.read(UInt8.self)
    guard format == Self.format else { throw .unknownValue(what: "format", value: UInt64(format)) }
    self.init(directoryID: try reader.read(UInt64.self), start: try reader.read(UInt64.self))
    for _ in 0..<(try reader.readCount(limit: .max, minimumSize: 20, what: "commit marks")) {
      marks.append(
        Mark(
          group: GroupID(try reader.read(UInt32.self)),
          index: LogIndex(try reader.read(UInt64.self)), term: Term(try reader.read(UInt64.self))))
    }
    try reader.finish()
  }
}

/// The end of a recovered log that has unapplied commands and no recent commit mark. The replica
/// may have applied any number of these commands before the restart, and only a leader can tell
/// which of them are committed.
package struct UnconfirmedTail: Hashable, Sendable {
  private let lastIndex: LogIndex
  private let lastTerm: Term

  package init(_ log: LogOutline) {
    lastIndex = log.lastIndex
    lastTerm = log.lastTerm
  }

  /// Whether a state whose last applied entry has this index and term includes every committed
  /// entry of the tail. An entry of a later term shows that the rest of the tail was discarded.
  package func isReplayed(byIndex index: LogIndex, term: Term) -> Bool {
    index >= lastIndex || term > lastTerm
  }
}
