/// Generates the successors of a configuration. Both searches use it.
///
/// A configuration at position r has linearized every operation that returned before r, some of the
/// operations open at r, and a number of operations from each class of unknown outcomes. Operations
/// are linearized just in time (Lowe, "Testing for linearizability", 2017): only while the
/// operation that returns at r has not been linearized. No linearization is missed, because any
/// other operation that an order places early can be deferred until after the preceding return.
///
/// The search does not branch on blind writes that no operation observes. When a blind write is
/// linearized, every other open blind write could be placed just before it and be overwritten
/// immediately. Such a write becomes "hidden": later, it may either count as done or still be
/// linearized. A blind write therefore needs to be linearized before the returning operation only
/// if some operation observes it. Otherwise it can be deferred until after that return, or hidden.
///
/// Two consequences are easy to miss. First, a blind write of the current state is not a no-op,
/// because it hides other writes: a delete of an absent key hides a write in flight. Second, a
/// write that is hidden when it returns may still be needed to overwrite a state. That applies to
/// the current state and to any state that would remain if the write were skipped.
///
/// Each slot therefore has two bits. One marks an update as linearized. The other marks an
/// operation as "free", meaning a linearized observation or a hidden blind write. Having more free
/// operations never makes a configuration worse.
struct SearchExpansion<Model: SearchModel> {
  struct Candidate {
    var action: Int
    /// The slot of an operation or, if `isOfClass` is set, of a class.
    var slot: Int
    var isOfClass: Bool
    var state: Int64
  }

  let space: SearchSpace
  var model: Model
  var cursor: SearchCursor
  private(set) var candidates: [Candidate] = []
  private let firstFreeWord: Int
  private let firstClassWord: Int
  /// Replaces any state that no remaining operation refers to, since all such states are
  /// equivalent.
  private let unreferencedState = UInt64(bitPattern: -1)

  init(_ space: SearchSpace, _ model: Model) {
    self.space = space
    self.model = model
    cursor = SearchCursor(space, model: model)
    firstFreeWord = 2 + space.slotWords
    firstClassWord = 2 + space.slotWords * 2
  }

  func initial(_ state: Int64) -> [UInt64] {
    var words: [UInt64] = Array(repeating: 0, count: space.stride)
    words[0] = UInt64(bitPattern: state)
    return words
  }

  func hasLinearizedReturning(_ words: [UInt64]) -> Bool {
    let slot = Int(space.slots[Int(space.returns[cursor.position])])
    let bit: UInt64 = 1 << UInt64(slot & 63)
    return
      (words[2 + slot >> 6] | words[firstFreeWord + slot >> 6] & cursor.observations[slot >> 6])
      & bit != 0
  }

  /// Returns whether the returning operation can be skipped, because it is optional or because
  /// another write may have overwritten it immediately.
  func mayHideReturning(_ words: [UInt64]) -> Bool {
    let returning = Int(space.returns[cursor.position])
    if !space.optional.isEmpty && space.optional[returning] { return true }
    let slot = Int(space.slots[returning])
    return words[firstFreeWord + slot >> 6] & cursor.blind[slot >> 6] & (1 << UInt64(slot & 63))
      != 0
  }

  /// Returns whether any remaining operation depends on the effect of the returning operation. It
  /// does if it needs the resulting state, or must not observe the state that would remain
  /// otherwise.
  ///
  /// If the returning operation is skipped, the state until the next update is one of: the current
  /// state, the result of another open operation, or the result of a blind write that the returning
  /// operation would have hidden.
  func isReturningUseful(_ words: [UInt64]) -> Bool {
    let returning = Int(space.returns[cursor.position])
    if Int(space.usefulUntil[Int(space.actions[returning])]) >= cursor.position { return true }
    if space.excludedUntil.isEmpty { return false }
    if isExcluded(Int64(bitPattern: words[0])) { return true }
    for word in cursor.updates.indices {
      var pending = cursor.updates[word] & ~words[2 + word]
      while pending != 0 {
        let operation = Int(cursor.open[word << 6 + pending.trailingZeroBitCount])
        pending &= pending - 1
        if operation != returning, leadsToExcluded(Int(space.actions[operation])) { return true }
      }
    }
    return cursor.liveClassSlots.contains { slot in
      let kind = space.classes[Int(cursor.classes[Int(slot)])]
      let used = Int(words[firstClassWord + Int(slot)])
      return used < kind.born.count && Int(kind.born[used]) <= cursor.position
        && leadsToExcluded(kind.action)
    }
  }

