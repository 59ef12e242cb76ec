internal import KVBase

/// Saga entries that wait for room in the log of a group that this node leads.
///
/// A dropped entry is resent only after a back-off of up to several seconds. Its saga holds its
/// write intents for that time, so every saga that needs those keys would wait as well.
struct DeferredSagaEntries: Sendable {
  /// An entry that would exceed either limit is dropped, and its coordinator resends it.
  static let maximumCount = 1024
  static let maximumBytes = 4 << 20

  private var entries: [(group: GroupID, entry: Bytes)] = []
  private var bytes = 0

  var isEmpty: Bool { entries.isEmpty }

  mutating func append(_ entry: Bytes, for group: GroupID) {
    guard entries.count < Self.maximumCount, bytes + entry.count <= Self.maximumBytes else {
      return
    }
    // Copy the entry, because a slice would keep its whole frame alive.
    entries.append((group, entry.detached()))
    bytes += entry.count
  }

  /// Removes all entries and returns them, oldest first.
  mutating func takeAll() -> [(group: GroupID, entry: Bytes)] {
    defer { self = DeferredSagaEntries() }
    return entries
  }
}
