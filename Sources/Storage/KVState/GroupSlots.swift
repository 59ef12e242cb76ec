internal import KVBase

/// Maps each group to a value in a dense array. A caller looks up the group's array index (its
/// slot) once and can then mutate the value in place. A slot is valid until the next removal.
struct GroupSlots<Value> {
  private var slotOf: [GroupID: Int] = [:]
  private(set) var groups: [GroupID] = []
  private var values: [Value] = []

  func slot(of group: GroupID) -> Int? { slotOf[group] }

  subscript(slot slot: Int) -> Value {
    get { values[slot] }
    _modify { yield &values[slot] }
  }

  subscript(group: GroupID) -> Value? { slotOf[group].map { values[$0] } }

  mutating func set(_ group: GroupID, to value: Value) {
    if let slot = slotOf[group] {
      values[slot] = value
      return
    }
    slotOf[group] = values.count
    groups.append(group)
    values.append(value)
  }

  /// Removes the group. The last element of the array moves into the gap, so its slot changes.
  mutating func remove(_ group: GroupID) {
    guard let slot = slotOf.removeValue(forKey: group) else { return }
    let last = values.count - 1
    values.swapAt(slot, last)
    groups.swapAt(slot, last)
    values.removeLast()
    groups.removeLast()
    if slot < last { slotOf[groups[slot]] = slot }
  }
}

extension GroupSlots: Sendable where Value: Sendable {}
