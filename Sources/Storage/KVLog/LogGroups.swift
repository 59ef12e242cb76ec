package import KVBase

/// The state that results from applying a log's records: each group's hard state, index range,
/// terms and configurations. The writer maintains this state, recovery rebuilds it by the same
/// rules, and each segment's checkpoint stores a copy.
package struct LogGroups: Sendable, Hashable {
  private var logs: [GroupID: RecoveredLog] = [:]

  package init() {}

  package subscript(group: GroupID) -> RecoveredLog? { logs[group] }

  /// Sorted by group ID, so that the same log always encodes to the same bytes.
  package var sorted: [(group: GroupID, log: RecoveredLog)] {
    logs.sorted { $0.key < $1.key }.map { (group: $0.key, log: $0.value) }
  }

  package mutating func restore(_ group: GroupID, _ log: RecoveredLog) { logs[group] = log }

  /// Throws `.misuse` if the record violates a rule of `LogRecord` or of Raft.
  package mutating func apply(_ record: LogRecord) throws(StorageError) {
    switch record {
    case .hardState(let group, let state):
      guard let slot = logs.index(forKey: group) else { throw Self.unknown(group) }
      try logs.values[slot].replace(state, of: group)
    case .entries(let group, let entries):
      guard let slot = logs.index(forKey: group) else { throw Self.unknown(group) }
      try logs.values[slot].append(entries, of: group)
    case .reset(let group, let generation, let index, let term, let configuration):
      // The term and the vote survive a reset, because other nodes rely on them.
      logs[group] = RecoveredLog(
        hardState: logs[group]?.hardState ?? HardState(), generation: generation,
        outline: LogOutline(baseIndex: index, baseTerm: term, configuration: configuration))
    case .generation(let group, let generation):
      guard let slot = logs.index(forKey: group) else { throw Self.unknown(group) }
      logs.values[slot].generation = generation
    case .removed(let group):
      logs[group] = nil
    case .data(let plane, let partition, let payload):
      guard plane == .ap, payload.count <= Limits.logDataBytes else {
        throw .misuse(
          "invalid data record for \(plane) partition \(partition) (\(payload.count) bytes): a "
            + "data record must belong to an ap replica and be at most \(Limits.logDataBytes) bytes"
        )
      }
    }
  }

  /// Planted fault: erases every group's vote.
  mutating func forgetVotes() {
    for group in sorted.map(\.group) { logs[group]?.hardState.vote = nil }
  }

  private static func unknown(_ group: GroupID) -> StorageError {
    .misuse("the log has no group \(group): write a reset record first to create the group")
  }

  package mutating func compact(_ group: GroupID, through index: LogIndex) {
    guard let slot = logs.index(forKey: group) else { return }
    logs.values[slot].compact(through: index)
  }
}

extension RecoveredLog {
  /// Replaces the hard state. The term must not decrease, and a vote must not change within a term
  /// (Raft paper §5.2).
  fileprivate mutating func replace(_ state: HardState, of group: GroupID) throws(StorageError) {
    let keepsVote = hardState.vote == nil || hardState.vote == state.vote
    guard state.term > hardState.term || state.term == hardState.term && keepsVote else {
      throw .misuse("\(group): invalid hard state change from \(hardState) to \(state)")
    }
    hardState = state
  }

  fileprivate mutating func append(
    _ entries: [LogEntry], of group: GroupID
  ) throws(StorageError) {
    guard let first = entries.first else { return }
    guard first.index > baseIndex, first.index <= lastIndex.next else {
      throw .misuse(
        "\(group): cannot append entries starting at index \(first.index) to a log that holds "
          + "indexes \(baseIndex.next) to \(lastIndex)")
    }
    if first.index <= lastIndex { outline.truncate(after: first.index.previous) }
    for entry in entries {
      guard entry.index == lastIndex.next, entry.term >= lastTerm else {
        throw .misuse(
          "\(group): entry \(entry.index) of term \(entry.term) can't follow entry \(lastIndex) "
            + "of term \(lastTerm)")
      }
      let configuration =
        entry.kind == .configuration ? try Self.configuration(of: entry, group) : nil
      outline.append(index: entry.index, term: entry.term, configuration: configuration)
    }
  }

  private static func configuration(
    of entry: LogEntry, _ group: GroupID
  ) throws(StorageError) -> GroupConfiguration {
    do {
      var reader = ByteReader(entry.payload)
      let configuration = try GroupConfiguration(from: &reader)
      try reader.finish()
      return configuration
    } catch {
      throw .misuse("\(group): cannot decode the configuration in entry \(entry.index): \(error)")
    }
  }

  /// Drops the entries up to and including `index`. Does nothing if `index` is already compacted or
  /// is beyond the last entry.
  package mutating func compact(through index: LogIndex) {
    guard index > baseIndex, index <= lastIndex else { return }
    outline.compact(through: index)
  }
}
