internal import KVBase
internal import KVCommand

/// The latest revision and the latest gap of each history keyspace in a partition's feed.
struct FeedRevisions: Sendable {
  private struct Keyspace: Sendable {
    let id: KeyspaceID
    /// The keyspace had this revision after the entry at `index`.
    var revision: Revision = 0
    var index = LogIndex.zero
    /// The highest index whose events are incomplete.
    var gap = LogIndex.zero
  }

  /// The feed has no events through this index.
  var horizon = LogIndex.zero
  private var keyspaces: [Keyspace] = []

  func hasGap(in keyspace: KeyspaceID, after index: LogIndex) -> Bool {
    index < horizon || keyspaces.contains { $0.id == keyspace && index < $0.gap }
  }

  /// Returns a lower bound of the keyspace's revision after the entry at `index`.
  func revision(_ keyspace: KeyspaceID, at index: LogIndex) -> Revision {
    keyspaces.first { $0.id == keyspace && $0.index <= index }?.revision ?? 0
  }

  /// Records the revision of an encoded event. Events within a gap are ignored, because the polls
  /// that the gap wakes need the revision before it.
  @inline(never) mutating func add(_ event: Bytes, of keyspace: KeyspaceID, at index: LogIndex) {
    let at = include(keyspace)
    var reader = ByteReader(event)
    guard index > keyspaces[at].gap, let event = try? RevisionEvent(from: &reader) else { return }
    keyspaces[at].revision = event.revision
    keyspaces[at].index = index
  }

  mutating func addGaps(in incomplete: [KeyspaceID], through index: LogIndex) {
    for keyspace in incomplete {
      let at = include(keyspace)
      keyspaces[at].gap = max(keyspaces[at].gap, index)
    }
  }

  mutating func remove(_ dropped: KeyspaceIDSet) { keyspaces.removeAll { dropped.contains($0.id) } }

  private mutating func include(_ keyspace: KeyspaceID) -> Int {
    if let at = keyspaces.firstIndex(where: { $0.id == keyspace }) { return at }
    keyspaces.append(Keyspace(id: keyspace))
    return keyspaces.count - 1
  }
}
