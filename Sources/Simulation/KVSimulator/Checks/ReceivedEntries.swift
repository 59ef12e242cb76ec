import KVBase

/// The entries that one replica was sent as follower in this life and has not applied, as it wrote
/// them: those of one write count as committed once all of them are.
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
