internal import KVBase
internal import KVLeaderless

/// The writes of a holder, from their append until their removal is durable. The state store has a
/// copy, which is read only at startup.
struct HeldTable: Sendable {
  /// The memory that a write needs in addition to its record.
  static let overheadBytes = 512

  struct Entry: Sendable {
    let write: HeldWrite
    /// Whether a client may rely on the write although no replica has it.
    var isAcknowledged = false
    var isLate = false
  }

  /// Dictionary order is not deterministic, so `times` sorts the keys.
  private var entries: [HybridTime: Entry] = [:]
  /// The timestamps in ascending order. Removed and late writes leave this queue lazily.
  private var order = RingQueue<HybridTime>(limit: .max)
  /// The values of each key in `siblings` keyspaces. Used only for lookups.
  private var siblings: [KeyName: (count: Int, bytes: Int)] = [:]
  private(set) var bytes = 0
  private(set) var acknowledged = 0
  private(set) var late = 0

  var isEmpty: Bool { entries.isEmpty }
  /// The timestamp of the oldest write that can still be delivered.
  var oldest: HybridTime? { order.first }

  subscript(time: HybridTime) -> Entry? { entries[time] }

  func siblings(of name: KeyName) -> (count: Int, bytes: Int) { siblings[name] ?? (0, 0) }

  func times(where matches: (HeldWrite) -> Bool) -> [HybridTime] {
    entries.keys.sorted().filter { entries[$0].map { matches($0.write) } == true }
  }

  mutating func append(_ write: HeldWrite) {
    let time = write.version.time
    let last = order.last ?? .zero
    requireInvariant(time > last, "the held write of \(time) follows that of \(last)")
    order.append(time)
    entries[time] = Entry(write: write)
    count(write, by: 1)
  }

  mutating func markAcknowledged(_ time: HybridTime) {
    guard entries[time]?.isAcknowledged == false else { return }
    entries[time]?.isAcknowledged = true
    acknowledged += 1
  }

  mutating func markLate(_ time: HybridTime) {
    guard entries[time]?.isLate == false else { return }
    entries[time]?.isLate = true
    late += 1
    markAcknowledged(time)
    trimOrder()
  }

  mutating func remove(_ time: HybridTime) {
    guard let entry = entries.removeValue(forKey: time) else { return }
    if entry.isAcknowledged { acknowledged -= 1 }
    if entry.isLate { late -= 1 }
    count(entry.write, by: -1)
    trimOrder()
  }

  private mutating func count(_ write: HeldWrite, by sign: Int) {
    bytes += sign * (Self.overheadBytes + write.record.size)
    guard write.record.record.policy == .siblings, let value = write.value else { return }
    let (count, bytes) = siblings(of: write.record.name)
    siblings[write.record.name] =
      count + sign == 0 ? nil : (count + sign, bytes + sign * value.count)
  }

  private mutating func trimOrder() {
    while let time = order.first, entries[time]?.isLate != false { _ = order.popFirst() }
    // One undeliverable write must not keep the timestamps of all later ones.
    guard order.count > 2 * entries.count else { return }
    for _ in 0..<order.count {
      if let time = order.popFirst(), entries[time]?.isLate == false { order.append(time) }
    }
  }
}
