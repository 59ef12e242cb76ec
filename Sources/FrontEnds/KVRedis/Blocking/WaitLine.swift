/// A connection that runs a blocking command. It has a place in one `WaitLine` for each key.
final class Waiter {
  /// The elements that a command takes. A key of one type must not wake the waiters for another.
  enum Kind: Hashable {
    case list, sortedSet
    /// The command leaves the elements for other waiters, as `XREAD` does.
    case reader
    /// Each consumer group of a stream gets every entry, but only one of its consumers does.
    /// `group` is the hash of the name, so that a long name is not hashed again for each key.
    case consumer(group: Int)
  }

  fileprivate var places: [WaitLine.Place] = []
  /// The line that has woken this waiter instead of its other ones.
  fileprivate var claim: WaitLine?
  private var resume: (() -> Void)?
  private(set) var isCancelled = false
  /// Whether a write has been reported to this waiter since the start of its last attempt.
  fileprivate(set) var isSignalled: Bool = false

  init(in lines: [WaitLine]) { places = lines.map { $0.append(self) } }

  var isSleeping: Bool { resume != nil }
  var lines: [WaitLine] { places.map(\.line) }

  func beginAttempt() { for place in places { place.writes = place.line.writes } }

  /// Ends an attempt that has found nothing. Returns false if a key may have changed since.
  func maySleep() -> Bool {
    claim = nil
    isSignalled = places.contains { $0.writes != $0.line.writes }
    return !isCancelled && !isSignalled
  }

  func sleep(until resume: @escaping () -> Void) {
    self.resume = resume
    for place in places { place.line.fellAsleep(place) }
  }

  func wake() { resume.take()?() }

  func cancel() {
    isCancelled = true
    wake()
  }

  /// Leaves all lines, and passes on a signal that the waiter may not have used.
  func leave(hasPopped: Bool) {
    let isUsed = hasPopped && places.count == 1
    for place in places { place.line.remove(place) }
    places = []
    if let line = claim.take(), !isUsed { line.signal() }
  }
}

/// The waiters of one kind on one key, oldest first. Joining and leaving take amortized constant
/// time, and so does a series of signals for each waiter that it wakes.
final class WaitLine {
  fileprivate final class Place {
    let waiter: Waiter
    let line: WaitLine
    var position: Int
    /// The line's `writes` at the start of the waiter's last attempt.
    var writes: UInt64 = 0

    init(_ waiter: Waiter, in line: WaitLine, at position: Int) {
      self.waiter = waiter
      self.line = line
      self.position = position
    }
  }

  let scope: KeyFeed.Scope
  let kind: Waiter.Kind
  /// A waiter that leaves becomes `nil`, until those are the majority.
  private var places: [Place?] = []
  private(set) var count = 0
  /// No waiter before this position sleeps.
  private var firstSleeper = 0
  /// Counts the signals after which the running waiters must try once more.
  fileprivate private(set) var writes: UInt64 = 0

  init(_ scope: KeyFeed.Scope, _ kind: Waiter.Kind) {
    self.scope = scope
    self.kind = kind
  }

  private var wakesAll: Bool { kind == .reader }

  var oldestSleeper: Waiter? {
    while firstSleeper < places.count {
      if let waiter = places[firstSleeper]?.waiter, waiter.isSleeping { return waiter }
      firstSleeper += 1
    }
    return nil
  }

  /// Reports a write. It wakes all readers, or the oldest sleeping pop. Without one, the running
  /// waiters try once more.
  func signal() {
    if wakesAll || oldestSleeper == nil { writes += 1 }
    oldestSleeper?.isSignalled = true
    wake()
  }

  /// Wakes the sleepers that `signal` would wake.
  func wake() {
    while let waiter = oldestSleeper {
      if !wakesAll { waiter.claim = self }
      waiter.wake()
      if !wakesAll { return }
    }
  }

  fileprivate func append(_ waiter: Waiter) -> Place {
    let place = Place(waiter, in: self, at: places.count)
    places.append(place)
    count += 1
    return place
  }

  fileprivate func fellAsleep(_ place: Place) { firstSleeper = min(firstSleeper, place.position) }

  fileprivate func remove(_ place: Place) {
    places[place.position] = nil
    count -= 1
    guard places.count > 2 * count else { return }
    places.removeAll { $0 == nil }
    for (position, place) in places.enumerated() { place?.position = position }
    firstSleeper = 0
  }
}
