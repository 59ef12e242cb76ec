internal import KVBase
internal import KVNodeContract

/// A hash table of the requests in flight, with linear probing. A `Dictionary` would spend more
/// instructions on SipHash than all request metrics may cost.
struct InFlightRequests {
  private static var minimumSlots: Int { 256 }

  /// The count is a power of two, and at most half of the slots are in use.
  private var slots = [TrackedRequest?](repeating: nil, count: minimumSlots)
  private(set) var count = 0
  private let limit: Int
  /// Keeps a client from choosing stream IDs that collide.
  private let seed: UInt64

  init(limit: Int, seed: UInt64) {
    self.limit = limit
    self.seed = seed
  }

  /// Returns false if the table is full or the caller already has a request in flight.
  mutating func insert(_ request: TrackedRequest) -> Bool {
    guard count < limit else { return false }
    if count * 2 >= slots.count { rebuild(slots: slots.count * 2) }
    let at = slot(of: request.arrival.caller)
    guard caller(at: at) == nil else { return false }
    slots[at] = request
    count += 1
    return true
  }

  mutating func readReleased(_ caller: Caller, at now: Instant) {
    let at = slot(of: caller)
    slots[at]?.readReleased = now
  }

  mutating func remove(_ caller: Caller) -> TrackedRequest? {
    var hole = slot(of: caller)
    guard let removed = slots[hole] else { return nil }
    // Move later entries into the hole if it is on their probe path (Knuth, §6.4, Algorithm R).
    let mask = slots.count - 1
    var at = (hole + 1) & mask
    while let next = self.caller(at: at) {
      if (at - home(of: next)) & mask >= (at - hole) & mask {
        slots[hole] = slots[at]
        hole = at
      }
      at = (at + 1) & mask
    }
    slots[hole] = nil
    count -= 1
    return removed
  }

  /// Visits every slot, so it first shrinks a table that a burst has left mostly empty.
  mutating func removeAll(of connections: [ConnectionID]) -> [TrackedRequest] {
    var size = slots.count
    while size > Self.minimumSlots, count * 8 < size { size /= 2 }
    if size < slots.count { rebuild(slots: size) }
    guard count > 0 else { return [] }
    let closed = Set(connections)
    let callers = slots.compactMap { $0?.arrival.caller }.filter { closed.contains($0.connection) }
    return callers.compactMap { remove($0) }
  }

  /// Returns the caller's slot, or the free slot in which its request belongs.
  private func slot(of caller: Caller) -> Int {
    var at = home(of: caller)
    while let other = self.caller(at: at),
      other.stream != caller.stream || other.connection != caller.connection
    {
      at = (at + 1) & (slots.count - 1)
    }
    return at
  }

  private func caller(at slot: Int) -> Caller? { slots[slot]?.arrival.caller }

  private func home(of caller: Caller) -> Int {
    let odd: UInt64 = 0x9E37_79B9_7F4A_7C15
    let mixed = (((caller.connection.rawValue ^ seed) &* odd) ^ UInt64(caller.stream)) &* odd
    return Int(truncatingIfNeeded: ((mixed ^ (mixed >> 32)) &* odd) >> 32) & (slots.count - 1)
  }

  @inline(never) private mutating func rebuild(slots size: Int) {
    let old = slots
    slots = Array(repeating: nil, count: size)
    for case let request? in old { slots[slot(of: request.arrival.caller)] = request }
  }
}
