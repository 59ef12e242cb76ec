import KVBase

/// The sizes of the unapplied entries that a follower has received since its process started.
///
/// Entries are grouped by log write. A write counts as committed only when all of its entries are.
struct ReceivedEntries: Sendable {
  private var writes: [(through: UInt64, bytes: Int)] = []

  mutating func wrote(_ entries: [LogEntry]) {
    guard let last = entries.last else { return }
    writes.append((last.index.rawValue, entries.reduce(0) { $0 + $1.encodedSize }))
  }

  mutating func truncate(from index: UInt64) {
    while let last = writes.last, last.through >= index { writes.removeLast() }
  }

  mutating func applied(through index: UInt64) {
    while let first = writes.first, first.through <= index { writes.removeFirst() }
  }

  func bytes(committedThrough index: UInt64) -> Int {
    writes.prefix { $0.through <= index }.reduce(0) { $0 + $1.bytes }
  }
}
