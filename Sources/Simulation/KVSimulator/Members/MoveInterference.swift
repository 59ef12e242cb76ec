import KVBase
import KVCommand

/// A person who aborts, pauses and limits moves, drains nodes and chooses leaders, at random while
/// members change. After the load, moves are resumed.
struct MoveInterference {
  private var random: SeededRandom

  init(seed: UInt64) { random = SeededRandom(seed: ~seed) }

  /// Asked ten times a second.
  mutating func next(_ map: ClusterMap, hasLoadEnded: Bool) -> MetaCommand? {
    if map.movePolicy.isPaused, hasLoadEnded || random.chance(1, in: 3) {
      return .pauseMoves(false)
    }
    guard !hasLoadEnded else { return nil }
    let member = map.members[Int(random.below(UInt64(map.members.count)))]
    let group = GroupID(UInt32(random.below(UInt64(map.replicaSets.count))))
    // The last stage is short, and the one in which the group's voters may have changed already.
    let isEnding = map.replicaSets.dropFirst().contains {
      $0.move?.stage == .ready && !$0.isMovingBack
    }
    switch random.below(40) {
    case 0: return .abortMoves
    case 1..<8 where isEnding: return .abortMoves
    case 8: return .pauseMoves(true)
    case 9: return .limitMoves(atOnce: UInt16(random.below(4)), bytesPerSecond: random.below(2))
    case 10:
      return member.state == .drained ? .undrainMember(member.node) : .drainMember(member.node)
    case 11: return .preferLeaders([LeaderChoice(group, member.node)])
    default: return nil
    }
  }
}
