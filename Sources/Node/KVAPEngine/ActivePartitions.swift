internal import KVBase

/// Tracks the partitions that `APEngine` must visit, so that idle partitions cost nothing.
struct ActivePartitions: Sendable {
  /// Without an input, a replica's work can become due only through a new connection or through
  /// timers of ten seconds or more. All replicas are checked at this interval for those timers.
  private static let wakeInterval = TimeAmount.seconds(1)

  /// Partitions that received an input in this event loop iteration, in order of arrival.
  private(set) var dirty: [Int] = []
  private var isDirty = PartitionSet()
  /// The partitions that ticks visit. A partition stays until a tick finds its replica idle.
  var awake = PartitionSet()
  /// The partitions with writes that wait for a timestamp.
  var waiting = PartitionSet()
  private var wakeAt = Instant.zero
  private var lastConnected = Instant.zero
  private var rotation = 0

  mutating func touch(_ at: Int) {
    guard isDirty.insert(at) else { return }
    dirty.append(at)
    awake.insert(at)
  }

  func isTouched(_ at: Int) -> Bool { isDirty.contains(at) }

  mutating func touchWaiting() {
    var next = waiting.first()
    while let at = next {
      touch(at)
      next = waiting.first(after: at)
    }
  }

  /// Moves the waiting partitions to the front of `dirty`, starting with a different one each time.
  /// Otherwise one partition could keep taking all the capacity that backpressure frees.
  mutating func rotateWaiting() {
    rotation += 1
    guard let first = waiting.first() else { return }
    touchWaiting()
    let blocked = Array(sequence(first: first) { [waiting] in waiting.first(after: $0) })
    let start = rotation % blocked.count
    dirty = blocked[start...] + blocked[..<start] + dirty.filter { !blocked.contains($0) }
  }

  mutating func finishTurn() {
    for at in dirty { isDirty.remove(at) }
    dirty.empty()
  }

  /// Makes the next tick visit every partition.
  mutating func wakeAll() { wakeAt = .zero }

  /// Wakes all `count` partitions if the interval has passed or a peer has connected.
  mutating func tick(count: Int, lastConnected: Instant, now: Instant) {
    guard now >= wakeAt || lastConnected != self.lastConnected else { return }
    wakeAt = now + Self.wakeInterval
    self.lastConnected = lastConnected
    for at in 0..<count { awake.insert(at) }
  }
}
