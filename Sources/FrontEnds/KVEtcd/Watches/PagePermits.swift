internal import KVBase
internal import KVLoop

/// Limits the streams of a port that are reading or sending a large page of events. One large write
/// can reach thousands of streams at once, and the request budget would then close prompt readers.
final class PagePermits {
  /// The time at which each holder counts as stalled, and is left to the request budget.
  private var holders: [ObjectIdentifier: Instant] = [:]
  private var waiters: [WatchDelivery] = []

  /// Returns whether the stream has a permit.
  func acquire(for stream: WatchDelivery) -> Bool {
    guard holders[ObjectIdentifier(stream)] == nil else { return true }
    guard holders.count < EtcdLimits.largePages else { return false }
    holders[ObjectIdentifier(stream)] = SystemClock.instant() + EtcdLimits.largePageTime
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
    holders = holders.filter { $0.value > now }
    admitWaiters()
  }

  private func admitWaiters() {
    while holders.count < EtcdLimits.largePages, !waiters.isEmpty {
      waiters.removeFirst().permitIsFree()
    }
  }
}
