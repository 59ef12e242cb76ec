/// Selects the operations that demonstrate a contradiction found by `RegisterZones`.
struct ZoneProof {
  private let history: ZoneHistory
  private let chains: ZoneChains

  init(_ history: ZoneHistory, _ chains: ZoneChains) {
    self.history = history
    self.chains = chains
  }

  /// Returns `positions` plus, for each write with an unknown outcome, an operation that observed
  /// its value. Only that observation proves that the write took effect.
  static func withObservers(_ positions: [Int], _ history: ZoneHistory) -> [Int] {
    var found = Set(positions)
    guard positions.contains(where: { history.operations[$0].isUnknown }) else {
      return found.sorted()
    }
    var observer = Array(repeating: -1, count: history.valueCount)
    var installer = observer
    var open: [Int] = []
    for (position, operation) in history.operations.enumerated() {
      if operation.kind == .cas || operation.kind == .write {
        installer[Int(operation.value)] = position
      }
      let seen: Int32
      switch operation.kind {
      case .read: seen = operation.value
      case .cas where !operation.isUnknown: seen = operation.expected
      default: continue
      }
      if observer[Int(seen)] < 0 { open.append(Int(seen)) }
      observer[Int(seen)] = position
    }
    while let value = open.popLast() {
      let position = installer[value]
      guard position >= 0, history.operations[position].kind == .cas else { continue }
      let expected = Int(history.operations[position].expected)
      if observer[expected] < 0 {
        observer[expected] = position
        open.append(expected)
      }
    }
    var waiting = positions
    while let position = waiting.popLast() {
      let operation = history.operations[position]
      guard operation.isUnknown else { continue }
      let observer = observer[Int(operation.value)]
      if observer >= 0 && found.insert(observer).inserted { waiting.append(observer) }
    }
    return found.sorted()
  }

  /// Pseudo-index for the write of the initial value, which precedes all operations.
  private static let beginning = -1

  /// Returns a sort key that puts the operations of a cas chain in linearization order. The key is
  /// twice the value's index in `valuesByRank`, plus one for a read, so that reads follow the write
  /// of their value.
  private func rank(_ position: Int) -> Int {
    if position == Self.beginning { return 0 }
    let operation = history.operations[position]
    return 2 * Int(chains.rank[Int(operation.value)]) + (operation.kind == .read ? 1 : 0)
  }

  /// Returns the operations of a block (one cas chain, with its reads) in linearization order.
  private func members(of block: Int) -> [Int] {
    let positions = history.operations.indices.filter {
      let operation = history.operations[$0]
      guard operation.kind != .mismatch && operation.kind != .nothing else { return false }
      let rank = chains.rank[Int(operation.value)]
      return rank >= 0 && chains.blockOfRank[Int(rank)] == Int32(block)
    }
    let sorted = ZoneSort.sorted(positions.map(Int32.init)) { UInt64(rank(Int($0))) }.map(Int.init)
    return block == 0 ? [Self.beginning] + sorted : sorted
  }

  private func start(_ position: Int) -> UInt64 {
    position == Self.beginning ? 0 : history.operations[position].start
  }

  private func end(_ position: Int) -> UInt64 {
    position == Self.beginning ? 0 : history.operations[position].end
  }

  private func completedProof(_ positions: [Int]) -> [Int] {
    Self.withObservers(positions.filter { $0 != Self.beginning }, history)
  }

  /// Returns the compare-and-sets that lead from one value to another in the same chain. `one` and
  /// `other` are indexes into `valuesByRank`, in either order.
  private func links(_ one: Int, _ other: Int) -> [Int] {
    (min(one, other)..<max(one, other)).map {
      Int(chains.writer[Int(chains.valuesByRank[$0 + 1])])
    }
  }

  /// Returns the two operations and the compare-and-sets that link their values.
  private func tied(_ one: Int, _ other: Int) -> [Int] {
    [one, other] + links(rank(one) / 2, rank(other) / 2)
  }

  /// Finds two operations of a block (one cas chain) whose real-time order contradicts the order of
  /// the chain. Prefers the pair that is closest together in the chain, within a limit on the work
  /// done.
  func order(in block: Int) -> ZoneContradiction {
    let members = members(of: block)
    var leastEnd = members.map { end($0) }
    for index in leastEnd.indices.dropLast().reversed() {
      leastEnd[index] = min(leastEnd[index], leastEnd[index + 1])
    }
    var best: (Int, Int)?
    var budget = 10_000_000
    for (index, early) in members.enumerated() where leastEnd[index] < start(early) {
      var other = index + 1
      while other < members.count
        && (end(members[other]) >= start(early) || rank(members[other]) == rank(early))
      {
        other += 1
        budget -= 1
      }
      guard other < members.count else { continue }
      let late = members[other]
      let isBetter = best.map { rank(late) - rank(early) < rank($0.1) - rank($0.0) }
      if isBetter ?? true { best = (early, late) }
      if budget <= 0 { break }
    }
    // The fallback is never used. The caller has established that such a pair exists, and the
    // budget stops the scan only after a pair is found.
    let (early, late) = best ?? (members[members.count - 1], members[0])
    return ZoneContradiction(
      kind: .order(early: early, late: late), positions: completedProof(tied(early, late)))
  }

