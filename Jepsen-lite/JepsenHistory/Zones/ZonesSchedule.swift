/// Orders the blocks consistently with real time. A block is a write and its chain of successful
/// compare-and-sets, with their reads.
///
/// A block "waits" if a failed cas needs its last value overwritten. The next block in the order,
/// its "follower", must then start before that cas ends.
///
/// By default, blocks are sorted by the later of their `firstEnd` and `lastStart`. That order is
/// always valid if no two blocks contradict each other. It places each block as late as possible,
/// so that many candidates remain when a waiting block needs a follower.
struct ZoneSchedule {
  /// A heuristic for blocks (cas chains) that "wait" to be overwritten, because a failed cas needs
  /// their last value gone. Such a block can be moved ahead of a block that does not wait, which
  /// then overwrites it. The cases differ in which blocks are moved. No single case works for every
  /// history, so the caller tries each in turn.
  enum Early: CaseIterable {
    /// Move only the blocks that wait to be overwritten and come directly next in the default
    /// order.
    case dueNext
    /// Move every nearby block that waits to be overwritten, if real time allows.
    case all
    case none
  }

  /// The resulting order. A non-negative entry is the number of a block (cas chain). A negative
  /// entry is the bitwise complement of an operation index. That operation is an unobserved write
  /// or cas with an unknown outcome, inserted to explain a failed cas.
  private(set) var order: [Int32] = []
  /// The first block (cas chain) whose last value could not be overwritten in time to explain a
  /// failed cas.
  private(set) var stuckBlock: Int?

  private let early: Early
  private let blocks: ZoneBlocks
  private let mismatches: ZoneMismatches
  private var byZoneEnd: [Int32]
  private var byFirstEnd: [Int32] = []
  private var isDone: [Bool] = []
  private var nextByFirstEnd = 0

  /// Maximum number of blocks (cas chains) to examine when looking for one that can overwrite the
  /// current value immediately. Only blocks in progress at that time qualify, so there are rarely
  /// more candidates than clients.
  private static let maximumLookahead = 256

  init(
    _ history: ZoneHistory, _ chains: ZoneChains, _ blocks: ZoneBlocks,
    _ mismatches: ZoneMismatches, _ early: Early
  ) {
    self.early = early
    self.blocks = blocks
    self.mismatches = mismatches
    let all = (0..<Int32(blocks.count)).map { $0 }
    let forwardFirst =
      all.filter { blocks.isForward(Int($0)) } + all.filter { !blocks.isForward(Int($0)) }
    byZoneEnd = ZoneSort.sorted(forwardFirst) {
      max(blocks.firstEnd[Int($0)], blocks.lastStart[Int($0)])
    }
    guard mismatches.areAnyWaiting else {
      order = byZoneEnd
      return
    }
    byFirstEnd = ZoneSort.sorted(all) { blocks.firstEnd[Int($0)] }
    isDone = Array(repeating: false, count: blocks.count)
    order.reserveCapacity(blocks.count)
    run(ZoneSpares(history, chains, takesMissed: early == .none))
  }

  private func waits(_ block: Int) -> Bool {
    mismatches.mustBeFollowedBy[block] != ZoneHistory.never
  }

  private var leastFirstEnd: UInt64 {
    mutating get {
      while nextByFirstEnd < byFirstEnd.count && isDone[Int(byFirstEnd[nextByFirstEnd])] {
        nextByFirstEnd += 1
      }
      return nextByFirstEnd < byFirstEnd.count
        ? blocks.firstEnd[Int(byFirstEnd[nextByFirstEnd])] : ZoneHistory.never
    }
  }

  private mutating func put(_ block: Int) {
    order.append(Int32(block))
    isDone[block] = true
  }

  private mutating func run(_ spares: ZoneSpares) {
    var spares = spares
    var next = 0
    // The block placed last, and the time by which the next write must start in order to explain a
    // failed cas.
    var last = -1
    var deadline = ZoneHistory.never
    while true {
      while next < byZoneEnd.count && isDone[Int(byZoneEnd[next])] { next += 1 }
      let due = next < byZoneEnd.count ? Int(byZoneEnd[next]) : -1
      if deadline != ZoneHistory.never && (due < 0 || blocks.firstWriteStart[due] > deadline) {
        if let spare = spares.next(
          after: last, startedBy: deadline, least: leastFirstEnd, isOwn: true)
        {
          order.append(~spare)
          deadline = ZoneHistory.never
          last = -1
        } else if let block = moveBack(
          after: last, by: deadline,
          before: due < 0 ? ZoneHistory.never : blocks.firstWriteStart[due])
        {
          last = block
          deadline = mismatches.mustBeFollowedBy[block]
        } else if let block = findFollower(after: next, releasedBy: deadline) {
          put(block)
          last = block
          deadline = mismatches.mustBeFollowedBy[block]
        } else if let spare = spares.next(
          after: last, startedBy: deadline, least: leastFirstEnd, isOwn: false)
        {
          order.append(~spare)
          deadline = ZoneHistory.never
          last = -1
        } else {
          stuckBlock = stuckBlock ?? last
          deadline = ZoneHistory.never
        }
        continue
      }
      guard due >= 0 else { return }
      var block = due
      if !waits(due), let early = waitingAfter(next, releasedBy: deadline) { block = early }
      put(block)
      last = block
      deadline = mismatches.mustBeFollowedBy[block]
    }
  }

