internal import KVBase

/// Remembers where the dropped cp keyspaces kept their keys.
///
/// Each partition counts versions by itself. If a new keyspace of the same name kept a key in
/// another partition, that key's versions and fencing tokens could repeat or fall. So could the
/// revisions of a history keyspace, wherever it is placed.
package struct FormerKeyspaces: Hashable, Sendable {
  struct Entry: Hashable, Sendable {
    /// The XXH3-64 of the keyspace's name.
    var name: UInt64
    var pinnedPartition: PartitionID?
  }

  /// Oldest first.
  private var entries: [Entry] = []
  /// All new versions must exceed this. It rises when a name returns with another placement.
  package private(set) var versionThreshold: UInt64 = 0
  /// Whether a name without an entry may have been used, because a restore has discarded its
  /// keyspace or the entry did not fit.
  var isIncomplete = false

  package init() {}

  var isEmpty: Bool { entries.isEmpty && versionThreshold == 0 && !isIncomplete }

  func entry(named name: String) -> Entry? {
    let hash = XXH3.hash(Bytes(name))
    return entries.first { $0.name == hash }
  }

  /// See `HistorySettings.firstRevision`.
  func firstRevision(of name: String, atMilliseconds time: UInt64) -> Revision {
    guard isIncomplete || entry(named: name) != nil, !HistoryFault.reusedNameRestarts.isPlanted
    else { return 1 }
    return HistorySettings.revision(atMicroseconds: min(time, .max / 1000) * 1000)
  }

  mutating func dropped(_ keyspace: KeyspaceDescriptor) {
    guard keyspace.mode == .cp else { return }
    if entries.count == MapLimits.formerKeyspaces {
      entries.removeFirst()
      isIncomplete = true
    }
    entries.append(
      Entry(name: XXH3.hash(Bytes(keyspace.name)), pinnedPartition: keyspace.pinnedPartition))
  }

  mutating func created(_ keyspace: KeyspaceDescriptor, atMilliseconds time: UInt64) {
    guard keyspace.mode == .cp, let former = entry(named: keyspace.name) else { return }
    entries.removeAll { $0 == former }
    guard former.pinnedPartition != keyspace.pinnedPartition else { return }
    // No partition uses more than one version per microsecond.
    versionThreshold = max(versionThreshold, min(time, .max / 2000) * 1000)
  }

  /// Encoding: u64 version threshold, u8 whether it is incomplete, u32 count; then u64 name and u16
  /// partition (65535: not pinned).
  func encode(into writer: inout ByteWriter) {
    writer.append(versionThreshold)
    writer.append(isIncomplete)
    writer.append(UInt32(entries.count))
    for entry in entries {
      writer.append(entry.name)
      writer.append(entry.pinnedPartition?.rawValue ?? .max)
    }
  }

  init(from reader: inout ByteReader) throws(WireError) {
    versionThreshold = try reader.read(UInt64.self)
    isIncomplete = try reader.readBool()
    let limit = MapLimits.formerKeyspaces
    for _ in 0..<(try reader.readCount(limit: limit, minimumSize: 10, what: "former keyspaces")) {
      let name = try reader.read(UInt64.self)
      let partition = try reader.read(UInt16.self)
      entries.append(
        Entry(name: name, pinnedPartition: partition == .max ? nil : PartitionID(partition)))
    }
  }
}
