internal import KVCommand

/// Restores the effects in a `RedisEntry` to an earlier point. It keeps each replaced write only
/// once, so it is never larger than the entry was at that point.
struct WriteJournal {
  private var counts = (writes: 0, emptied: 0, messages: 0)
  private var replaced: [(position: Int, write: RedisWrites.Write)] = []
  /// `marks[position] == mark` if `replaced` has that position.
  private var marks: [Int] = []
  private var mark = 0

  mutating func begin(at entry: borrowing RedisEntry) {
    counts = (entry.writes.all.count, entry.emptied.count, entry.messages.count)
    replaced.removeAll(keepingCapacity: true)
    mark += 1
  }

  mutating func willReplace(_ write: RedisWrites.Write, at position: Int) {
    guard position < counts.writes else { return }
    while marks.count <= position { marks.append(0) }
    guard marks[position] != mark else { return }
    marks[position] = mark
    replaced.append((position, write))
  }

  func rollBack(_ entry: inout RedisEntry) {
    entry.writes.truncate(to: counts.writes)
    for (position, write) in replaced { entry.writes.replace(at: position, by: write) }
    entry.emptied.removeLast(entry.emptied.count - counts.emptied)
    entry.messages.removeLast(entry.messages.count - counts.messages)
  }
}
