internal import KVBase

/// Saga entries that wait for room in the log of a group that this node leads.
///
/// A dropped entry is resent only after a back-off of up to several seconds. Its saga holds its
/// write intents for that time, so every saga that needs those keys would wait as well.
struct DeferredSagaEntries: Sendable {
  /// An entry that would exceed either limit is dropped, and its coordinator resends it.
  static let entriesPerGroup = 256
  static let nodeBytes = 4 << 20

  /// One queue for each group that has waiting entries, oldest entry first.
  private var queues: [(group: GroupID, entries: [Bytes])] = []
  private var bytes = 0

  var groups: [GroupID] { queues.map(\.group) }
  var isEmpty: Bool { queues.isEmpty }

  func first(for group: GroupID) -> Bytes? { queues.first { $0.group == group }?.entries.first }

  mutating func append(_ entry: Bytes, for group: GroupID) {
    guard bytes + entry.count <= Self.nodeBytes else { return }
    let at = queues.firstIndex { $0.group == group } ?? queues.count
    if at == queues.count { queues.append((group, [])) }
    guard queues[at].entries.count < Self.entriesPerGroup else { return }
    // Copy the entry, because a slice would keep its whole frame alive.
    queues[at].entries.append(entry.detached())
    bytes += entry.count
  }

  mutating func removeFirst(for group: GroupID) {
    guard let at = queues.firstIndex(where: { $0.group == group }) else { return }
    bytes -= queues[at].entries.removeFirst().count
    if queues[at].entries.isEmpty { queues.remove(at: at) }
  }
}
