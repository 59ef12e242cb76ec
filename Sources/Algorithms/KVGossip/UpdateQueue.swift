internal import KVBase

/// Updates to pass on: each goes out a number of times that grows with the logarithm of the number
/// of members, those first that have gone out least (SWIM §4.1). At most one for each member.
struct UpdateQueue: Sendable {
  private struct Item {
    var update: MemberUpdate
    /// Of its member's updates, which one: an older one that is still in its place is dropped
    /// there.
    var order: UInt64
  }

  /// By how often they have gone out.
  private var levels: [[Item]] = [[]]
  /// Of each member with something to pass on, the latest update. For looking up only.
  private var latest: [NodeID: UInt64] = [:]
  private var nextOrder: UInt64 = 0
  private var stored = 0

  var isEmpty: Bool { latest.isEmpty }

  /// Takes the place of what was to be said of the member before.
  mutating func add(_ update: MemberUpdate) {
    nextOrder += 1
    latest[update.node] = nextOrder
    levels[0].append(Item(update: update, order: nextOrder))
    stored += 1
    if stored > 2 * latest.count + Limits.updatesPerDatagram { dropOld() }
  }

  private mutating func dropOld() {
    for level in levels.indices {
      levels[level].removeAll { latest[$0.update.node] != $0.order }
    }
    stored = latest.count
  }

  /// Those for the next datagram, of at most `bytes` together. `transmissions`: of each, in all.
  mutating func next(bytes: Int, transmissions: Int) -> [MemberUpdate] {
    var chosen: [MemberUpdate] = []
    var again: [(item: Item, level: Int)] = []
    var size = 0
    levels: for level in levels.indices where !latest.isEmpty {
      while let item = levels[level].last {
        let isLatest = latest[item.update.node] == item.order
        size += isLatest ? item.update.encodedBytes : 0
        guard size <= bytes, chosen.count < Limits.updatesPerDatagram else { break levels }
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
  /// What `encode` writes.
  var encodedBytes: Int {
    switch claim {
    case .up(let address, let software): 25 + address.utf8.count + software.utf8.count
    case .suspect(let sources): 22 + 4 * sources.count
    case .down: 25
    }
  }
}
