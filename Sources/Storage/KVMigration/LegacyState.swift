internal import KVBase
internal import KVCommand
internal import KVRocks
internal import KVState

/// Converts the metadata and session rows of e36daf3 in place. All keys and all records already
/// have their current format.
///
/// The rows of one generation of a group are converted in one atomic batch. The version of its
/// progress rows shows whether that has happened.
struct LegacyState {
  private typealias Row = (key: Bytes, value: Bytes)
  /// The version of progress rows and session rows in the first cluster version.
  private static let rowVersion: UInt8 = 2

  let store: RocksStore
  let cluster: LegacyCluster

  /// Checks that every row can be converted and that the state belongs to `log`. Writes nothing.
  /// Returns the size of the converted rows.
  func check(against log: LegacyLog) throws(StorageError) -> Int {
    var applied: [StateKey: LogIndex] = [:]
    var bytes = 0
    try forEachGeneration { key, index, rows in
      applied[key] = index
      bytes += rows.reduce(0) { $0 + $1.key.count + $1.value.count }
    }
    for (group, replica) in log.replicas {
      let index = applied[StateKey(group, replica.generation)] ?? .zero
      guard index >= replica.baseIndex, index <= replica.lastIndex else {
        throw .damaged(
          "the state of group \(group) is at entry \(index), but its log holds entries "
            + "\(replica.baseIndex.next) to \(replica.lastIndex): \(DirectoryAdvice.mixed)")
      }
    }
    return bytes
  }

  /// Converts the generations that are not converted yet, and makes the result durable.
  func convert(afterStep: () throws(StorageError) -> Void) throws(StorageError) {
    try forEachGeneration { (_, _, rows) throws(StorageError) in
      var batch = MemoryBatch()
      for row in rows { batch.put(key: row.key, header: Bytes(), value: row.value) }
      try store.write(&batch)
      try afterStep()
    }
    try store.flush()
    try afterStep()
  }

  /// Visits each unconverted generation with its applied index and its converted rows. A generation
  /// without progress rows is an incomplete snapshot, which the node deletes when it starts.
  private func forEachGeneration(
    _ visit: (StateKey, LogIndex, [Row]) throws(StorageError) -> Void
  ) throws(StorageError) {
    let view = try store.makeView()
    var from = StateKey.range(of: .meta).from
    while let key = try firstGeneration(from: from, in: view) {
      from = key.end
      var rows: [Row] = []
      try view.scan(from: key.range.from, to: key.start(of: .record), descending: false) {
        rows.append(($0, $1))
        return true
      }
      let progress = rows.filter { $0.key.hasPrefix(key.meta(.progress)) }
      guard progress.contains(where: { !$0.value.hasPrefix(Bytes([Self.rowVersion])) }) else {
        continue
      }
      var applied = LogIndex.zero
      do throws(WireError) {
        for row in progress {
          var reader = ByteReader(row.value)
          try reader.readLegacyVersion()
          applied = max(applied, LogIndex(try reader.read(UInt64.self)))
        }
        for at in rows.indices { rows[at].value = try converted(rows[at], of: key, at: applied) }
      } catch {
        throw .damaged("state of \(key.group), generation \(key.generation): \(error)")
      }
      try visit(key, applied, rows)
    }
  }

  private func firstGeneration(from: Bytes, in view: RocksView) throws(StorageError) -> StateKey? {
    var first: Bytes?
    try view.scan(from: from, to: StateKey.range(of: GroupID(.max)).to, descending: false) {
      key, _ in
      first = key
      return false
    }
    guard let first else { return nil }
    guard let key = try? StateKey(cpRow: first), key.end > first else {
      throw .damaged("malformed key in the state store: \(first)")
    }
    return key
  }

  private func converted(
    _ row: Row, of key: StateKey, at applied: LogIndex
  ) throws(WireError) -> Bytes {
    var reader = ByteReader(row.value)
    var writer = ByteWriter()
    if row.key == key.meta(.configuration) {
      try LegacyCluster.configuration(from: &reader).encode(into: &writer)
    } else if row.key == key.meta(.map) {
      let map = try cluster.map(from: &reader)
      (applied == .zero ? .empty : map).encode(into: &writer)
    } else if row.key == key.meta(.droppedKeyspaces) {
      try reader.readLegacyVersion()
      GroupMetaFormat.encode(dropped: try LegacyCluster.keyspaceIDs(from: &reader), into: &writer)
    } else if row.key.hasPrefix(key.meta(.progress)) {
      try reader.readLegacyVersion()
      writer.append(Self.rowVersion)
      // Index, term, log time, digest, session cutoff and the index of the last session checkpoint.
      writer.append(raw: try reader.read(count: 48))
      let changes = try reader.read(UInt32.self)
      writer.append(changes)
      for _ in 0..<changes {
        // The client ID.
        writer.append(raw: try reader.read(count: 16))
        try Self.convertSession(&reader, into: &writer)
      }
    } else {
      _ = try StateKey.client(inSuffix: StateKey.suffix(of: row.key))
      try reader.readLegacyVersion()
      writer.append(Self.rowVersion)
      try Self.convertSession(&reader, into: &writer)
    }
    try reader.finish()
    return writer.take()
  }

  /// Reads the u64 lowest unacknowledged sequence and the results (u32 count; u64 sequence,
  /// result). The last use and the fingerprints were not recorded. They become 0, as they do for an
  /// `ImportedEntry`.
  private static func convertSession(
    _ reader: inout ByteReader, into writer: inout ByteWriter
  ) throws(WireError) {
    writer.append(try reader.read(UInt64.self))
    writer.append(UInt64(0))
    let results = try reader.read(UInt32.self)
    writer.append(results)
    for _ in 0..<results {
      writer.append(try reader.read(UInt64.self))
      writer.append(UInt64(0))
      try CommandResult(from: &reader).encode(into: &writer)
    }
  }
}
