import KVBase
import KVCommand
import KVMoves

/// Simulates an operator who sets the replication factors of a profile, each after every partition
/// has reached the previous one. A run fails unless all are reached by the end of the recovery.
struct ReplicationOperator {
  /// The load from which a run is expected to include a decrease. An ap run needs about 21 s.
  private static let secondsForADecrease: UInt64 = 30

  /// The factors that the partitions have yet to reach.
  private(set) var pending: ArraySlice<Int>
  /// One seed in four also aborts and pauses the moves.
  private var interference: MoveInterference?

  init(_ options: SimulationOptions) {
    pending = options.profile.factors.dropFirst()
    if options.seed % 4 == 3 { interference = MoveInterference(options) }
  }

  /// Returns the next command to propose, if any. Called ten times per second.
  mutating func next(_ map: ClusterMap, _ world: World) -> MetaCommand? {
    let hasLoadEnded = world.time >= world.loadEnds
    let hasTimeToDecrease = world.options.seconds >= Self.secondsForADecrease
    if hasTimeToDecrease { world.observer.counts.runsWithTimeToDecrease = 1 }
    if let command = interference?.next(map, hasLoadEnded: hasLoadEnded) { return command }
    guard let factor = pending.first, world.time > 2_000_000_000 else { return nil }
    guard map.replication == factor else { return .setReplication(UInt8(factor)) }
    let sets = map.replicaSets.dropFirst()
    guard MovePlan.isSettled(map), sets.allSatisfy({ $0.voters.count == factor }) else {
      return nil
    }
    let isDecrease = factor < world.options.profile.factors[pending.startIndex - 1]
    if isDecrease, hasTimeToDecrease, !hasLoadEnded { world.observer.counts.runsWithDecrease = 1 }
    pending.removeFirst()
    if !hasLoadEnded { world.observer.counts.memberChanges += 1 }
    return nil
  }
}
