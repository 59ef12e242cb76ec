internal import KVBase

/// The queue of updates to gossip, with at most one per member. Each update is sent a number of
/// times that is logarithmic in the cluster size, and the least-sent updates go first (SWIM §4.1).
struct UpdateQueue: Sendable {
  private struct Item {
    var update: MemberUpdate
    /// Insertion number, used to detect that a newer update about the same member has been queued.
    /// Such an outdated item is discarded when it is next encountered.
    var order: UInt64
  }

  /// The items, grouped by how many times they have been sent.
  private var levels: [[Item]] = [[]]
  /// The insertion number of each member's latest queued update. Used only for lookups.
  private var latest: [NodeID: UInt64] = [:]
  private var nextOrder: UInt64 = 0
  private var stored = 0

  var isEmpty: Bool { latest.isEmpty }

  /// Queues an update, replacing any queued update about the same member.
  mutating func add(_ update: MemberUpdate) {
    nextOrder += 1
    latest[update.node] = nextOrder
    levels[0].append(Item(update: update, order: nextOrder))
    stored += 1
    if stored > 2 * latest.count + GossipLimits.updatesPerDatagram { dropOld() }
  }

  private mutating func dropOld() {
    for level in levels.indices {
      levels[level].removeAll { latest[$0.update.node] != $0.order }
    }
    stored = latest.count
  }

  /// Returns the updates for the next datagram, with a total size of at most `bytes`. An update
  /// leaves the queue after it has been sent `transmissions` times.
  mutating func next(bytes: Int, transmissions: Int) -> [MemberUpdate] {
    var chosen: [MemberUpdate] = []
    var again: [(item: Item, level: Int)] = []
    var size = 0
    levels: for level in levels.indices where !latest.isEmpty {
      while let item = levels[level].last {
        let isLatest = latest[item.update.node] == item.order
        size += isLatest ? item.update.encodedBytes : 0
        guard size <= bytes, chosen.count < GossipLimits.updatesPerDatagram else { break levels }
        levels[level].removeLast()
        stored -= 1
        guard isLatest else { continue }
        chosen.append(item.update)
        if level + 1 < transmissions {
          again.append((item, level + 1))
        } else {
          latest[item.update.node] = nil
        }
      }
    }
    for (item, level) in again {
      if level == levels.count { levels.append([]) }
      levels[level].append(item)
    }
    stored += again.count
    return chosen
  }
}

extension MemberUpdate {
  /// Number of bytes that `encode` writes.
  var encodedBytes: Int {
    switch claim {
    case .up(let address, let software): 25 + address.utf8.count + software.utf8.count
    case .suspect(let sources): 22 + 4 * sources.count
    case .down: 25
    }
  }
}