  private func leadsToExcluded(_ action: Int) -> Bool {
    model.produced(by: action).map { isExcluded($0) } ?? false
  }

  /// Returns whether an operation that has not returned yet must not observe `state`.
  private func isExcluded(_ state: Int64) -> Bool {
    state >= 0 && state < Int64(space.excludedUntil.count)
      && Int(space.excludedUntil[Int(state)]) >= cursor.position
  }

  /// Linearizes every open observation that is consistent with the current state, and returns
  /// whether there was any. This is safe because an open observation does not affect other
  /// operations, so an order that places it later can also place it now.
  @discardableResult
  mutating func observe(_ words: inout [UInt64]) -> Bool {
    let state = Int64(bitPattern: words[0])
    var found = false
    for word in cursor.observations.indices {
      var pending = cursor.observations[word] & ~words[firstFreeWord + word]
      while pending != 0 {
        let bit = pending.trailingZeroBitCount
        pending &= pending - 1
        let operation = Int(cursor.open[word << 6 + bit])
        if model.next(Int(space.actions[operation]), after: state) != nil {
          words[firstFreeWord + word] |= 1 << UInt64(bit)
          found = true
        }
      }
    }
    return found
  }

  /// Advances a configuration to the next position. The returning operation must already be
  /// accounted for.
  func advance(_ words: inout [UInt64]) {
    let slot = Int(space.slots[Int(space.returns[cursor.position])])
    words[2 + slot >> 6] &= ~(1 << UInt64(slot & 63))
    words[firstFreeWord + slot >> 6] &= ~(1 << UInt64(slot & 63))
    if !space.mentionedUntil.isEmpty && words[0] != unreferencedState {
      let state = Int(Int64(bitPattern: words[0]))
      if state >= space.mentionedUntil.count
        || Int(space.mentionedUntil[state]) <= cursor.position
      {
        words[0] = unreferencedState
      }
    }
    words[1] = UInt64(cursor.position + 1)
    for slot in cursor.liveClassSlots where words[firstClassWord + Int(slot)] != 0 {
      if space.classes[Int(cursor.classes[Int(slot)])].last == cursor.position {
        words[firstClassWord + Int(slot)] = 0
      }
    }
  }

  /// Fills `candidates` with the operations that may be linearized next, the returning operation
  /// first.
  mutating func collect(_ words: [UInt64]) {
    candidates.removeAll(keepingCapacity: true)
    let returning = Int(space.returns[cursor.position])
    let state = Int64(bitPattern: words[0])
    let action = Int(space.actions[returning])
    if model.commutes(action), !awaitsObservation(words),
      let after = model.next(action, after: state)
    {
      candidates.append(
        Candidate(
          action: action, slot: Int(space.slots[returning]), isOfClass: false, state: after))
      return
    }
    collectOpen(words, state)
    if let first = candidates.firstIndex(where: {
      $0.slot == Int(space.slots[returning])
    }) {
      candidates.swapAt(0, first)
    }
    let open = candidates.count
    for slot in cursor.liveClassSlots {
      let kind = space.classes[Int(cursor.classes[Int(slot)])]
      let used = Int(words[firstClassWord + Int(slot)])
      guard used < kind.born.count, Int(kind.born[used]) <= cursor.position,
        let after = model.next(kind.action, after: state),
        after != state || model.isBlind(kind.action) && canHideMore(words)
      else { continue }
      // Prefer an open operation with the same action, because that operation has to complete.
      if candidates[..<open].contains(where: { $0.action == kind.action }) { continue }
      candidates.append(
        Candidate(action: kind.action, slot: Int(slot), isOfClass: true, state: after))
    }
  }

