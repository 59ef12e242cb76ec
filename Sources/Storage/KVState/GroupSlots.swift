internal import KVBase

/// Maps each group to a value in a dense array. A caller looks up the group's array index (its
/// slot) once and can then mutate the value in place. A slot is valid until the next removal.
struct GroupSlots<Value> {
  /// The slot of each group, sorted by group. A search is cheaper than a dictionary's hashing.
  private var index: [(group: GroupID, slot: Int)] = []
  private(set) var groups: [GroupID] = []
  private var values: [Value] = []

  func slot(of group: GroupID) -> Int? {
    let at = position(of: group)
    return at < index.count && index[at].group == group ? index[at].slot : nil
  }

  /// Returns the first position in `index` whose group is not below `group`.
  private func position(of group: GroupID) -> Int {
    // On a node with all groups, a group's number is its position.
    let guess = Int(group.rawValue)
    if guess < index.count, index[guess].group == group { return guess }
    return firstPosition(below: index.count) { index[$0].group >= group }
  }

  subscript(slot slot: Int) -> Value {
    _read { yield values[slot] }
    _modify { yield &values[slot] }
  }

  subscript(group: GroupID) -> Value? { slot(of: group).map { values[$0] } }

  mutating func set(_ group: GroupID, to value: Value) {
    if let slot = slot(of: group) {
      values[slot] = value
      return
    }
    index.insert((group, values.count), at: position(of: group))
    groups.append(group)
    values.append(value)
  }

  /// Removes and returns the matching groups.
  mutating func split(taking isTaken: (GroupID) -> Bool) -> GroupSlots {
    var part = GroupSlots()
    for (group, value) in zip(groups, values) where isTaken(group) { part.set(group, to: value) }
    for group in part.groups { remove(group) }
    return part
  }

  /// Removes the group. The last element of the array moves into the gap, so its slot changes.
  mutating func remove(_ group: GroupID) {
    guard let slot = slot(of: group) else { return }
    index.remove(at: position(of: group))
    let last = values.count - 1
    values.swapAt(slot, last)
    groups.swapAt(slot, last)
    values.removeLast()
    groups.removeLast()
    if slot < last { index[position(of: groups[slot])].slot = slot }
  }
}

extension GroupSlots: Sendable where Value: Sendable {}
