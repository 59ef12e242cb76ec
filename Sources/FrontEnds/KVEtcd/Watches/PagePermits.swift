internal import KVBase
internal import KVLoop

/// Limits the streams of a port that are reading or sending a large page of events. One large write
/// can reach thousands of streams at once, and the request budget would then close prompt readers.
final class PagePermits {
  /// After its deadline, a holder counts as stalled, and is left to the request budget.
  private var holders: [ObjectIdentifier: (pages: Int, deadline: Instant)] = [:]
  private var waiters: [WatchDelivery] = []
  private let limit: Int

  init(limit: Int) { self.limit = limit }

  private var hasRoom: Bool { holders.values.reduce(0) { $0 + $1.pages } < limit }

  /// Returns whether the stream has a permit.
  func acquire(for stream: WatchDelivery, pages: Int = 1) -> Bool {
    guard holders[ObjectIdentifier(stream)] == nil else { return true }
    guard hasRoom else { return false }
    let deadline = SystemClock.instant() + EtcdLimits.largePageTime * UInt64(pages)
    holders[ObjectIdentifier(stream)] = (pages, deadline)
    return true
  }

  /// Calls the stream's `permitIsFree` after those of the earlier waiters.
  func wait(_ stream: WatchDelivery) { waiters.append(stream) }

  func release(for stream: WatchDelivery) {
    if holders.removeValue(forKey: ObjectIdentifier(stream)) != nil { admitWaiters() }
  }

  func remove(_ stream: WatchDelivery) {
    waiters.removeAll { $0 === stream }
    release(for: stream)
  }

  func tick(now: Instant) {
    holders = holders.filter { $0.value.deadline > now }
    admitWaiters()
  }

  private func admitWaiters() {
    while hasRoom, !waiters.isEmpty {
      waiters.removeFirst().permitIsFree()
    }
  }
}
