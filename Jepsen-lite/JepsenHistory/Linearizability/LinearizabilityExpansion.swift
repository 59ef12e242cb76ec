/// Generates the successors of a search configuration, for both the breadth-first and the
/// depth-first search.
///
/// Position r is the moment just before the r-th return in the history. A configuration at position
/// r has linearized every operation that returned earlier. It also records which of the operations
/// in progress are linearized. For each action, it counts the unknown-outcome operations that have
/// taken effect.
///
/// Operations are linearized just in time (Lowe, "Testing for linearizability", 2017). The
/// "returning operation" is the one that returns at r. Once it is linearized, the search moves on
/// to the next position. This misses no linearization, because the operations that are ordered
/// after the returning operation can still be linearized at a later position.
///
/// A blind write is legal in every state and always produces the same state. The search does not
/// branch on blind writes that no operation observes. When a blind write is linearized, every other
/// blind write in progress could be placed just before it and be overwritten immediately. Such a
/// write becomes "hidden": later, it may either count as done or still be linearized. A blind write
/// therefore needs to be linearized before the returning operation only if some operation observes
/// it. Otherwise it can be deferred until after that return, or hidden.
///
/// Two consequences are easy to miss. First, a blind write of the current state is not a no-op,
/// because it hides other writes: a delete of an absent key hides a write in flight. Second, a
/// write that is hidden when it returns may still be needed to overwrite a state. That applies to
/// the current state and to any state that would remain if the write were skipped.
///
/// A configuration therefore has two bits for each operation in progress. One marks an update as
/// linearized. The other marks an operation as "free": a read or other observation that is
/// linearized, or a blind write that is hidden. Having more free operations never makes a
/// configuration worse.
struct SearchExpansion<Model: SearchModel> {
  struct Candidate {
    var action: Int
    /// Identifies the candidate: an index into `SearchCursor.open`. If `isOfClass` is set, the
    /// candidate has an unknown outcome and this is an index into `SearchCursor.classes`.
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
  /// A placeholder for any state that no remaining operation refers to. Such states are equivalent,
  /// so mapping them to one value lets the search merge configurations.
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

  /// Returns whether the search may skip the next operation to return. It may if the operation is
  /// optional, or is a write that a concurrent write may have overwritten immediately.
  func mayHideReturning(_ words: [UInt64]) -> Bool {
    let returning = Int(space.returns[cursor.position])
    if !space.optional.isEmpty && space.optional[returning] { return true }
    let slot = Int(space.slots[returning])
    return words[firstFreeWord + slot >> 6] & cursor.blind[slot >> 6] & (1 << UInt64(slot & 63))
      != 0
  }

  /// Returns whether linearizing the next operation to return, instead of skipping it, could help a
  /// remaining operation. There are two cases: a remaining operation needs the resulting state, or
  /// a remaining failed cas needs some other state overwritten.
  ///
  /// The second case considers every state that could remain if the operation were skipped. These
  /// are the current state and the result of any other update in progress, including the blind
  /// writes that the skipped operation would have overwritten.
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

  /// Returns whether `state` would contradict an operation that has not returned yet. For a
  /// register, that is a failed cas that expected `state`.
  private func isExcluded(_ state: Int64) -> Bool {
    state >= 0 && state < Int64(space.excludedUntil.count)
      && Int(space.excludedUntil[Int(state)]) >= cursor.position
  }

  /// Linearizes every read or other observation in progress that is consistent with the current
  /// state. Returns true if at least one was linearized. Doing this eagerly is safe, because an
  /// observation does not affect other operations.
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

  /// Advances the configuration `words` past the next return in the history. The returning
  /// operation must already be linearized, or be one that may be skipped.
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

  /// Fills `candidates` with the operations that the search must try to linearize next. If the next
  /// operation to return is among them, it comes first.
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
      // If an operation with a known outcome has the same action, use that one instead, because it
      // has to be linearized anyway.
      if candidates[..<open].contains(where: { $0.action == kind.action }) { continue }
      candidates.append(
        Candidate(action: kind.action, slot: Int(slot), isOfClass: true, state: after))
    }
  }

  /// Returns whether linearizing a blind write would have a use even if it leaves the state
  /// unchanged. It does if it can overwrite ("hide") a concurrent blind write that is not yet
  /// linearized or hidden.
  private func canHideMore(_ words: [UInt64]) -> Bool {
    for word in cursor.blind.indices
    where cursor.blind[word] & ~(words[2 + word] | words[firstFreeWord + word]) != 0 { return true }
    return false
  }

  /// Adds the updates in progress to `candidates`. If several have the same action, only the one
  /// that returns first is added. This loses no linearization, because such updates are
  /// interchangeable.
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

  /// Linearizes `candidate` in the configuration `words` and stores the result in `target`. Returns
  /// false if this branch can be pruned: the candidate need not be linearized yet, and no operation
  /// in progress can observe its effect before it is overwritten.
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
      // Clear the bit that lets the next operation to return count as overwritten. Another branch
      // of the search covers that case: it skips that operation and defers the candidate until
      // after the return.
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