  /// Returns whether any open blind write is neither linearized nor hidden yet.
  private func canHideMore(_ words: [UInt64]) -> Bool {
    for word in cursor.blind.indices
    where cursor.blind[word] & ~(words[2 + word] | words[firstFreeWord + word]) != 0 { return true }
    return false
  }

  /// Adds the open updates to `candidates`. Among updates with the same action, only the first to
  /// return is added, because it can swap places with any equivalent update that precedes it.
  private mutating func collectOpen(_ words: [UInt64], _ state: Int64) {
    for word in cursor.updates.indices {
      var pending = cursor.updates[word] & ~words[2 + word]
      while pending != 0 {
        let slot = word << 6 + pending.trailingZeroBitCount
        pending &= pending - 1
        let operation = Int(cursor.open[slot])
        let action = Int(space.actions[operation])
        guard let after = model.next(action, after: state) else { continue }
        let candidate = Candidate(action: action, slot: slot, isOfClass: false, state: after)
        if let same = candidates.firstIndex(where: { $0.action == action }) {
          let other = Int(cursor.open[candidates[same].slot])
          if space.returnPosition[operation] < space.returnPosition[other] {
            candidates[same] = candidate
          }
        } else {
          candidates.append(candidate)
        }
      }
    }
  }

  private func awaitsObservation(_ words: [UInt64]) -> Bool {
    for word in cursor.observations.indices
    where cursor.observations[word] & ~words[firstFreeWord + word] != 0 { return true }
    return false
  }

  /// Writes the configuration that results from linearizing `candidate` to `target`. Returns false
  /// if the step is useless: its effect is not required now, and no open operation can observe the
  /// effect before it is overwritten.
  mutating func apply(
    _ candidate: Candidate, to words: [UInt64], into target: inout [UInt64]
  ) -> Bool {
    for word in words.indices { target[word] = words[word] }
    target[0] = UInt64(bitPattern: candidate.state)
    if candidate.isOfClass {
      target[firstClassWord + candidate.slot] += 1
    } else {
      target[2 + candidate.slot >> 6] |= 1 << UInt64(candidate.slot & 63)
    }
    let isBlind = model.isBlind(candidate.action)
    for word in cursor.blind.indices {
      if isBlind { target[firstFreeWord + word] |= cursor.blind[word] }
      target[firstFreeWord + word] &= ~target[2 + word]
    }
    let returning = Int(space.slots[Int(space.returns[cursor.position])])
    let isReturning = !candidate.isOfClass && candidate.slot == returning
    if !isReturning {
      // If the returning operation is to be hidden, the candidate can be deferred until after the
      // return. This branch therefore clears the returning operation's free bit.
      target[firstFreeWord + returning >> 6] &= ~(1 << UInt64(returning & 63))
    }
    let wasSeen = observe(&target)
    let isOptional = candidate.isOfClass || isBlind && !isReturning
    return !isOptional || wasSeen || enablesUpdate(candidate.state, target)
  }

  private mutating func enablesUpdate(_ state: Int64, _ words: [UInt64]) -> Bool {
    for word in cursor.updates.indices {
      var pending = cursor.updates[word] & ~words[2 + word]
      while pending != 0 {
        let slot = word << 6 + pending.trailingZeroBitCount
        pending &= pending - 1
        let action = Int(space.actions[Int(cursor.open[slot])])
        if !model.isBlind(action), model.next(action, after: state) != nil { return true }
      }
    }
    for slot in cursor.liveClassSlots {
      let kind = space.classes[Int(cursor.classes[Int(slot)])]
      let used = Int(words[firstClassWord + Int(slot)])
      if used < kind.born.count, Int(kind.born[used]) <= cursor.position,
        !model.isBlind(kind.action),
        model.next(kind.action, after: state) != nil
      {
        return true
      }
    }
    return false
  }
}
