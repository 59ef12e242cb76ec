import KVBase

/// Tracks the configuration (voters and learners) of one Raft group at each index of its committed
/// log.
///
/// Two other sources of configurations are checked against the ledger: log reset records, and the
/// log and state that a node recovers at startup.
struct ConfigurationLedger: Sendable {
  private struct Change: Sendable {
    var index: UInt64
    var configuration: GroupConfiguration
  }

  /// Committed configurations in ascending index order. The first is the group's initial one.
  private var committed: [Change] = []
  /// All configuration entries that any replica has written, whether committed or not.
  private var written: [(mark: EntryFingerprint, change: Change)] = []

  /// Records an entry that a replica wrote, if it is a configuration entry.
  mutating func wrote(_ entry: LogEntry, _ mark: EntryFingerprint) {
    guard entry.kind == .configuration else { return }
    var reader = ByteReader(entry.payload)
    guard let configuration = try? GroupConfiguration(from: &reader),
      !written.contains(where: { $0.mark == mark && $0.change.index == entry.index.rawValue })
    else { return }
    written.append(
      (mark, Change(index: entry.index.rawValue, configuration: configuration)))
  }

  /// Records that the entry at `index` is committed.
  mutating func committed(_ index: UInt64, _ mark: EntryFingerprint) {
    guard let first = written.first(where: { $0.change.index == index && $0.mark == mark }) else {
      return
    }
    committed.append(first.change)
  }

  /// Returns the voter sets that must each have a majority holding the committed entry at `index`.
  /// Voters are given as node indexes. Returns `nil` if no configuration is known.
  ///
  /// An entry that follows a joint configuration needs a majority of the outgoing voters only while
  /// the joint configuration is still the latest one in the leader's log.
  func voters(committing index: UInt64, by leader: ReplicaView? = nil) -> [[Int]]? {
    guard let last = committed.last(where: { $0.index <= index }) else { return nil }
    var sets = [last.configuration.voters]
    func isLatest(at leader: ReplicaView) -> Bool {
      leader.workerConfigurationIndex <= last.index && inForce(at: leader) == last.configuration
    }
    if last.configuration.isJoint, last.index == index || leader.map(isLatest) == true {
      sets.append(last.configuration.outgoing)
    }
    return sets.map { $0.map { Int($0.node.rawValue) - 1 } }
  }

  /// Returns the latest configuration in the log of `replica`.
  func inForce(at replica: ReplicaView) -> GroupConfiguration? {
    let held = written.filter { replica.fingerprint(at: $0.change.index) == $0.mark }.map(\.change)
    let last = held.max { $0.index < $1.index } ?? committed.last { $0.index <= replica.base }
    return last?.configuration
  }

  /// Checks the configuration that a node reports for a committed index. Returns the correct
  /// configuration if the reported one is wrong, otherwise `nil`. If no configuration is known for
  /// the index yet, the reported one is accepted and recorded.
  mutating func check(
    _ stated: GroupConfiguration, asOf index: UInt64
  ) -> GroupConfiguration? {
    guard let known = committed.last(where: { $0.index <= index }) else {
      committed.insert(Change(index: index, configuration: stated), at: 0)
      return nil
    }
    return known.configuration == stated ? nil : known.configuration
  }
}
