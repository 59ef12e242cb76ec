/// Computes the time span of each block, and finds blocks that contradict each other. A block is a
/// write, the chain of successful compare-and-sets that starts from its value, and the reads of
/// those values. Two blocks never interleave in a linearization.
///
/// Within a block, no operation may end before an earlier one in the sequence starts. This is also
/// sufficient, once each value's reads are sorted by start.
///
/// Let `f(B)` be the earliest end and `s(B)` the latest start in block B. If `f(A) < s(B)`, written
/// `A → B`, some operation of A is before one of B, so all of A precedes all of B. Otherwise B may
/// precede A. An order of blocks therefore respects time if and only if it respects `→`.
///
/// If `→` has a cycle, it has one of length two. A longer shortest cycle `B1 → B2 → … → B1` would
/// have no chords, so `f(Bi) ≥ s(B(i+2)) > f(B(i+1))`. Then `f` would decrease all the way around
/// the cycle, which is impossible. It is thus enough to find two blocks with `A → B` and `B → A`.
///
/// The interval between `f` and `s` is the block's "zone", which is "forward" if `f < s` and
/// "backward" otherwise. Two blocks contradict each other if their forward zones overlap, or if a
/// backward zone lies inside a forward one.
///
/// Without a contradiction, sorting the blocks by `max(f, s)`, with forward zones first among
/// equals, gives a valid order. Suppose that X is next and that a remaining block Y has `Y → X`.
/// Then `f(Y) < s(X) ≤ max(f(Y), s(Y))`, so Y's zone is forward and ends at `s(Y)`. If
/// `f(X) < s(Y)`, the blocks contradict each other. Otherwise both zones end together and X's is
/// backward, so Y would have been sorted first.
struct ZoneBlocks {
  /// For each block (a write and its chain of compare-and-sets, with their reads), the earliest end
  /// time and the latest start time of its operations. `ZoneMismatches.choose` adjusts both to
  /// account for failed compare-and-sets.
  var firstEnd: [UInt64] = []
  var lastStart: [UInt64] = []
  /// For each block (a write and its chain of compare-and-sets), the start time of that write. 0
  /// for the block of the initial value.
  private(set) var firstWriteStart: [UInt64] = []
  /// For each value, a time by which it had certainly been written: the earliest end among its
  /// write and all later operations in its cas chain. Indexed by `ZoneChains.rank`.
  private(set) var earliestEndFrom: [UInt64] = []
  /// For each value, a time until which it had certainly not been replaced. This is the latest
  /// start among the operations in its cas chain, up to and including the cas that replaces the
  /// value. Indexed by `ZoneChains.rank`.
  private(set) var latestStartUpTo: [UInt64] = []

  var count: Int { firstEnd.count }

  init(_ history: ZoneHistory, _ chains: ZoneChains) throws(ZoneEnd) {
    let stageCount = chains.valuesByRank.count
    var readFirstEnd = Array(repeating: ZoneHistory.never, count: stageCount)
    var readLastStart: [UInt64] = Array(repeating: 0, count: stageCount)
    for operation in history.operations where operation.kind == .read {
      let rank = Int(chains.rank[Int(operation.value)])
      readFirstEnd[rank] = min(readFirstEnd[rank], operation.end)
      readLastStart[rank] = max(readLastStart[rank], operation.start)
    }
    earliestEndFrom = Array(repeating: ZoneHistory.never, count: stageCount)
    latestStartUpTo = Array(repeating: 0, count: stageCount)
    for block in 0..<chains.blockCount {
      let range = Int(chains.firstRank[block])..<Int(chains.firstRank[block + 1])
      try add(range, block, history, chains, readFirstEnd, readLastStart)
    }
  }

  private mutating func add(
    _ range: Range<Int>, _ block: Int, _ history: ZoneHistory, _ chains: ZoneChains,
    _ readFirstEnd: [UInt64], _ readLastStart: [UInt64]
  ) throws(ZoneEnd) {
    var latest: UInt64 = 0
    for rank in range {
      var start: UInt64 = 0
      var end: UInt64 = 0
      let installer = chains.writer[Int(chains.valuesByRank[rank])]
      if installer >= 0 {
        start = history.operations[Int(installer)].start
        end = history.operations[Int(installer)].end
      }
      if end < latest { throw .violated(ZoneProof(history, chains).order(in: block)) }
      latest = max(latest, start)
      if rank == range.lowerBound {
        firstWriteStart.append(start)
      } else {
        latestStartUpTo[rank - 1] = latest
      }
      if readFirstEnd[rank] < latest {
        throw .violated(ZoneProof(history, chains).order(in: block))
      }
      latest = max(latest, readLastStart[rank])
      earliestEndFrom[rank] = min(end, readFirstEnd[rank])
    }
    latestStartUpTo[range.upperBound - 1] = latest
    var earliest = ZoneHistory.never
    for rank in range.reversed() {
      earliest = min(earliest, earliestEndFrom[rank])
      earliestEndFrom[rank] = earliest
    }
    firstEnd.append(earliest)
    lastStart.append(latest)
  }

  func isForward(_ block: Int) -> Bool { firstEnd[block] < lastStart[block] }

  /// Returns the blocks (cas chains) in which one operation ended before another started, sorted by
  /// their earliest end. Gibbons and Korach call the time span of such a block a "forward zone".
  func forward() -> [Int32] {
    ZoneSort.sorted((0..<Int32(count)).filter { isForward(Int($0)) }) { firstEnd[Int($0)] }
  }

  /// Returns two blocks (cas chains) that must each precede the other, if there are any.
  func contradiction(forward: [Int32]) -> (Int, Int)? {
    var previous: Int32?
    for block in forward {
      if let previous, firstEnd[Int(block)] < lastStart[Int(previous)] {
        return (Int(previous), Int(block))
      }
      previous = block
    }
    // The loop above showed that the time spans of the `forward` blocks are disjoint. Any other
    // block contradicts one of them only by lying inside its span. It is therefore enough to
    // compare with the last span that starts earlier.
    let backward = ZoneSort.sorted((0..<Int32(count)).filter { !isForward(Int($0)) }) {
      lastStart[Int($0)]
    }
    var next = 0
    for block in backward {
      while next < forward.count && firstEnd[Int(forward[next])] < lastStart[Int(block)] {
        next += 1
      }
      if next > 0, firstEnd[Int(block)] < lastStart[Int(forward[next - 1])] {
        return (Int(forward[next - 1]), Int(block))
      }
    }
    return nil
  }

  /// Tests a proposed time span for the block (cas chain) `own`: earliest end `first` and latest
  /// start `last`. Returns a block in `forward` that would then have to both precede and follow
  /// `own`, or `nil` if there is none.
  func conflictingBlock(
    firstEnd first: UInt64, lastStart last: UInt64, forward: [Int32], but own: Int
  ) -> Int? {
    let earlier: Int = forward.countSorted { firstEnd[Int($0)] < last }
    for index in [earlier - 1, earlier - 2] where index >= 0 {
      let block = Int(forward[index])
      if block != own && first < lastStart[block] { return block }
    }
    return nil
  }
}