  /// Selects the operations that show that each of two blocks (cas chains) must precede the other.
  func contradiction(_ one: Int, _ other: Int) -> ZoneContradiction {
    // Put the lower-numbered block first, because only the first block of the result may refer to
    // the initial value, which is in block 0.
    let first = members(of: min(one, other))
    let second = members(of: max(one, other))
    var mine = (first[0], first[0])
    var theirs = (second[0], second[0])
    for position in second {
      if end(position) < end(theirs.0) { theirs.0 = position }
      if start(position) > start(theirs.1) { theirs.1 = position }
    }
    // Shrink the proof. Each step keeps the two operations chosen from one block, and searches the
    // other block for two that are closer together in their cas chain.
    for _ in 0..<3 {
      mine = nearest(first, endedBefore: start(theirs.1), startedAfter: end(theirs.0)) ?? mine
      theirs = nearest(second, endedBefore: start(mine.1), startedAfter: end(mine.0)) ?? theirs
    }
    return ZoneContradiction(
      kind: .blocks(
        ended: mine.0 == Self.beginning ? nil : mine.0, beforeStartOf: theirs.1, and: theirs.0,
        beforeStartOfOwn: mine.1),
      positions: completedProof(tied(mine.0, mine.1) + tied(theirs.0, theirs.1)))
  }

  /// Returns two operations of `members`: one that ended before `endedBefore`, and one that started
  /// after `startedAfter`. Picks the pair with the fewest compare-and-sets between them.
  private func nearest(
    _ members: [Int], endedBefore: UInt64, startedAfter: UInt64
  ) -> (Int, Int)? {
    var ended: Int?
    var started: Int?
    var best: (Int, Int)?
    for position in members {
      if end(position) < endedBefore { ended = position }
      if start(position) > startedAfter { started = position }
      guard let ended, let started else { continue }
      let distance = abs(rank(started) / 2 - rank(ended) / 2)
      if best.map({ distance < abs(rank($0.1) / 2 - rank($0.0) / 2) }) ?? true {
        best = (ended, started)
      }
    }
    return best
  }

  /// Explains a failed cas that ran while its expected value was current. Selects one operation
  /// that shows that the value had been written, and one that shows that it had not been replaced
  /// yet.
  func mismatch(_ position: Int) -> ZoneContradiction {
    let operation = history.operations[position]
    let valueRank = Int(chains.rank[Int(operation.value)])
    let members = members(of: Int(chains.blockOfRank[valueRank]))
    let after = members.first { rank($0) >= 2 * valueRank && end($0) < operation.start }
    let before = members.last { rank($0) <= 2 * (valueRank + 1) && start($0) > operation.end }
    var positions = [position]
    for found in [after, before] {
      if let found { positions += [found] + links(rank(found) / 2, valueRank) }
    }
    return ZoneContradiction(
      kind: .mismatch(
        position, after: after == Self.beginning ? nil : after, before: before ?? position),
      positions: completedProof(positions))
  }

  /// Explains a failed cas that fits neither before its expected value was written nor after that
  /// value was replaced. `others` are the blocks (cas chains) that rule out those two choices.
  func squeezed(_ position: Int, between others: [Int]) -> ZoneContradiction {
    let valueRank = Int(chains.rank[Int(history.operations[position].value)])
    let own = Int(chains.blockOfRank[valueRank])
    var positions = [position]
    for block in [own] + others {
      let members = members(of: block)
      guard let early = members.min(by: { end($0) < end($1) }),
        let late = members.max(by: { start($0) < start($1) })
      else { continue }
      positions += tied(early, late)
      if block == own {
        positions += links(rank(early) / 2, valueRank) + links(rank(late) / 2, valueRank)
      }
    }
    return ZoneContradiction(kind: .squeezed(position), positions: completedProof(positions))
  }

  /// Explains a cas that failed after its expected value was written, although nothing can have
  /// overwritten that value in time. Returns `nil` if the cas may have preceded the write, or if
  /// some operation may have overwritten the value.
  ///
  /// The proof depends on all other writes together. The result therefore names only the failed cas
  /// and an operation that shows that the value had been written.
  func unfollowed(_ position: Int, _ blocks: ZoneBlocks) -> ZoneContradiction? {
    let mismatch = history.operations[position]
    let valueRank = Int(chains.rank[Int(mismatch.value)])
    let own = Int(chains.blockOfRank[valueRank])
    guard chains.isLastOfBlock(valueRank), blocks.earliestEndFrom[valueRank] < mismatch.start else {
      return nil
    }
    for block in 0..<blocks.count where block != own {
      if blocks.firstWriteStart[block] <= mismatch.end
        && blocks.firstEnd[block] >= blocks.lastStart[own]
      {
        return nil
      }
    }
    for operation in history.operations
    where operation.isUnknown && operation.start <= mismatch.end
      && chains.rank[Int(operation.value)] == ZoneChains.none
    {
      if operation.kind == .write { return nil }
      if operation.kind == .cas && operation.expected == mismatch.value { return nil }
    }
    let after = members(of: own).first {
      rank($0) >= 2 * valueRank && end($0) < mismatch.start
    }
    return ZoneContradiction(
      kind: .unfollowed(position, after: after == Self.beginning ? nil : after),
      positions: completedProof([position] + (after.map { [$0] } ?? [])))
  }
}
