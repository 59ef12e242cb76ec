/// Finds positions in an array by hash: open addressing with linear probing. Removal moves later
/// elements of a run back, so there are no marks of removed ones to pass over.
struct NameIndex {
  private struct Cell {
    var hash: UInt64 = 0
    /// -1: free.
    var position: Int32 = -1
  }

  /// A power of two, and never more than three quarters full.
  private var cells: [Cell] = []
  private(set) var count = 0

  private func home(_ hash: UInt64) -> Int { Int(truncatingIfNeeded: hash) & (cells.count - 1) }

  /// The position with this hash of which `isSame` is true.
  func find(_ hash: UInt64, _ isSame: (Int) -> Bool) -> Int? {
    guard count > 0 else { return nil }
    var at = home(hash)
    while cells[at].position >= 0 {
      if cells[at].hash == hash, isSame(Int(cells[at].position)) { return Int(cells[at].position) }
      at = (at + 1) & (cells.count - 1)
    }
    return nil
  }

  /// Adds a position that is not there.
  mutating func insert(_ hash: UInt64, _ position: Int) {
    if (count + 1) * 4 > cells.count * 3 { grow() }
    place(Cell(hash: hash, position: Int32(position)))
    count += 1
  }

  private mutating func place(_ cell: Cell) {
    var at = home(cell.hash)
    while cells[at].position >= 0 { at = (at + 1) & (cells.count - 1) }
    cells[at] = cell
  }

  private mutating func grow() {
    let old = cells
    cells = Array(repeating: Cell(), count: max(16, old.count * 2))
    for cell in old where cell.position >= 0 { place(cell) }
  }

  /// Removes a position that is there.
  mutating func remove(_ hash: UInt64, _ position: Int) {
    var hole = home(hash)
    while cells[hole].position != Int32(position) { hole = (hole + 1) & (cells.count - 1) }
    count -= 1
    var next = (hole + 1) & (cells.count - 1)
    while cells[next].position >= 0 {
      // An element may move back to the hole unless its home lies between the two.
      let distance = (next - home(cells[next].hash)) & (cells.count - 1)
      if distance >= (next - hole) & (cells.count - 1) {
        cells[hole] = cells[next]
        hole = next
      }
      next = (next + 1) & (cells.count - 1)
    }
    cells[hole] = Cell()
  }
}
