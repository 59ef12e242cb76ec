internal import KVBase
internal import Synchronization

/// A log segment file that has not been recycled yet.
struct Segment<File: SegmentFile>: Sendable {
  var sequence: UInt64
  var salt: UInt64
  /// The offset of the segment's first byte within the whole log.
  var begin: LogPosition
  var file: File
  /// Maximum size of the segment, in bytes.
  var capacity: Int
  /// The file offset at which the segment's batches end.
  var end: Int

  /// The log position of the next batch.
  var endPosition: LogPosition { begin + end }
}

/// Counters and sizes of the log. The server reads the retained and written bytes for `NodeGauges`.
package struct LogStatistics: Sendable, Hashable {
  package var batches = 0
  package var syncs = 0
  package var bytesWritten = 0
  package var segmentsStarted = 0
  package var segmentsRecycled = 0
  package var segments = 0
  package var retainedBytes = 0
}

/// Describes which older records each replica still needs when a new segment starts. It is stored
/// in that segment's checkpoint.
struct CheckpointRetention: Sendable {
  /// The log position of the oldest record that each group needs. Groups that need no records are
  /// omitted.
  var groups: [GroupID: LogPosition] = [:]
  var partitions: [RecoveredPartition] = []
  /// Sequence number of the oldest segment that holds a needed record, or `nil` if no record is
  /// needed.
  var oldestSegment: UInt64?
}

/// The state that a log's writer shares with its readers: the location of each replica's records,
/// and which records are still needed. The lock is held briefly and never during I/O, so that a
/// read never waits for a sync.
///
/// The writer publishes records to the index after writing them. `compact` and `release` update the
/// index immediately. When the writer starts a segment, it reads two things in one critical
/// section: the changes that those calls made, which go into the checkpoint, and the oldest
/// position that is still needed.
final class RecordIndex<File: SegmentFile>: Sendable {
  struct State: Sendable {
    var groups: [GroupID: EntriesLocations] = [:]
    var partitions: [PartitionID: DataLocations] = [:]
    /// Ordered by sequence number, without gaps.
    var segments: [Segment<File>] = []
    /// The first error. Once set, it is never cleared.
    var failure: StorageError?
    /// Compactions that the writer has not collected yet.
    var compactions: [(group: GroupID, through: LogIndex)] = []
    var statistics = LogStatistics()
    /// Cached result of `findOldestNeeded`. It is reset whenever the result may have changed.
    private var oldestNeeded: OldestNeeded = .unknown
  }

  private enum OldestNeeded {
    case unknown
    case known(LogPosition?)
  }

  private let state: Locked<State>

  init(_ state: State) { self.state = Locked(state) }

  func withState<R: Sendable>(
    _ body: (inout State) throws(StorageError) -> R
  ) throws(StorageError) -> R {
    try state.withLock { (state) throws(StorageError) -> R in
      if let failure = state.failure { throw failure }
      return try body(&state)
    }
  }

  /// Like `withState`, but also works after the log has failed.
  func inspect<R: Sendable>(_ body: (inout State) -> R) -> R { state.withLock { body(&$0) } }

  /// Marks the log as failed. From now on, `withState` throws the first error that was recorded.
  func fail(_ error: StorageError) { state.withLock { $0.failure = $0.failure ?? error } }
}

// MARK: Retention

extension RecordIndex.State {
  /// The log position of the next batch.
  var end: LogPosition { segments.last?.endPosition ?? .zero }

  /// Returns the log position of the oldest record that any replica still needs, or `nil` if no
  /// record is needed.
  mutating func findOldestNeeded() -> LogPosition? {
    if case .known(let position) = oldestNeeded { return position }
    var oldest: LogPosition?
    for (_, locations) in groups { combine(locations.neededFrom, into: &oldest) }
    for (_, locations) in partitions { combine(locations.neededFrom, into: &oldest) }
    oldestNeeded = .known(oldest)
    return oldest
  }

  private func combine(_ position: LogPosition?, into oldest: inout LogPosition?) {
    guard let position else { return }
    let other = oldest ?? position
    oldest =
      LogFault.neededSegmentRecycled.isPlanted ? max(other, position) : min(other, position)
  }

  /// Returns the segment that contains `position`, or `nil` if that segment has been recycled.
  func segment(at position: LogPosition) -> Segment<File>? {
    let next: Int = firstPosition(below: segments.count) { segments[$0].begin > position }
    return next > 0 ? segments[next - 1] : nil
  }

  mutating func retainedBytes() -> Int {
    guard let active = segments.last else { return 0 }
    let oldest = findOldestNeeded().flatMap { segment(at: $0) } ?? active
    return active.endPosition - oldest.begin
  }

