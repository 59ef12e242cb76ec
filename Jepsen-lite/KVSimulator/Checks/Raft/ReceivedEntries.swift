import KVBase

/// The sizes of the unapplied entries that a follower has received since its process started.
///
/// An entry counts as committed only when all entries of its log write are.
struct ReceivedEntries: Sendable {
  private var sizes: [(index: UInt64, writeEnd: UInt64, bytes: Int)] = []

  mutating func wrote(_ entries: [LogEntry]) {
    guard let last = entries.last else { return }
    for entry in entries {
      sizes.append((entry.index.rawValue, last.index.rawValue, entry.encodedSize))
    }
  }

  mutating func truncate(from index: UInt64) {
    while let last = sizes.last, last.writeEnd >= index { sizes.removeLast() }
  }

  mutating func applied(through index: UInt64) {
    sizes.removeFirst(sizes.prefix { $0.index <= index }.count)
  }

  func bytes(committedThrough index: UInt64) -> Int {
    sizes.prefix { $0.writeEnd <= index }.reduce(0) { $0 + $1.bytes }
  }
}
