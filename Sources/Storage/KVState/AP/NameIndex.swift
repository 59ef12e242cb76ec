/// A hash table of indexes into a separate array, using open addressing with linear probing.
/// Removal shifts later elements back (backward-shift deletion), so lookups never have to skip
/// deleted cells.
struct NameIndex {
  private struct Cell {
    var hash: UInt64 = 0
    /// -1 if the cell is free.
    var position: Int32 = -1
  }

  /// The capacity is a power of two, and the load factor is at most three quarters.
  private var cells: [Cell] = []
  private(set) var count = 0

  private func idealCell(_ hash: UInt64) -> Int {
    Int(truncatingIfNeeded: hash) & (cells.count - 1)
  }

  /// Returns the array index that is stored under `hash` and satisfies `isSame`, if any.
  func find(_ hash: UInt64, _ isSame: (Int) -> Bool) -> Int? {
    guard count > 0 else { return nil }
    var at = idealCell(hash)
    while cells[at].position >= 0 {
      if cells[at].hash == hash, isSame(Int(cells[at].position)) { return Int(cells[at].position) }
      at = (at + 1) & (cells.count - 1)
    }
    return nil
  }

  /// Stores an array index under `hash`. The array index must not be in the table yet.
  mutating func insert(_ hash: UInt64, _ position: Int) {
    if (count + 1) * 4 > cells.count * 3 { grow() }
    store(Cell(hash: hash, position: Int32(position)))
    count += 1
  }

  private mutating func store(_ cell: Cell) {
    var at = idealCell(cell.hash)
    while cells[at].position >= 0 { at = (at + 1) & (cells.count - 1) }
    cells[at] = cell
  }

  private mutating func grow() {
    let old = cells
    cells = Array(repeating: Cell(), count: max(16, old.count * 2))
    for cell in old where cell.position >= 0 { store(cell) }
  }

  /// Removes an array index, which must be stored under `hash`.
  mutating func remove(_ hash: UInt64, _ position: Int) {
    var hole = idealCell(hash)
    while cells[hole].position != Int32(position) { hole = (hole + 1) & (cells.count - 1) }
    count -= 1
    var next = (hole + 1) & (cells.count - 1)
    while cells[next].position >= 0 {
      // An element can move back into the hole unless its ideal cell lies between the hole and its
      // current cell.
      let distance = (next - idealCell(cells[next].hash)) & (cells.count - 1)
      if distance >= (next - hole) & (cells.count - 1) {
        cells[hole] = cells[next]
        hole = next
      }
      next = (next + 1) & (cells.count - 1)
    }
    cells[hole] = Cell()
  }
}
