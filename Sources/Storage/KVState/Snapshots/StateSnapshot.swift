package import KVBase
package import KVCommand

/// A canonical copy of one group's state as of one log entry, as a list of key-value rows. Replicas
/// that applied the same entries produce identical bytes, regardless of how they store the state
/// locally (generation number, pending session changes).
///
/// As in a Raft snapshot, each row is identified by its store key without the node-local prefix.
/// The order is progress, configuration, dropped keyspaces, cluster map, sessions, records.
/// Intended for external checks, because it reads the entire state.
package struct StateSnapshot: Hashable, Sendable {
  package struct Row: Hashable, Sendable {
    package var suffix: Bytes
    package var value: Bytes
  }

  package let index: LogIndex
  /// The state's key-value pairs, sorted by key.
  package var rows: [Row]
  /// The marks and needs in memory, which readers use in place of their rows.
  private let needs: [KeyspaceID: [PartitionMark]]

  init<View: StateView>(_ state: GroupState, _ view: View) throws(StorageError) {
    var rows: [Row] = []
    var writer = ByteWriter()
    func add(_ key: Bytes) {
      rows.append(Row(suffix: StateKey.suffix(of: key), value: writer.take()))
    }
    let key = state.key
    var progress = state.progress
    progress.sessionCutoffMilliseconds = state.sessions.cutoffMilliseconds
    GroupMetaFormat.encode(progress, into: &writer)
    add(key.meta(.progress))
    state.configuration.encode(into: &writer)
    add(key.meta(.configuration))
    GroupMetaFormat.encode(dropped: state.dropped, into: &writer)
    add(key.meta(.droppedKeyspaces))
    if let map = state.meta {
      map.encode(into: &writer)
      add(key.meta(.map))
    }
    for session in state.sessions.sessions {
      SessionFormat.encode(session, into: &writer)
      add(key.session(session.client))
    }
    try view.scan(from: key.start(of: .record), to: key.end, descending: false) { stored, value in
      rows.append(Row(suffix: StateKey.suffix(of: stored), value: value))
      return true
    }
    index = progress.index
    self.rows = rows
    needs = state.transactions.cuts.allNeeds
  }

  /// Returns every record with its keyspace and key.
  package func records() throws(WireError) -> [(keyspace: KeyspaceID, key: Bytes, Record)] {
    var records: [(keyspace: KeyspaceID, key: Bytes, Record)] = []
    for row in rows where row.suffix[0] == StateKey.Kind.record.rawValue {
      var reader = ByteReader(row.suffix)
      _ = try reader.read(UInt8.self)
      let keyspace = KeyspaceID(try reader.read(UInt32.self))
      records.append((keyspace, reader.readRest(), try RecordFormat.decode(row.value)))
    }
    return records
  }

  /// Describes the first difference from `other`, or returns `nil` if there is none. The
  /// description calls `other` the reference state.
  package func difference(from other: StateSnapshot) -> String? {
    var at = 0
    while at < rows.count, at < other.rows.count, rows[at] == other.rows[at] { at += 1 }
    let mine = at < rows.count ? rows[at] : nil
    let theirs = at < other.rows.count ? other.rows[at] : nil
    switch (mine, theirs) {
    case (nil, nil): return needs == other.needs ? nil : "the marks or needs in memory differ"
    case (let mine?, nil): return "\(Self.name(mine)) is missing from the reference state"
    case (nil, let theirs?): return "\(Self.name(theirs)) exists only in the reference state"
    case (let mine?, let theirs?):
      if mine.suffix == theirs.suffix {
        return "\(Self.name(mine)) has the value \(mine.value), but the reference state has the "
          + "value \(theirs.value)"
      }
      return mine.suffix < theirs.suffix
        ? "\(Self.name(mine)) is missing from the reference state"
        : "\(Self.name(theirs)) exists only in the reference state"
    }
  }

  private static func name(_ row: Row) -> String {
    switch StateKey.Kind(rawValue: row.suffix[0]) {
    case .meta:
      switch StateKey.MetaRow(rawValue: row.suffix[1]) {
      case .progress: "progress"
      case .configuration: "the configuration"
      case .droppedKeyspaces: "the list of dropped keyspaces"
      case .map: "the cluster map"
      case nil: "row \(row.suffix)"
      }
    case .session:
      (try? StateKey.client(inSuffix: row.suffix)).map { "the session of \($0)" }
        ?? "session \(row.suffix)"
    case .record: "the record of \(row.suffix[min(5, row.suffix.count)..<row.suffix.count])"
    case .hint, .due, .held, nil: "row \(row.suffix)"
    }
  }
}

extension StateMachines {
  /// Returns a copy of the group's state, or `nil` if the group is not open or is between two steps
  /// of a large write. Call on the apply thread.
  package func stateSnapshot(of group: GroupID) throws(StorageError) -> StateSnapshot? {
    guard let state = groups[group], !state.largeWrite.isInSteps else { return nil }
    return try StateSnapshot(state, try store.makeView())
  }

  /// Returns the state that a node would load if it started from the store's current contents.
  /// Returns `nil` if the group is not open or not stored.
  package func storedSnapshot(of group: GroupID) throws(StorageError) -> StateSnapshot? {
    guard let generation = groups[group]?.generation else { return nil }
    let view = try store.makeView()
    guard let state = try load(group, generation, from: view) else { return nil }
    return try StateSnapshot(state, view)
  }
}
