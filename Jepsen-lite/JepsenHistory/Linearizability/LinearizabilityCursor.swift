/// Tracks which operations the search may linearize at its current position in the history. A
/// position is the moment just before one operation returns. The cursor moves forward or backward
/// one return at a time.
struct SearchCursor {
  private(set) var position = 0
  /// The operations in progress at the current position, excluding those with unknown outcomes.
  /// Each occupies one reusable array index, its "slot". An unused slot holds -1.
  private(set) var open: [Int32]
  /// Two bitmaps over the indexes of `open`. `observations` marks the operations that never change
  /// the state, such as reads. `updates` marks all other operations in progress.
  private(set) var observations: [UInt64]
  private(set) var updates: [UInt64]
  /// A bitmap over the indexes of `open` that marks the blind writes. A blind write is legal in
  /// every state and always produces the same state.
  private(set) var blind: [UInt64]
  /// The groups of identical unknown-outcome operations that can affect the search at the current
  /// position. Each entry is an index into `SearchSpace.classes`, or -1 if unused.
  private(set) var classes: [Int32]
  /// The indexes of the used entries of `classes`, so that the search can skip the unused ones.
  private(set) var liveClassSlots: [Int32] = []
  private var births = 0
  private var deaths = 0
  private let isObservation: [Bool]
  private let isBlind: [Bool]

  init<Model: SearchModel>(_ space: SearchSpace, model: Model) {
    open = Array(repeating: -1, count: space.slotCount)
    observations = Array(repeating: 0, count: space.slotWords)
    updates = observations
    blind = observations
    classes = Array(repeating: -1, count: space.classSlotCount)
    isObservation = space.actions.map { model.isObservation(Int($0)) }
    isBlind = space.actions.map { model.isBlind(Int($0)) }
    if !space.returns.isEmpty { openCalls(space) }
  }

  mutating func move(to target: Int, _ space: SearchSpace) {
    while position < target { stepForward(space) }
    while position > target { stepBack(space) }
  }

  private mutating func stepForward(_ space: SearchSpace) {
    leave(space.returns[position], space)
    while deaths < space.deaths.count && space.deaths[deaths].position == position {
      setClass(space, space.deaths[deaths].number, isLive: false)
      deaths += 1
    }
    position += 1
    if position < space.returns.count { openCalls(space) }
  }

  private mutating func openCalls(_ space: SearchSpace) {
    for index in Int(space.openedFrom[position])..<Int(space.openedFrom[position + 1]) {
      enter(space.opened[index], space)
    }
    while births < space.births.count && space.births[births].position == position {
      setClass(space, space.births[births].number, isLive: true)
      births += 1
    }
  }

  private mutating func stepBack(_ space: SearchSpace) {
    if position < space.returns.count {
      for index in Int(space.openedFrom[position])..<Int(space.openedFrom[position + 1]) {
        leave(space.opened[index], space)
      }
      while births > 0 && space.births[births - 1].position == position {
        births -= 1
        setClass(space, space.births[births].number, isLive: false)
      }
    }
    position -= 1
    while deaths > 0 && space.deaths[deaths - 1].position == position {
      deaths -= 1
      setClass(space, space.deaths[deaths].number, isLive: true)
    }
    enter(space.returns[position], space)
  }

  private mutating func enter(_ operation: Int32, _ space: SearchSpace) {
    let slot = Int(space.slots[Int(operation)])
    open[slot] = operation
    let bit: UInt64 = 1 << UInt64(slot & 63)
    if isObservation[Int(operation)] {
      observations[slot >> 6] |= bit
    } else {
      updates[slot >> 6] |= bit
      if isBlind[Int(operation)] { blind[slot >> 6] |= bit }
    }
  }

  private mutating func leave(_ operation: Int32, _ space: SearchSpace) {
    let slot = Int(space.slots[Int(operation)])
    open[slot] = -1
    let bit: UInt64 = 1 << UInt64(slot & 63)
    observations[slot >> 6] &= ~bit
    updates[slot >> 6] &= ~bit
    blind[slot >> 6] &= ~bit
  }

  private mutating func setClass(_ space: SearchSpace, _ number: Int, isLive: Bool) {
    let slot = space.classes[number].slot
    classes[slot] = isLive ? Int32(number) : -1
    if isLive {
      liveClassSlots.append(Int32(slot))
    } else {
      liveClassSlots.removeAll { $0 == Int32(slot) }
    }
  }
}
