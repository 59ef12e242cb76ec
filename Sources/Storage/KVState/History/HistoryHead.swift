package import KVBase
package import KVCommand

/// The state of one history keyspace apart from its keys. See
/// Sources/Storage/KVState/History/README.md.
package struct HistoryHead: Hashable, Sendable {
  package private(set) var keyspace: KeyspaceID
  package let settings: HistorySettings
  var revision: Revision
  var floor: Revision
  /// No change row precedes this position. Only an import puts it above the floor.
  var oldest = RevisionPosition(0)
  /// The last revision that deleted a key.
  var lastDelete: Revision = 0
  /// The elapsed time at which there are rows to trim, or 0.
  var trimAt: ExpiryDeadline = 0
  /// The wall time in microseconds up to which restores have raised the revision.
  var restoredAt: UInt64 = 0
  var isImporting = false

  package init(_ keyspace: KeyspaceID, _ settings: HistorySettings = .init(retentionSeconds: 0)) {
    self.keyspace = keyspace
    self.settings = settings
    revision = settings.firstRevision
    floor = revision == 1 ? 0 : revision
  }

  func reply(_ body: HistoryReply.Body) -> CommandResult {
    .history(HistoryReply(body, keyspace: keyspace, revision: revision, floor: floor))
  }

  func refusal(_ refusal: HistoryRefusal) -> Interruption { .failed(reply(.refused(refusal))) }

  /// The elapsed time at which the retention of a change ends. It is rounded up to a second, so
  /// that one entry trims many changes.
  func retentionEnd(ofChangeAt time: UInt64) -> ExpiryDeadline {
    let seconds = min(time, 1 << 62) / 1000 + UInt64(settings.retentionSeconds) + 1
    return ExpiryDeadline(seconds * 1000)
  }

  mutating func compact(to floor: Revision, now: UInt64) {
    requireInvariant(
      floor >= self.floor && floor <= revision,
      "cannot compact \(keyspace) to \(floor): it has the revisions \(self.floor) to \(revision)")
    self.floor = floor
    trimAt = ExpiryDeadline(max(1, now))
  }

  /// Skips every revision that the discarded lineage can have used, and makes clients list again.
  mutating func restore(atMicroseconds time: UInt64, now: UInt64) {
    guard !HistoryFault.restoreKeepsRevisions.isPlanted else { return }
    let clock = HistorySettings.revision(atMicroseconds: time)
    // A revision that is ahead of the clock comes from an import or from a wrong clock.
    revision = clock > revision ? clock : revision.advanced(by: max(clock.rawValue, 1 << 32))
    restoredAt = time
    compact(to: revision, now: now)
  }

  /// Encoding: the fields in the order of their declarations.
  var record: Record {
    var writer = ByteWriter(capacity: 72)
    writer.append(keyspace.rawValue)
    settings.encode(into: &writer)
    writer.append(revision)
    writer.append(floor)
    oldest.encode(into: &writer)
    writer.append(lastDelete)
    writer.append(trimAt)
    writer.append(restoredAt)
    writer.append(isImporting)
    return Record(version: .zero, value: writer.take())
  }

  init(from reader: inout ByteReader) throws(WireError) {
    keyspace = KeyspaceID(try reader.read(UInt32.self))
    settings = try HistorySettings(from: &reader)
    revision = try reader.readRevision()
    floor = try reader.readRevision()
    oldest = try RevisionPosition(from: &reader)
    lastDelete = try reader.readRevision()
    trimAt = try reader.readDeadline()
    restoredAt = try reader.read()
    isImporting = try reader.readBool()
    guard (1..<1 << 62).contains(revision.rawValue), (0...revision).contains(floor) else {
      throw .invalid("revision of a history keyspace")
    }
  }

  /// The head as a backup has it.
  package var row: BackupPage.Row {
    BackupPage.Row(.history, HistoryRow.head.key(keyspace), record)
  }

  /// The head under another ID. It trims nothing until `restore` has run.
  package func moved(to keyspace: KeyspaceID) -> Self {
    var head = self
    head.keyspace = keyspace
    head.trimAt = 0
    return head
  }

  /// Reads the heads of a group, with one seek for each.
  package static func all(of key: StateKey, in view: some StateView) throws(StorageError) -> [Self]
  {
    var heads = [Self]()
    var range = key.records(of: .history)
    while let found = try view.firstRow(from: range.from, to: range.to) {
      let name = StateKey.userKey(in: found)
      let stored = try view.get(found) ?? Bytes()
      do throws(WireError) {
        // During a restore, other rows can exist before their head does.
        if let head = try HistoryRow.check(name, RecordFormat.decode(stored)) { heads.append(head) }
      } catch {
        throw .damaged("cannot decode the history of \(key.group): \(error)")
      }
      range.from = key.record(.history, KeyspaceID(name.load(UInt32.self, at: 0) + 1).rowPrefix)
    }
    return heads
  }
}
