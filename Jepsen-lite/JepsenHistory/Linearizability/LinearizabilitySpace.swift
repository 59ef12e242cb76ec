/// The operations of one key, indexed for the linearizability searches. Immutable once built.
///
/// Time is measured in returns: "position" r is the moment just before the r-th return. An
/// operation with a known outcome is "open" from the first position after its call until its own
/// return. While open, it occupies a "slot", which is its bit index in a search configuration.
/// Slots are reused, so their number equals the maximum number of concurrently open operations.
///
/// Operations with unknown outcomes never return. They are grouped by action into "classes", and a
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

  /// A group of operations that have an unknown outcome and the same action.
  struct Class: Sendable {
    var action: Int
    /// For each operation in the group, the index of the first return that it may precede. Sorted
    /// in ascending order.
    var born: [Int32]
    /// The operations in this group can affect other operations only from return number `first`
    /// through return number `last`.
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
  /// `opened` lists the operations with known outcomes, sorted by call time. The operations called
  /// between returns r - 1 and r start at index `openedFrom[r]`.
  let opened: [Int32]
  let openedFrom: [Int32]
  /// For each operation, whether it may be skipped. Empty if no operation is optional.
  let optional: [Bool]
  let classes: [Class]
  let classSlotCount: Int
  /// For each action, the index of the last return at which the action's resulting state may still
  /// be needed by another operation. `Int32.max` if the action produces no fixed state.
  let usefulUntil: [Int32]
  /// For each state, the index of the last return at which an operation still refers to that state.
  /// Empty unless the model's `hasSymbolicStates` is true.
  let mentionedUntil: [Int32]
  /// For each state, the index of the last return of a failed cas that expected that state, or -1.
  /// Until that return, overwriting the state may be useful.
  let excludedUntil: [Int32]
  /// The indexes of `classes`, sorted by the return at which each class starts to matter (`births`)
  /// and stops mattering (`deaths`).
  let births: [(position: Int, number: Int)]
  let deaths: [(position: Int, number: Int)]

  var slotWords: Int { (slotCount + 63) / 64 }
  /// Size of a search configuration in 64-bit words. A configuration holds the model state, the
  /// position in the history, two bitmaps of the operations in progress, and `classSlotCount`
  /// counters of unknown-outcome operations.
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
    // Assign each class a counter in the search configuration. A counter is reused once its class
    // can no longer affect the search.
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
  /// For each operation, the index in `returns` of the first return at or after its call.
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