  /// Returns a block (cas chain) that must be overwritten soon to explain a failed cas. The caller
  /// places it now, so that the block at `byZoneEnd[due]` overwrites it. Unless the strategy is
  /// `.all`, the scan stops at the first block that has no such requirement.
  private mutating func waitingAfter(_ due: Int, releasedBy deadline: UInt64) -> Int? {
    guard early != .none else { return nil }
    var position = due + 1
    let least = leastFirstEnd
    let look = early == .all ? 64 : Self.maximumLookahead
    while position < byZoneEnd.count && position < due + look {
      let block = Int(byZoneEnd[position])
      position += 1
      if isDone[block] { continue }
      guard waits(block) else {
        if early == .all { continue }
        return nil
      }
      if blocks.lastStart[block] <= least && blocks.firstWriteStart[block] <= deadline {
        return block
      }
    }
    return nil
  }

  /// Moves an already placed block (cas chain) to the end of the order, so that it overwrites the
  /// block `last` by `deadline`. Returns the moved block, or `nil` if none qualifies. If the moved
  /// block must itself be overwritten by some time, that time must not be before `next`, the start
  /// of the next write.
  private mutating func moveBack(
    after last: Int, by deadline: UInt64, before next: UInt64
  ) -> Int? {
    var latest = blocks.lastStart[last]
    var index = order.count - 2
    while index > 0 && index >= order.count - Self.maximumLookahead && order[index] >= 0 {
      let block = Int(order[index])
      let previous = Int(order[index - 1])
      if blocks.firstEnd[block] >= latest, blocks.firstWriteStart[block] <= deadline,
        mismatches.mustBeFollowedBy[block] >= next,
        previous < 0
          || mismatches.mustBeFollowedBy[previous] >= blocks.firstWriteStart[Int(order[index + 1])]
      {
        order.remove(at: index)
        order.append(Int32(block))
        return block
      }
      latest = max(latest, blocks.lastStart[block])
      index -= 1
    }
    return nil
  }

  /// Returns a block (cas chain) that is not placed yet, may come next in real time, and whose
  /// first write starts by `deadline`.
  private mutating func findFollower(after due: Int, releasedBy deadline: UInt64) -> Int? {
    let least = leastFirstEnd
    var position = due + 1
    while position < byZoneEnd.count && position < due + Self.maximumLookahead {
      let block = Int(byZoneEnd[position])
      position += 1
      if !isDone[block] && blocks.lastStart[block] <= least
        && blocks.firstWriteStart[block] <= deadline
      {
        return block
      }
    }
    return nil
  }
}

/// The "spare" operations: writes and compare-and-sets with unknown outcomes whose values were
/// never observed. They may have taken effect. `ZoneSchedule` inserts one only to explain a failed
/// cas, when the next block in the default order starts too late to do so.
struct ZoneSpares {

  private let history: ZoneHistory
  private var writes: [Int32] = []
  private var nextWrite = 0
  /// For each block (cas chain), an unobserved cas with an unknown outcome that could have replaced
  /// the block's last value, or -1. If there are several, this is the one that started first.
  private var own: [Int32] = []

  init(_ history: ZoneHistory, _ chains: ZoneChains, takesMissed: Bool) {
    self.history = history
    own = Array(repeating: -1, count: chains.blockCount)
    var isMissed = Array(repeating: false, count: history.valueCount)
    for operation in history.operations where operation.kind == .mismatch {
      isMissed[Int(operation.value)] = true
    }
    var found: [Int32] = []
    for (position, operation) in history.operations.enumerated() where operation.isUnknown {
      guard operation.kind == .write || operation.kind == .cas,
        chains.rank[Int(operation.value)] == ZoneChains.none
      else { continue }
      if operation.kind == .write {
        if takesMissed || !isMissed[Int(operation.value)] { found.append(Int32(position)) }
        continue
      }
      let rank = Int(chains.rank[Int(operation.expected)])
      guard rank >= 0, chains.isLastOfBlock(rank) else { continue }
      let block = Int(chains.blockOfRank[rank])
      if own[block] < 0 || operation.start < history.operations[Int(own[block])].start {
        own[block] = Int32(position)
      }
    }
    writes = ZoneSort.sorted(found) { history.operations[Int($0)].start }
  }

  /// Returns an unobserved operation that can overwrite the last value of `block`: a cas if `isOwn`
  /// is set, otherwise a write. The operation must start by `deadline`. It must also start by
  /// `least`, the earliest end among the operations that will follow it.
  mutating func next(
    after block: Int, startedBy deadline: UInt64, least: UInt64, isOwn: Bool
  ) -> Int32? {
    if isOwn {
      guard block >= 0, own[block] >= 0 else { return nil }
      let start = history.operations[Int(own[block])].start
      return start <= deadline && start <= least ? own[block] : nil
    }
    guard nextWrite < writes.count else { return nil }
    let start = history.operations[Int(writes[nextWrite])].start
    guard start <= deadline && start <= least else { return nil }
    nextWrite += 1
    return writes[nextWrite - 1]
  }
}
