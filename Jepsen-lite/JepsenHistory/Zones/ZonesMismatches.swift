/// The constraints that failed compare-and-sets ("mismatches") place on the order of the blocks.
/// `ZoneBlocks` defines blocks, their zones, `f` and `s`.
///
/// A mismatch D on a value `e` of block K must either precede the writer of `e` or follow its
/// replacement. D is "forced late" if an operation of K from that writer onward is before D. It is
/// "forced early" if D is before an operation of K up to the cas that replaced `e`, or up to the
/// end of K if there is none.
///
/// 1. If both hold, the history is not linearizable.
/// 2. If D is forced early, it adds no constraint, because every operation before D is also before
///    an operation of K. By symmetry, the same holds if D is forced late and a cas replaced `e`.
/// 3. If D is forced late and `e` is K's last value, another block or a spare must replace `e`,
///    with a write that starts by `D.end`.
/// 4. If neither holds, placing D early raises `s(K)` to at least `D.start`, and placing it late
///    lowers `f(K)` to at most `D.end`. If one side contradicts a forward zone, the other is
///    forced. If both do, the history is not linearizable.
///
/// The mismatches that remain open are tried early and then late, and `ZoneSchedule` chooses the
/// replacing blocks by heuristics. Each mismatch then goes to the earliest valid point of the
/// order, which leaves the most room for later ones. Some of these choices are arbitrary. A failed
/// attempt therefore proves a violation only in case 3, if no spare could have replaced `e` and no
/// block N with `f(N) ≥ s(K)` starts its first write by `D.end`.
struct ZoneMismatches {
  private struct Open {
    var position: Int32
    var block: Int32
    var isLast: Bool
  }

  /// For each block (cas chain), the time by which a write that overwrites its last value must
  /// start. This is the earliest end of a failed cas that needs that value overwritten.
  /// `ZoneHistory.never` if there is no such cas.
  private(set) var mustBeFollowedBy: [UInt64]
  /// For each block (cas chain), the failed cas that sets its `mustBeFollowedBy` deadline, or -1.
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

  /// Decides, for each failed cas that is still undecided, whether to linearize it before its
  /// expected value is written or after that value is replaced.
  ///
  /// Either choice changes the time span of the block (cas chain) that contains the value. "Before"
  /// raises the block's `lastStart` to the start of the cas. "After" lowers the block's `firstEnd`
  /// to the end of the cas. If one choice contradicts another block, the other choice is forced. If
  /// both do, and no earlier choice for this block was a guess, the history is not linearizable. In
  /// that case, returns the cas and the two conflicting blocks.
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
        let blocksBefore = blocks.conflictingBlock(
          firstEnd: first, lastStart: max(last, start), forward: forward, but: block)
        let blocksAfter = blocks.conflictingBlock(
          firstEnd: min(first, end), lastStart: last, forward: forward, but: block)
        let goesBefore: Bool
        switch (blocksBefore, blocksAfter) {
        case (let one?, let other?):
          // Both choices conflict. That proves a violation only if every earlier choice was forced
          // rather than guessed.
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
