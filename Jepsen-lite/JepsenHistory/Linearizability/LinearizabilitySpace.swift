/// The operations of one key, indexed for the searches. Immutable once built.
///
/// Time is measured in returns: position r is the moment just before the r-th return. An operation
/// with a known outcome is open from the first position after its call until its own return, and
/// occupies a slot during that time. Slots are reused, so their number equals the maximum number of
/// concurrently open operations.
///
/// Operations with unknown outcomes never return. They are grouped into classes by action, and a
/// configuration only counts how many operations of each class have taken effect. The members of a
/// class are interchangeable, and the earliest is used first because it is the least constrained.
struct SearchSpace: Sendable {
  struct Input: Sendable {
    var action: Int32
    var start: UInt64
    /// `nil` if the outcome is unknown.
    var end: UInt64?
    /// If true, the operation either took effect before `end` or never did.
    var isOptional = false
  }

  struct Class: Sendable {
    var action: Int
    /// For each member, the first position at which it may take effect, in ascending order.
    var born: [Int32]
    /// `first...last` is the range of positions at which another operation can depend on this
    /// class.
    var first: Int
    var last: Int
    var slot = 0
  }

  let actions: [Int32]
  /// Operations with known outcomes, sorted by return time.
  let returns: [Int32]
  /// For each operation, its index in `returns`, or -1 if its outcome is unknown.
  let returnPosition: [Int32]
  let slots: [Int32]
  let slotCount: Int
  /// Operations with known outcomes, sorted by call time. `openedFrom[r]` is the index in `opened`
  /// of the first operation that opens at position r.
  let opened: [Int32]
  let openedFrom: [Int32]
  /// For each operation, whether it may be skipped. Empty if no operation is optional.
  let optional: [Bool]
  let classes: [Class]
  let classSlotCount: Int
  /// For each action, the last position at which an operation may need the state that the action
  /// produces.
  let usefulUntil: [Int32]
  /// For each state, the last position at which an operation refers to it. Empty unless the model's
  /// `hasSymbolicStates` is true.
  let mentionedUntil: [Int32]
  /// For each state, the last position at which some operation must not observe that state.
  let excludedUntil: [Int32]
  /// Class numbers, sorted by first position (`births`) and by last position (`deaths`).
  let births: [(position: Int, number: Int)]
  let deaths: [(position: Int, number: Int)]

  var slotWords: Int { (slotCount + 63) / 64 }
  /// Words per configuration: the state, the position, two bits per slot, and one count per class
  /// slot.
  var stride: Int { 2 + slotWords * 2 + classSlotCount }

  init<Model: SearchModel>(_ input: [Input], model: Model) {
    actions = input.map(\.action)
    optional = input.contains { $0.isOptional } ? input.map(\.isOptional) : []
    let timeline = Timeline(input)
    returns = timeline.returns
    returnPosition = timeline.returnPosition
    opened = timeline.opened
    openedFrom = timeline.openedFrom
    (slots, slotCount) = timeline.slots(count: input.count)
    let usage = StateUsage(input, timeline, model)
    var classes = usage.classes
    usefulUntil = usage.usefulUntil
    mentionedUntil = usage.mentionedUntil
    excludedUntil = usage.excludedUntil
    let positions = timeline.returns.count
    births = classes.indices.map { (classes[$0].first, $0) }.sorted { $0 < $1 }
    deaths = classes.indices.map { (classes[$0].last, $0) }.sorted { $0 < $1 }
    // Assign reusable slots to the classes, in the same way as to operations.
    var free: [Int] = []
    var count = 0
    var born = 0
    var died = 0
    for position in 0..<positions where !classes.isEmpty {
      while born < births.count && births[born].position == position {
        if let slot = free.popLast() {
          classes[births[born].number].slot = slot
        } else {
          classes[births[born].number].slot = count
          count += 1
        }
        born += 1
      }
      while died < deaths.count && deaths[died].position == position {
        free.append(classes[deaths[died].number].slot)
        died += 1
      }
    }
    self.classes = classes
    classSlotCount = count
  }
}

/// The calls and returns of a key's operations, sorted by time.
struct Timeline {
  var returns: [Int32] = []
  var returnPosition: [Int32]
  /// For each operation, the first position after its call.
  var born: [Int32]
  var opened: [Int32] = []
  var openedFrom: [Int32]
  /// All operations, sorted by call time.
  var calls: [Int32]

  init(_ input: [SearchSpace.Input]) {
    calls = Self.sorted(input.indices.map { ($0, input[$0].start) })
    returns = Self.sorted(
      input.indices.compactMap { index in input[index].end.map { (index, $0) } })
    returnPosition = Array(repeating: -1, count: input.count)
    for (position, operation) in returns.enumerated() {
      returnPosition[Int(operation)] = Int32(position)
    }
    born = Array(repeating: 0, count: input.count)
    openedFrom = []
    openedFrom.reserveCapacity(returns.count + 2)
    opened.reserveCapacity(returns.count)
    var position = 0
    for operation in calls {
      let start = input[Int(operation)].start
      // Intervals are closed, so a call sorts before a return with the same timestamp.
      while position < returns.count, let end = input[Int(returns[position])].end, end < start {
        position += 1
      }
      born[Int(operation)] = Int32(position)
      guard input[Int(operation)].end != nil else { continue }
      while openedFrom.count <= position { openedFrom.append(Int32(opened.count)) }
      opened.append(operation)
    }
    while openedFrom.count <= returns.count + 1 { openedFrom.append(Int32(opened.count)) }
  }

  private static func sorted(_ keyed: [(Int, UInt64)]) -> [Int32] {
    var keyed = keyed
    var isSorted = true
    for index in keyed.indices.dropFirst() where keyed[index - 1].1 > keyed[index].1 {
      isSorted = false
      break
    }
    if !isSorted { keyed.sort { ($0.1, $0.0) < ($1.1, $1.0) } }
    return keyed.map { Int32($0.0) }
  }

  func slots(count: Int) -> (slots: [Int32], count: Int) {
    var slots: [Int32] = Array(repeating: -1, count: count)
    var free: [Int32] = []
    var used: Int32 = 0
    for position in returns.indices {
      for operation in opened[Int(openedFrom[position])..<Int(openedFrom[position + 1])] {
        if let slot = free.popLast() {
          slots[Int(operation)] = slot
        } else {
          slots[Int(operation)] = used
          used += 1
        }
      }
      free.append(slots[Int(returns[position])])
    }
    return (slots, Int(used))
  }
}