  func retention(of replica: LogReplica) -> LogRetention? {
    let neededFrom: LogPosition?
    let ownBytes: Int
    switch replica {
    case .cp(let group):
      guard let locations = groups[group] else { return nil }
      neededFrom = locations.neededFrom
      ownBytes = locations.bytes
    case .ap(let partition):
      guard let locations = partitions[partition] else { return nil }
      neededFrom = locations.neededFrom
      ownBytes = locations.bytes
    }
    return LogRetention(
      neededFrom: neededFrom, heldBytes: neededFrom.map { end - $0 } ?? 0, ownBytes: ownBytes)
  }

  /// Returns the compactions since the previous call.
  mutating func collectCompactions() -> [(group: GroupID, through: LogIndex)] {
    guard !compactions.isEmpty else { return [] }
    defer { compactions = [] }
    return compactions
  }

  /// Returns which records each replica needs, for the next checkpoint. Must be called in the same
  /// critical section as `collectCompactions`. Otherwise the checkpoint could list entries whose
  /// segments are about to be recycled.
  mutating func checkpointRetention() -> CheckpointRetention {
    CheckpointRetention(
      groups: groups.compactMapValues(\.neededFrom), partitions: sortedPartitions,
      oldestSegment: findOldestNeeded().flatMap { segment(at: $0)?.sequence })
  }

  mutating func compact(_ group: GroupID, through index: LogIndex) throws(StorageError) {
    guard let slot = groups.index(forKey: group) else { return }
    guard index <= groups.values[slot].lastIndex else {
      throw .misuse(
        "cannot compact \(group) through index \(index): its log ends at index "
          + "\(groups.values[slot].lastIndex)")
    }
    guard index > groups.values[slot].baseIndex else { return }
    groups.values[slot].compact(through: index, end: end)
    compactions.append((group, index))
    oldestNeeded = .unknown
  }

  mutating func release(
    _ plane: Plane, _ partition: PartitionID, before position: LogPosition
  ) throws(StorageError) {
    guard plane == .ap else {
      throw .misuse(
        "cannot release log records of \(plane) partition \(partition): release is only for ap "
          + "replicas; use compact for a Raft group's entries")
    }
    guard position <= end else {
      throw .misuse(
        "cannot release log records of \(plane) partition \(partition) before position "
          + "\(position): the log ends at position \(end)")
    }
    guard let slot = partitions.index(forKey: partition) else { return }
    partitions.values[slot].release(before: position)
    oldestNeeded = .unknown
  }
}

// MARK: Adding written and recovered records

extension RecordIndex.State {
  mutating func add(_ record: LogRecord, at position: LogPosition, length: Int) {
    switch record {
    case .hardState, .generation: break
    case .entries(let group, let entries):
      guard let first = entries.first, let last = entries.last,
        let slot = groups.index(forKey: group)
      else { return }
      // Mutate in place, because looking the value up first would copy it out of the dictionary.
      let isNeededFromChanged = groups.values[slot].append(
        EntriesLocation(firstIndex: first.index, position: position, length: UInt32(length)),
        through: last.index)
      if isNeededFromChanged { oldestNeeded = .unknown }
    case .reset(let group, _, let index, _, _):
      groups[group] = EntriesLocations(baseIndex: index, lastIndex: index, keptFrom: position)
      oldestNeeded = .unknown
    case .removed(let group):
      groups[group] = nil
      oldestNeeded = .unknown
    case .data(_, let partition, _):
      if partitions[partition]?.neededFrom == nil { oldestNeeded = .unknown }
      partitions[partition, default: DataLocations(releasedBefore: position)].append(
        DataLocation(position: position, length: UInt32(length)))
    }
  }

  /// During recovery, restores a group from the checkpoint at position `checkpoint`.
  mutating func restore(
    _ group: GroupID, base: LogIndex, last: LogIndex, neededFrom: LogPosition?,
    checkpoint: LogPosition
  ) {
    if groups[group] == nil {
      groups[group] = EntriesLocations(
        baseIndex: base, lastIndex: last, keptFrom: neededFrom ?? checkpoint)
    }
    groups[group]?.compact(through: base, end: checkpoint)
    oldestNeeded = .unknown
  }

  /// During recovery, restores an ap replica from a checkpoint.
  mutating func restore(_ partition: PartitionID, releasedBefore: LogPosition) {
    partitions[partition, default: DataLocations(releasedBefore: releasedBefore)]
      .release(before: releasedBefore)
    oldestNeeded = .unknown
  }

  /// The state of each ap replica, sorted by partition so that the same log always encodes to the
  /// same bytes.
  var sortedPartitions: [RecoveredPartition] {
    partitions.sorted { $0.key < $1.key }.map {
      RecoveredPartition(
        partition: $0.key, releasedBefore: $0.value.releasedBefore,
        neededFrom: $0.value.neededFrom)
    }
  }
}
