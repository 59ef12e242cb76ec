internal import KVBase

/// The ap partitions of a worker that wait for their turn to delete purged rows. Reads already omit
/// those rows, so one small task per tick suffices, unless writes add rows faster
/// (`PurgeSchedule.credit`).
struct PurgeQueue: Sendable {
  /// The rows of a turn. They double as the backlog ages, so that a large one also ends.
  private static let turnRows: Int = 16
  private static let doublingTurns: Int = 3000
  private static let maximumDoublings: Int = 5

  private var waiting: [PartitionID] = []
  /// Used only for lookups, never iterated.
  private var members: Set<PartitionID> = []
  /// The turns since the worker last had nothing to purge.
  private var turns: Int = 0

  var isEmpty: Bool { waiting.isEmpty }

  /// Call this after the state has changed. Enough credit for a task of `taskRows` needs no turn.
  mutating func update(_ state: inout APState, taskRows: Int) {
    guard !state.hasBackgroundTask else { return }
    state.due.allowance = 0
    if !state.due.hasBacklog(state.progress) {
      state.due.credit = 0
    } else if state.due.credit >= taskRows {
      state.due.allow(0, upTo: taskRows)
    } else if members.insert(state.partition).inserted {
      waiting.append(state.partition)
    }
  }

  mutating func nextTurn(isTaskRunning: Bool) -> (partition: PartitionID, rows: Int)? {
    guard !waiting.isEmpty else {
      if !isTaskRunning { turns = 0 }
      return nil
    }
    let partition: PartitionID = waiting.removeFirst()
    members.remove(partition)
    turns += 1
    return (partition, Self.turnRows << min(turns / Self.doublingTurns, Self.maximumDoublings))
  }
}
