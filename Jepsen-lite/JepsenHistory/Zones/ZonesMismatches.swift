/// The constraints that failed compare-and-sets ("mismatches") place on the order of the blocks.
///
/// A mismatch that expected `e` must be linearized before the write of `e`, or after the operation
/// that replaced `e`. The block of `e` alone often determines which, and the mismatch then adds no
/// constraint. The exception is a mismatch after the last value of a block: another block must then
/// start before the mismatch ends.
struct ZoneMismatches {
  private struct Open {
    var position: Int32
    var block: Int32
    var isLast: Bool
  }

  /// For each block, the deadline by which a following block must start: the earliest end among the
  /// failed compare-and-sets that need the block's last value replaced.
  private(set) var mustBeFollowedBy: [UInt64]
  /// For each block, the failed cas that determines its `mustBeFollowedBy` deadline.
  private(set) var waitingMismatch: [Int32]
  private(set) var areAnyWaiting = false
  private var open: [Open] = []

  var areAnyOpen: Bool { !open.isEmpty }

  init(
    _ history: ZoneHistory, _ chains: ZoneChains, _ blocks: ZoneBlocks
  ) throws(ZoneEnd) {
    mustBeFollowedBy = Array(repeating: ZoneHistory.never, count: blocks.count)
    waitingMismatch = Array(repeating: -1, count: blocks.count)
    guard history.mismatchCount > 0 else { return }
    for (position, operation) in history.operations.enumerated() where operation.kind == .mismatch {
      let rank = Int(chains.rank[Int(operation.value)])
      guard rank >= 0 else { continue }
      let isAfterInstaller = blocks.earliestEndFrom[rank] < operation.start
      let isBeforeEnd = operation.end < blocks.latestStartUpTo[rank]
      let block = Int(chains.blockOfRank[rank])
      let isLast = chains.isLastOfBlock(rank)
      switch (isAfterInstaller, isBeforeEnd) {
      case (true, true): throw .violated(ZoneProof(history, chains).mismatch(position))
      case (true, false): if isLast { wait(Int32(position), block, operation.end) }
      case (false, true): break
      case (false, false):
        open.append(Open(position: Int32(position), block: Int32(block), isLast: isLast))
      }
    }
  }

  private mutating func wait(_ position: Int32, _ block: Int, _ end: UInt64) {
    areAnyWaiting = true
    guard end < mustBeFollowedBy[block] || waitingMismatch[block] < 0 else { return }
    mustBeFollowedBy[block] = end
    waitingMismatch[block] = position
  }

  /// Decides, for each mismatch that its own block leaves open, whether it goes before or after its
  /// expected value. Placing it before raises the block's last start to the mismatch's start.
  /// Placing it after lowers the block's first end to the mismatch's end. If the forward zones
  /// allow only one side, that side is forced. If they allow neither, the history is not
  /// linearizable, and the mismatch and the conflicting blocks are returned.
  mutating func choose(
    _ history: ZoneHistory, _ blocks: inout ZoneBlocks, forward: [Int32], prefersAfter: Bool
  ) -> (position: Int, around: [Int])? {
    let byBlock = ZoneSort.sorted((0..<Int32(open.count)).map { $0 }) {
      UInt64(open[Int($0)].block)
    }
    var from = 0
    while from < byBlock.count {
      let block = open[Int(byBlock[from])].block
      var to = from
      while to < byBlock.count && open[Int(byBlock[to])].block == block { to += 1 }
      let group = byBlock[from..<to].map { open[Int($0)] }
      if let stuck = decide(
        group, Int(block), history, &blocks, forward: forward, prefersAfter: prefersAfter)
      {
        return stuck
      }
      from = to
    }
    return nil
  }

  private mutating func decide(
    _ group: [Open], _ block: Int, _ history: ZoneHistory, _ blocks: inout ZoneBlocks,
    forward: [Int32], prefersAfter: Bool
  ) -> (position: Int, around: [Int])? {
    var left = group
    var isForced = true
    while !left.isEmpty {
      var undecided: [Open] = []
      var hasChanged = false
      for item in left {
        let start = history.operations[Int(item.position)].start
        let end = history.operations[Int(item.position)].end
        let first = blocks.firstEnd[block]
        let last = blocks.lastStart[block]
        if start <= last || (!item.isLast && end >= first) { continue }
        let blocksBefore = blocks.forwardAround(
          firstEnd: first, lastStart: max(last, start), forward: forward, but: block)
        let blocksAfter = blocks.forwardAround(
          firstEnd: min(first, end), lastStart: last, forward: forward, but: block)
        let goesBefore: Bool
        switch (blocksBefore, blocksAfter) {
        case (let one?, let other?):
          // A conflict proves a violation only if every placement so far was forced.
          if isForced { return (Int(item.position), [one, other]) }
          continue
        case (nil, _?): goesBefore = true
        case (_?, nil): goesBefore = false
        case (nil, nil):
          if isForced {
            undecided.append(item)
            continue
          }
          goesBefore = !prefersAfter && first >= last
        }
        hasChanged = true
        if goesBefore {
          blocks.lastStart[block] = max(last, start)
        } else {
          blocks.firstEnd[block] = min(first, end)
          if item.isLast { wait(item.position, block, end) }
        }
      }
      if !hasChanged { isForced = false }
      left = undecided
      if !isForced && undecided.isEmpty { break }
    }
    return nil
  }
}
