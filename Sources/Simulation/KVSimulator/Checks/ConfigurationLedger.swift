import KVBase

/// The configurations of one group as its committed log makes them, against which every other
/// statement of one is held: a reset's, and what a node finds when it starts.
struct ConfigurationLedger: Sendable {
  private struct Change: Sendable {
    var index: UInt64
    var configuration: GroupConfiguration
  }

  /// By rising index; the first is that of the group's creation.
  private var committed: [Change] = []
  /// All configuration entries that were written, committed or not.
  private var written: [(mark: EntryMark, change: Change)] = []

  /// An entry was written by some replica.
  mutating func wrote(_ entry: LogEntry, _ mark: EntryMark) {
    guard entry.kind == .configuration else { return }
    var reader = ByteReader(entry.payload)
    guard let configuration = try? GroupConfiguration(from: &reader),
      !written.contains(where: { $0.mark == mark && $0.change.index == entry.index.rawValue })
    else { return }
    written.append(
      (mark, Change(index: entry.index.rawValue, configuration: configuration)))
  }

  /// An entry is known to be committed.
  mutating func committed(_ index: UInt64, _ mark: EntryMark) {
    guard let first = written.first(where: { $0.change.index == index && $0.mark == mark }) else {
      return
    }
    committed.append(first.change)
  }

  /// The sets of nodes, by position, whose majorities must hold a committed entry; `nil`: no
  /// configuration is known. What follows a joint entry needs the outgoing voters only until the
  /// leader has left that configuration.
  func voters(committing index: UInt64, by leader: ReplicaView? = nil) -> [[Int]]? {
    guard let last = committed.last(where: { $0.index <= index }) else { return nil }
    var sets = [last.configuration.voters]
    if last.configuration.isJoint,
      last.index == index || leader.flatMap(inForce) == last.configuration
    {
      sets.append(last.configuration.outgoing)
    }
    return sets.map { $0.map { Int($0.node.rawValue) - 1 } }
  }

  /// The last configuration in a replica's log.
  func inForce(at replica: ReplicaView) -> GroupConfiguration? {
    let held = written.filter { replica.mark(at: $0.change.index) == $0.mark }.map(\.change)
    let last = held.max { $0.index < $1.index } ?? committed.last { $0.index <= replica.base }
    return last?.configuration
  }

  /// Somebody says what the configuration is as of a committed index. Answers what it is instead,
  /// where it is another; the first statement of all is believed.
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
